package jobcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// nodesFlags are the flags of submit about jobs on several hosts.
type nodesFlags struct {
	nodes   string
	wait    time.Duration
	share   bool
	launch  string
	shards  bool
	members []string
}

func (f *nodesFlags) register(s *pflag.FlagSet) {
	s.StringVar(&f.nodes, "nodes", "", "run a multi-node job on `NUMBER` hosts, or on a range such as 2-4 if it is elastic; resources are per host; implies --disconnect stop")
	cli.DurationVar(s, &f.wait, "wait-for-host", 0, "with a range in --nodes, wait `DURATION` for all hosts before running on fewer")
	s.BoolVar(&f.share, "share-hosts", false, "allow several members of a multi-node job on one host")
	s.StringVar(&f.launch, "launch", "", "`MEMBERS` of a multi-node job that run ARGV: all, or first if it starts the others as mpirun does (default all)")
	s.StringArrayVar(&f.members, "member", nil, "override the requirements of some members: `RANKS:FLAGS`, such as '0: --gpus 0 --mem 64G' or '1-2: --require rack=a' (repeatable)")
	s.BoolVar(&f.shards, "checkpoint-shards", false, "like --checkpoint, but each member saves its own shard as ready/step-N; a step is complete when all have saved it")
}

func (f *nodesFlags) apply(spec *entropy.JobSpec) error {
	if f.nodes == "" {
		if f.wait != 0 || f.share || f.launch != "" || f.shards || len(f.members) > 0 {
			return cli.Usagef("--wait-for-host, --share-hosts, --launch, --member and --checkpoint-shards require --nodes")
		}
		return nil
	}
	n, err := entropy.ParseNodes(f.nodes)
	if err != nil {
		return err
	}
	if f.wait != 0 && n.Fewest() == n.Most {
		return cli.Usagef("--wait-for-host requires a range, such as --nodes 2-4").WithHint("with --nodes %d the job waits for all hosts; use --queue-timeout to limit the wait", n.Most)
	}
	n.Wait, n.Share, n.Launch = entropy.Duration(f.wait), f.share, f.launch
	for _, text := range f.members {
		if err := addMember(n, text); err != nil {
			return cli.Usagef("--member %.80q: %v", text, err).WithHint("write it as '0: --gpus 0 --mem 64G'; it takes --cpus, --mem, --gpus, --gpu, --gpu-mem, --resource and --require")
		}
	}
	if spec.Nodes = n; f.shards {
		changeCheckpoint(spec, func(p *entropy.CheckpointPolicy) { p.Shards = true })
	}
	if spec.Disconnect.Worker == "" {
		spec.Disconnect.Worker = entropy.DisconnectStop
	}
	return spec.Validate()
}

// addMember reads one --member. It adds to what earlier ones said of the same ranks.
func addMember(n *entropy.Nodes, text string) error {
	head, flags, ok := strings.Cut(text, ":")
	ranks, err := entropy.ParseArray(strings.TrimSpace(head))
	if !ok || err != nil || len(ranks.Indices) > 0 || ranks.MaxRunning > 0 {
		return errors.New("it must start with a rank or a range of ranks, and a colon")
	}
	if ranks.Last >= n.Fewest() {
		return fmt.Errorf("only ranks 0 to %d are certain to exist", n.Fewest()-1)
	}
	need, err := parseNeed(flags)
	if err != nil {
		return err
	}
	n.Members = append(n.Members, make([]entropy.Need, max(0, ranks.Last+1-len(n.Members)))...)
	for rank := ranks.First; rank <= ranks.Last; rank++ {
		m := &n.Members[rank]
		*m = entropy.Need{Require: joined(m.Require, need.Require), Resources: joined(m.Resources, need.Resources),
			GPU: cmp.Or(need.GPU, m.GPU), GPUMemory: cmp.Or(need.GPUMemory, m.GPUMemory)}
	}
	return nil
}

// parseNeed reads the flags of a --member.
func parseNeed(text string) (need entropy.Need, err error) {
	var f graphFlags
	s := pflag.NewFlagSet("member", pflag.ContinueOnError)
	s.SetOutput(io.Discard)
	f.registerNeeds(s)
	require := s.StringArray("require", nil, "")
	words, err := splitWords(text)
	if err = cmp.Or(err, s.Parse(words)); err != nil {
		return need, err
	}
	if s.NArg() > 0 {
		return need, fmt.Errorf("%q is not a flag", s.Arg(0))
	}
	if need, err = f.need(); err == nil {
		need.Require, err = cli.KeyValues("require", *require)
	}
	return need, err
}
