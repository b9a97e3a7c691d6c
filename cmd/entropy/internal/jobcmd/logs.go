package jobcmd

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/retry"
)

type logsFlags struct {
	follow, stderr, raw bool
	whole               bool
	attempt, member     int
	tail                int64
	lines               *int // nil: all
}

const logsLong = `Print the output of a job's latest attempt: its standard output to standard output,
and its standard error to standard error. The two streams are stored separately, so
their lines are not interleaved in the original order. -n and --tail apply to each.

For an array, the members' logs are printed in order, and each line starts with the
member's index. For a multi-node job, each line starts with the member's rank, unless
--member selects one.

On a terminal, control sequences other than colors are escaped. With --raw, or into a
file or a pipe, the bytes are unchanged.` + cli.RefsHelp

func logsCommand(a *cli.App) *cobra.Command {
	var f logsFlags
	c := &cobra.Command{
		Use:     "logs [-f] JOB",
		Short:   "Print a job's output",
		Long:    logsLong,
		Example: "  entropy logs 17\n  entropy logs -f -n 20 17\n  entropy logs --stderr 17 | less",
		Args:    cli.Argument(1, 1, "a job ID"),
	}
	s := c.Flags()
	s.BoolVarP(&f.follow, "follow", "f", false, "keep printing new output until the job ends")
	s.BoolVar(&f.stderr, "stderr", false, "print only the job's standard error, to standard output")
	s.IntVar(&f.attempt, "attempt", 0, "print the attempt with this `NUMBER` (default: the latest that started)")
	s.IntVar(&f.member, "member", -1, "print only the member of a multi-node job with this `RANK`, counted from 0")
	s.Lookup("member").DefValue = "0" // the help names no default
	lines := s.IntP("lines", "n", 0, "print only the last `LINES` lines")
	s.Int64Var(&f.tail, "tail", 0, "print only the last `BYTES` bytes (for lines, use -n)")
	s.BoolVar(&f.whole, "whole", false, "fail with exit code 5 if any of the output was cut, lost or pruned")
	s.BoolVar(&f.raw, "raw", false, "do not escape control sequences on a terminal")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if s.Changed("lines") {
			f.lines = lines
		}
		return logs(ctx, a, f, args[0])
	})
}

func logs(ctx context.Context, a *cli.App, f logsFlags, ref string) error {
	switch {
	case f.attempt < 0 || f.tail < 0:
		return cli.Usagef("--attempt and --tail must not be negative")
	case value(f.lines) < 0:
		return cli.Usagef("--lines must not be negative")
	case f.lines != nil && f.tail > 0:
		return cli.Usagef("--lines and --tail cannot be combined").WithHint("-n counts lines, --tail counts bytes")
	}
	if f.tail > 0 && cli.IsTerminal(a.Stderr) {
		a.Notef("--tail counts bytes; for lines, use -n %d", f.tail)
	}
	service, id, err := cli.ConnectJob(ctx, a, ref)
	if err != nil {
		return err
	}
	if f.whole {
		service = uncutLogs{service}
	}
	p := newLogPrinter(a, service, f)
	err = p.job(ctx, id)
	if entropy.ErrorCode(err) == entropy.CodeNotFound { // an array has no log of its own
		if j, missing := service.Job(ctx, id); missing == nil && j.Array != nil {
			return p.array(ctx, j)
		}
	}
	if err == nil {
		noteFailedStart(ctx, a, service, id)
	}
	return err
}

// noteFailedStart says why a job has no output if it failed before it started.
func noteFailedStart(ctx context.Context, a *cli.App, service cli.Client, id entropy.JobID) {
	if j, err := service.Job(ctx, id); err == nil && j.State == entropy.Failed && j.StartedAt == nil && j.Message != "" {
		a.Notef("job %s failed before it started: %s", cli.JobRef(j), cli.Printable(j.Message))
	}
}

// uncutLogs is a service whose logs end with an error where output is missing.
type uncutLogs struct{ cli.Client }

// Log implements cli.Client.
func (s uncutLogs) Log(ctx context.Context, q entropy.LogQuery) (entropy.LogChunk, error) {
	chunk, err := s.Client.Log(ctx, q)
	if err == nil {
		err = chunk.CheckWhole(q)
	}
	return chunk, err
}

type logReader struct {
	a        *cli.App
	service  cli.Client
	out      io.Writer
	patience *cli.Patience
	all      bool // of a job on several hosts all members are wanted: see severalLogs
	lines    *int // print starts this many lines before the end; nil: at the query's offset

	toldPruned bool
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
	if chunk.Pruned && !l.toldPruned {
		l.toldPruned = true
		l.a.Notef("the output of job %s was pruned under the retention rules", q.JobID)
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
	_, err := l.readToEnd(ctx, q)
	return err
}

// readToEnd is read, and also returns the query for later output.
func (l *logReader) readToEnd(ctx context.Context, q entropy.LogQuery) (entropy.LogQuery, error) {
	for {
		next, chunk, err := l.next(ctx, q)
		if err != nil || chunk.EOF || len(chunk.Data) == 0 {
			return next, err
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
	return retry.Sleep(ctx, cli.FirstPause)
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
