package slurmcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// minJobAge is how long a finished job stays listed in "squeue --states=all" and "scontrol show job".
const minJobAge = 5 * time.Minute

const (
	squeueFormat = "%.18i %.9P %.8j %.8u %.2t %.10M %.6D %R"
	squeueLong   = "%.18i %.9P %.8j %.8u %.8T %.10M %.9l %.6D %R"
	squeueStart  = "%.18i %.9P %.8j %.8u %.2t %.19S %.6D %20Y %R"
)

// listing holds the options that squeue and sinfo share.
type listing struct {
	letters, names, sort string
	noHeader, long       bool
	iterate              uint
}

func (o *listing) register(c *command) {
	s := c.Flags()
	s.StringVarP(&o.letters, "format", "o", "", "print the columns of `FORMAT`, each as %[.][WIDTH]LETTER")
	s.StringVarP(&o.names, "Format", "O", "", "print these `FIELDS`, each as NAME[:[.][WIDTH][SUFFIX]]")
	s.StringVarP(&o.sort, "sort", "S", "", "sort by these `LETTERS`, separated by commas; a leading - reverses one")
	s.BoolVarP(&o.noHeader, "noheader", "h", false, "print no header")
	s.BoolVarP(&o.long, "long", "l", false, "print more columns")
	s.UintVarP(&o.iterate, "iterate", "i", 0, "repeat the list every `SECONDS`")
	c.accept("all/a", "clusters/M=", "federation", "hide", "local", "noconvert", "verbose/v")
}

// layoutOf returns the layout from the options, or else from the environment (such as SQUEUE_FORMAT or
// SQUEUE_FORMAT2), or else the default.
func layoutOf[T any](s *session, o *listing, all fields[T], standard string) (layout[T], error) {
	letters, names, variable := o.letters, o.names, strings.ToUpper(s.name)+"_FORMAT"
	if letters == "" && names == "" && !o.long {
		letters, names = s.Env(variable), s.Env(variable+"2")
	}
	if letters == "" && names != "" {
		return all.parseNames(names)
	}
	return all.parseLetters(cmp.Or(letters, standard))
}

// repeat calls show once or, with --iterate, repeatedly until the command is interrupted.
func (o *listing) repeat(ctx context.Context, s *session, show func() error) error {
	for {
		if !o.noHeader && (o.long || o.iterate > 0) {
			if err := s.Printf("%s\n", s.Now().Format("Mon Jan 02 15:04:05 2006")); err != nil {
				return err
			}
		}
		if err := show(); err != nil || o.iterate == 0 {
			return err
		}
		if err := cmp.Or(s.Printf("\n"), retry.Sleep(ctx, time.Duration(o.iterate)*time.Second)); err != nil {
			return err
		}
		s.arrays, s.reasons = nil, nil
	}
}

// squeue holds the options of the squeue command.
type squeue struct {
	listing
	filter
	jobs, stateWords []string
	each, start      bool
}

func squeueCommand(a *cli.App) *cobra.Command {
	c := newCommand(a, "squeue", "List waiting and running jobs", map[string]string{"users": "user", "node": "nodelist", "nodes": "nodelist",
		"accounts": "account", "partitions": "partition", "cluster": "clusters"})
	var o squeue
	o.listing.register(c)
	s := c.Flags()
	s.StringArrayVarP(&o.jobs, "jobs", "j", nil, "list only these `JOBS`, separated by commas")
	s.StringArrayVarP(&o.users, "user", "u", nil, "list only jobs of these `USERS` or tenants")
	s.BoolVar(&o.me, "me", false, "list only your jobs")
	s.StringArrayVarP(&o.filter.names, "name", "n", nil, "list only jobs with these `NAMES`")
	s.StringArrayVarP(&o.stateWords, "states", "t", nil, "list only jobs in these `STATES`, such as PD,R or all")
	s.StringArrayVarP(&o.partitions, "partition", "p", nil, "list only jobs in these `QUEUES`")
	s.StringArrayVarP(&o.accounts, "account", "A", nil, "list only jobs of these `TENANTS`")
	s.StringArrayVarP(&o.nodes, "nodelist", "w", nil, "list only jobs on these `WORKERS`")
	s.BoolVarP(&o.each, "array", "r", false, "print each waiting member of an array on its own line")
	s.BoolVar(&o.start, "start", false, "list waiting jobs with their start times, where known")
	return c.runs(o.run)
}

func (o *squeue) run(ctx context.Context, s *session, args []string) (err error) {
	if len(args) > 0 {
		return fmt.Errorf("unexpected argument %q; select jobs with -j", args[0])
	}
	format, order, states := squeueFormat, "P,t,-p", []string{"PD,R,CG"}
	if o.start {
		format, order, states = squeueStart, "S", []string{"PD"}
	} else if o.long {
		format = squeueLong
	}
	if words := list(o.stateWords...); len(words) > 0 {
		states = words
	} else if words := list(s.Env("SQUEUE_STATES")); len(words) > 0 {
		states = words
	}
	if o.states, err = parseStates(list(states...)); err != nil {
		return err
	}
	all := squeueFields(ctx, s)
	l, err := layoutOf(s, &o.listing, all, format)
	if err != nil {
		return err
	}
	l.whole = isWholeID
	compare, err := all.parseOrder(cmp.Or(o.sort, s.Env("SQUEUE_SORT"), order))
	if err != nil {
		return err
	}
	return o.repeat(ctx, s, func() error {
		var records []*record
		if err := s.connect(ctx, func() (err error) { records, err = o.load(ctx, s); return err }); err != nil {
			return err
		}
		if o.each {
			records = unfold(records)
		} else {
			records = fold(records)
		}
		slices.SortStableFunc(records, compare)
		return l.write(s.Stdout, records, !o.noHeader)
	})
}

func (o *squeue) load(ctx context.Context, s *session) ([]*record, error) {
	own, err := o.prepare(ctx, s)
	if err != nil {
		return nil, err
	}
	refs := list(o.jobs...)
	o.allowFolding(s, &own, o.each)
	if len(refs) == 0 {
		if len(o.states) == 0 {
			own.ActiveSince = s.Now().Add(-minJobAge)
		}
		records, err := s.list(ctx, own)
		if err != nil || o.me {
			return o.apply(records), err
		}
		others, err := s.otherHolders(ctx)
		return append(o.apply(records), o.applyStrictly(others)...), err
	}
	var records []*record
	for _, ref := range refs {
		found, err := findOrPrefix(ctx, s, strings.TrimSpace(ref), own)
		if errors.Is(err, errNoJob) && len(refs) > 1 { // Slurm reports an unknown job only if it is the only one
			continue
		} else if errors.Is(err, errNoJob) {
			return nil, fmt.Errorf("job %s: %w", ref, err)
		} else if err != nil {
			return nil, err
		}
		records = append(records, found...)
	}
	return o.apply(distinct(records)), nil
}

// findOrPrefix is like find, but treats a ref that matches no single job as an ID prefix.
func findOrPrefix(ctx context.Context, s *session, ref string, own entropy.JobFilter) ([]*record, error) {
	found, err := s.find(ctx, ref, own.States)
	_, _, short := core.Shortened(ref)
	if ambiguous := short && entropy.ErrorCode(err) == entropy.CodeConflict; !ambiguous && (!errors.Is(err, errNoJob) || slurmID().MatchString(ref)) {
		return found, err
	}
	own.Fold = false
	found, err = s.list(ctx, own)
	found = slices.DeleteFunc(found, func(r *record) bool { return !strings.HasPrefix(string(r.ID), ref) })
	if err == nil && len(found) == 0 {
		err = errNoJob
	}
	return found, err
}
