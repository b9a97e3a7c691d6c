package jobcmd

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

type logsFlags struct {
	follow, stderr, raw bool
	attempt, member     int
	tail                int64
}

const logsLong = `Print what a job wrote: the output of its newest attempt that started.

A job on several hosts has a log for each member. Without --member all of them are
printed, each line behind the number of its member.

On a terminal, control sequences other than colors are shown as escapes; --raw,
a file or a pipe gets the bytes as they were written.`

func logsCommand(a *cli.App) *cobra.Command {
	var f logsFlags
	c := &cobra.Command{
		Use:   "logs [-f] ID",
		Short: "Print what a job wrote",
		Long:  logsLong,
		Args:  cli.Argument(1, 1, "a job ID"),
	}
	s := c.Flags()
	s.BoolVarP(&f.follow, "follow", "f", false, "go on until the job has ended")
	s.BoolVar(&f.stderr, "stderr", false, "standard error instead of standard output")
	s.IntVar(&f.attempt, "attempt", 0, "the attempt with this `NUMBER` (default: the newest that started)")
	s.IntVar(&f.member, "member", -1, "only the member with this `NUMBER` of a job on several hosts, from 0")
	s.Lookup("member").DefValue = "0" // the help names no default
	s.Int64Var(&f.tail, "tail", 0, "only the last `BYTES`")
	s.BoolVar(&f.raw, "raw", false, "write the bytes as they are, on a terminal too")
	return a.Command(c, func(ctx context.Context, args []string) error { return logs(ctx, a, f, args[0]) })
}

func logs(ctx context.Context, a *cli.App, f logsFlags, arg string) error {
	id, err := jobID(arg)
	if err != nil {
		return err
	}
	if f.attempt < 0 || f.tail < 0 {
		return cli.Usagef("--attempt and --tail are not negative")
	}
	service, err := a.Connect()
	if err != nil {
		return err
	}
	q := entropy.LogQuery{JobID: id, Stream: "stdout", Attempt: f.attempt, Member: max(f.member, 0), Offset: -f.tail}
	if f.stderr {
		q.Stream = "stderr"
	}
	out := a.Stdout
	if !f.raw && cli.IsTerminal(a.Stdout) {
		out = &tame{w: a.Stdout}
	}
	l := &logReader{a: a, service: service, out: out, patience: a.NewPatience(cli.SendPatience)}
	l.all = f.member < 0
	if f.follow {
		q.Wait = waitRound
		err = l.follow(ctx, q, f.attempt == 0)
	} else {
		err = l.read(ctx, q)
	}
	if of, several := errors.AsType[severalLogs](err); several {
		return l.together(ctx, q, of, f.follow, f.attempt == 0)
	}
	return err
}

type logReader struct {
	a        *cli.App
	service  entropy.Service
	out      io.Writer
	patience *cli.Patience
	all      bool // of a job on several hosts all members are wanted: see severalLogs
}

// next reads one piece and writes it. The query it returns asks for what follows.
func (l *logReader) next(ctx context.Context, q entropy.LogQuery) (entropy.LogQuery, entropy.LogChunk, error) {
	var chunk entropy.LogChunk
	err := l.patience.Do(ctx, func() (err error) {
		chunk, err = l.service.Log(ctx, q)
		return err
	})
	if err != nil {
		return q, chunk, err
	}
	if l.all && chunk.Members > 0 {
		return q, chunk, severalLogs{chunk.Attempt, chunk.Members}
	}
	l.patience.Limit = cli.WatchPatience
	if _, err := l.out.Write(chunk.Data); err != nil {
		return q, chunk, err
	}
	if chunk.Attempt > 0 { // else none has started yet
		q.Offset, q.Attempt = chunk.Next, chunk.Attempt
	}
	return q, chunk, nil
}

// read prints what there is now.
func (l *logReader) read(ctx context.Context, q entropy.LogQuery) error {
	for {
		next, chunk, err := l.next(ctx, q)
		if err != nil || chunk.EOF || len(chunk.Data) == 0 {
			return err
		}
		q = next
	}
}

// follow prints until the attempt has ended and, with later, the attempts that
// come after it, until the job has ended.
func (l *logReader) follow(ctx context.Context, q entropy.LogQuery, later bool) error {
	for {
		next, chunk, err := l.next(ctx, q)
		if err != nil {
			return err
		}
		q = next
		if !chunk.EOF {
			if err := l.breathe(ctx, chunk); err != nil {
				return err
			}
			continue
		}
		if !later {
			return nil
		}
		newest, live, err := l.newest(ctx, q)
		switch {
		case err != nil:
			return err
		case newest > q.Attempt:
			l.a.Notef("attempt %d of job %s:", newest, q.JobID)
			q.Attempt, q.Offset = newest, 0
		case !live:
			return l.read(ctx, q) // what a late result may have brought
		}
	}
}

// breathe keeps a server that answers early with nothing from being asked in a
// tight loop.
func (l *logReader) breathe(ctx context.Context, chunk entropy.LogChunk) error {
	if len(chunk.Data) > 0 {
		return nil
	}
	select {
	case <-time.After(cli.FirstPause):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// newest waits until the job has ended, or runs an attempt: one that came after
// the attempt that was read, or that one again, reattached. It returns the number
// of the newest attempt that started, and whether the job has not ended.
func (l *logReader) newest(ctx context.Context, q entropy.LogQuery) (newest int, live bool, err error) {
	for {
		var j *entropy.Job
		err := l.patience.Do(ctx, func() (err error) {
			if _, err = l.service.Wait(ctx, []entropy.JobID{q.JobID}, time.Second); err == nil {
				j, err = l.service.Job(ctx, q.JobID)
			}
			return err
		})
		if err != nil {
			return 0, false, err
		}
		newest, runs := newestStarted(j)
		if newest > q.Attempt || runs || j.State.Terminal() {
			return newest, !j.State.Terminal(), nil
		}
	}
}

// newestStarted returns the number of the newest attempt that started, 0 for
// none, and whether it has not ended.
func newestStarted(j *entropy.Job) (number int, runs bool) {
	for i := len(j.Attempts) - 1; i >= 0; i-- {
		if a := &j.Attempts[i]; a.StartedAt != nil {
			return a.Number, a.End == ""
		}
	}
	return 0, false
}
