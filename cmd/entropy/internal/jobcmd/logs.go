package jobcmd

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/retry"
)

type logsFlags struct {
	follow, stderr, raw bool
	whole               bool
	attempt, member     int
	tail                int64
	lines               *int // nil prints all lines
}

const logsLong = `Print the output of a job's latest attempt: its standard output to standard output,
and its standard error to standard error. The two streams are stored separately, so
their lines are not interleaved in the original order. -n and --tail apply to each.

For an array, each line starts with the member's index, and comes from its latest run. The
members are printed in order; -f follows all of them at once, including those that start later.
For a multi-node job, each line starts with the member's rank, unless --member selects one.

For a named actor, it prints the output of about its last hundred turns, in order, and
what their runners wrote outside of turns.

On a terminal, control sequences other than colors are escaped. With --raw, or into a
file or a pipe, the bytes are unchanged. If some of the output was cut, lost or pruned,
logs prints the rest and exits with 5, except on a terminal.` + cli.RefsHelp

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
	s.Lookup("member").DefValue = "0" // hides the default in the help
	lines := s.IntP("lines", "n", 0, "print only the last `LINES` lines")
	s.Int64Var(&f.tail, "tail", 0, "print only the last `BYTES` bytes (for lines, use -n)")
	s.BoolVar(&f.whole, "whole", false, "exit with 5 for incomplete output even on a terminal")
	s.BoolVar(&f.raw, "raw", false, "do not escape control sequences on a terminal")
	return a.Command(cli.WithOriginal(c), func(ctx context.Context, args []string) error {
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
	paged := &pagedLogs{Client: service}
	checked := &checkedLogs{Client: paged}
	if err := newLogPrinter(a, checked, f).jobOrArray(ctx, paged, id); err != nil || checked.missing == nil {
		return err
	}
	if !cli.IsTerminal(a.Stdout) || f.whole {
		return checked.missing
	}
	a.Notef("%s", entropy.AsError(checked.missing).Message)
	return nil
}

// jobOrArray prints the logs of a job, or of an array's members. The printer's client must read through paged.
func (p *logPrinter) jobOrArray(ctx context.Context, paged *pagedLogs, id entropy.JobID) error {
	page, err := paged.load(ctx, p.a, id, p.flags.pageQuery(""))
	if err != nil {
		return err
	}
	j := page.Job
	if p.flags.follow = p.flags.follow && !j.State.Terminal(); p.flags.follow {
		*paged = pagedLogs{Client: paged.Client} // the page will be outdated
	}
	switch {
	case j.Array != nil && p.flags.follow:
		return p.arrayLogs(j).follow(ctx)
	case j.Array != nil:
		return p.arrayLogs(j).printPages(ctx, paged, page)
	}
	if err := p.job(ctx, j.ID); err != nil {
		return err
	}
	if p.flags.follow {
		if j, err = p.service.Job(ctx, j.ID); err != nil {
			return nil //nolint:nilerr // only the notes are missing
		}
	}
	if j.State == entropy.Failed && j.StartedAt == nil && j.Message != "" { // this explains its empty log
		p.a.Notef("job %s failed before it started: %s", cli.JobRef(j), cli.Printable(j.Message))
	}
	p.warnIncomplete(ctx, j)
	return nil
}

// pageQuery asks for the chunks that a printer with these flags reads first.
func (f *logsFlags) pageQuery(cursor string) service.OutputQuery {
	q := service.OutputQuery{Attempt: f.attempt, Member: max(f.member, 0), Tail: f.tail, OmitEnv: true, Cursor: cursor}
	if f.stderr {
		q.Stream = "stderr"
	}
	if f.lines != nil {
		q.Tail = linesWindow
	}
	return q
}

// checkedLogs wraps a client, to learn whether any of the output that is read is missing.
type checkedLogs struct {
	cli.Client
	once    sync.Once
	missing error
}

// Log implements cli.Client.
func (s *checkedLogs) Log(ctx context.Context, q entropy.LogQuery) (entropy.LogChunk, error) {
	chunk, err := s.Client.Log(ctx, q)
	if missing := chunk.CheckWhole(q); missing != nil {
		s.once.Do(func() { s.missing = missing })
	}
	return chunk, err
}

type logReader struct {
	a        *cli.App
	service  cli.Client
	out      io.Writer
	patience *retry.Patience
	all      bool // read all members of a multi-node job; see severalLogs
	lines    *int // number of trailing lines to print; nil starts at the query's offset

	cut bool // some output was omitted
}

// next reads and writes one chunk of a log. It returns the query for the next chunk.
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
	l.patience.Limit, l.cut = max(l.patience.Limit, cli.WatchPatience), l.cut || chunk.Cut
	if _, err := l.out.Write(chunk.Data); err != nil {
		return q, chunk, err
	}
	if chunk.Attempt > 0 { // 0 means that no attempt has started
		q.Offset, q.Attempt, q.Cursor = chunk.Next, chunk.Attempt, chunk.Cursor
	}
	return q, chunk, nil
}

// read prints the log up to its current end.
func (l *logReader) read(ctx context.Context, q entropy.LogQuery) error {
	_, err := l.readToEnd(ctx, q)
	return err
}

// readToEnd is like read, but also returns the query for later output.
func (l *logReader) readToEnd(ctx context.Context, q entropy.LogQuery) (entropy.LogQuery, error) {
	for {
		next, chunk, err := l.next(ctx, q)
		if err != nil || chunk.EOF || len(chunk.Data) == 0 {
			return next, err
		}
		q = next
	}
}

// follow prints the log until the attempt ends. If the "later" argument is set, it continues with later attempts until
// the job ends.
func (l *logReader) follow(ctx context.Context, q entropy.LogQuery, later bool) error {
	for {
		next, chunk, err := l.next(ctx, q)
		if err != nil {
			return err
		}
		q = next
		if !chunk.EOF {
			if err := l.pauseIfEmpty(ctx, chunk); err != nil {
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
			return l.read(ctx, q) // the worker may have delivered more output after the attempt ended
		}
	}
}

// pauseIfEmpty pauses after an empty chunk, to avoid a tight loop if the server replies without waiting.
func (l *logReader) pauseIfEmpty(ctx context.Context, chunk entropy.LogChunk) error {
	if len(chunk.Data) > 0 {
		return nil
	}
	return retry.Sleep(ctx, retry.FirstPause)
}

// newest waits until the job ends, a later attempt starts, or q's attempt is running again after its worker
// reconnected. It returns the number of the newest started attempt, and whether the job is unfinished.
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
		if j.Spec.Named != nil { // its log continues with the next runner
			return q.Attempt, !j.State.Terminal(), nil
		}
		if newest > q.Attempt || runs || j.State.Terminal() {
			return newest, !j.State.Terminal(), nil
		}
	}
}

// newestStarted returns the number of the newest started attempt, or 0, and whether it is still running.
func newestStarted(j *entropy.Job) (number int, runs bool) {
	for i := len(j.Attempts) - 1; i >= 0; i-- {
		if a := &j.Attempts[i]; a.StartedAt != nil {
			return a.Number, a.End == ""
		}
	}
	return 0, false
}
