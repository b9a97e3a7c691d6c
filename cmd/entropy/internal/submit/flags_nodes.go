package submit

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// setNodes sets the nodes of a multi-node job.
func (f *Flags) setNodes(spec *entropy.JobSpec) error {
	if f.nodes == "" {
		if f.hostWait != 0 || f.shareHosts || f.launch != "" || f.saves.Shards || len(f.members) > 0 {
			return cli.Usagef("--wait-for-host, --share-hosts, --launch, --member and --checkpoint-shards require --nodes")
		}
		return nil
	}
	n, err := jobs.ParseNodes(f.nodes)
	if err != nil {
		return err
	}
	if f.hostWait != 0 && n.Fewest() == n.Most {
		return cli.Usagef("--wait-for-host requires a range, such as --nodes 2-4").
			WithHint("with --nodes %d the job waits for all hosts; use --queue-timeout to limit the wait", n.Most)
	}
	n.Wait, n.Share, n.Launch = f.hostWait, f.shareHosts, f.launch
	for _, text := range f.members {
		if err := addMember(n, text); err != nil {
			return cli.Usagef("--member %.80q: %v", text, err).
				WithHint("write it as '0: --gpus 0 --mem 64G'; it takes --cpus, --mem, --gpus, --gpu, --gpu-mem, --resource and --require")
		}
	}
	spec.Nodes = n
	return nil
}

// addMember parses one --member value and merges it with earlier values for the same ranks.
func addMember(n *entropy.Nodes, text string) error {
	head, flags, ok := strings.Cut(text, ":")
	ranks, err := jobs.ParseArray(strings.TrimSpace(head))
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
		*m = entropy.Need{Require: Overlay(m.Require, need.Require), Resources: Overlay(m.Resources, need.Resources),
			GPU: cmp.Or(need.GPU, m.GPU), GPUMemory: cmp.Or(need.GPUMemory, m.GPUMemory)}
	}
	return nil
}

// parseNeed reads the flags of a --member.
func parseNeed(text string) (need entropy.Need, err error) {
	var f Flags
	s := pflag.NewFlagSet("member", pflag.ContinueOnError)
	s.SetOutput(io.Discard)
	f.Register(s, append(needOptions, "require")...)
	words, err := splitWords(text)
	if err = cmp.Or(err, s.Parse(words)); err != nil {
		return need, err
	}
	if s.NArg() > 0 {
		return need, fmt.Errorf("%q is not a flag", s.Arg(0))
	}
	if err := f.setNeeds(&f.Spec); err != nil {
		return need, err
	}
	require, err := cli.KeyValues("require", f.require)
	return entropy.Need{Require: require, Resources: f.Spec.Resources, GPU: f.Spec.GPU, GPUMemory: f.Spec.GPUMemory}, err
}
