package jobcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

const (
	// logReaders is how many members are read at once. Long polls would need two connections for each.
	logReaders = 8
	// logRound is the shortest pause between two reads of a running member.
	logRound = 500 * time.Millisecond
	// endSlack is how much earlier than a listed end another member may have ended, and not have been listed yet.
	endSlack = 5 * time.Second
)

// arrayLogs prints the logs of an array's members, each line prefixed by the index.
type arrayLogs struct {
	*logPrinter
	array *entropy.Job
	open  map[entropy.JobID]*runLogs // the runs that may write more
	done  map[entropy.JobID]bool
	ended time.Time // the latest end of a run in done
}

// runLogs is the progress through the logs of one run of a member.
type runLogs struct {
	job     *entropy.Job
	flags   logsFlags
	attempt int // 0 until one has started
	logs    []*runLog
}

// runLog is one stream of an attempt, or of one of its nodes.
type runLog struct {
	logReader
	query  entropy.LogQuery
	writer *lineWriter
}

func (p *logPrinter) arrayLogs(array *entropy.Job) *arrayLogs {
	p.stdout, p.stderr = &mergedLines{w: p.stdout}, &mergedLines{w: p.stderr}
	return &arrayLogs{logPrinter: p, array: array, open: map[entropy.JobID]*runLogs{}, done: map[entropy.JobID]bool{}}
}

// printPages prints the members' output so far, from the given page on.
func (l *arrayLogs) printPages(ctx context.Context, paged *pagedLogs, page service.OutputPage) (err error) {
	var all []*entropy.Job
	for {
		first := len(all)
		for _, out := range page.Outputs {
			all = append(all, out.Job)
		}
		if page.Next == "" {
			err = reruns.CheckLatest(ctx, l.array, all)
		}
		if err == nil {
			err = l.round(ctx, all[first:], true)
		}
		if err != nil || page.Next == "" {
			return err
		}
		if page, err = paged.load(ctx, l.a, l.array.ID, l.flags.pageQuery(page.Next)); err != nil {
			return err
		}
	}
}

// follow polls the members until the array has ended.
func (l *arrayLogs) follow(ctx context.Context) error {
	p, array := l.logPrinter, l.array
	defer func() {
		for _, r := range l.open {
			r.flush()
		}
	}()
	patience := p.a.NewPatience(cli.WatchPatience)
	for last := false; ; {
		var members []*entropy.Job
		began := p.a.Now()
		err := patience.Do(ctx, func() (err error) {
			members, err = l.list(ctx, last)
			return err
		})
		if err == nil {
			err = l.round(ctx, members, last)
		}
		if err != nil || last {
			return err
		}
		p.flags.lines, p.flags.tail = nil, 0           // all output of the members that start from now on is new
		pause := max(logRound, p.a.Now().Sub(began)/2) // a large array must not keep the control plane busy
		if err := patience.Do(ctx, func() error {
			ended, err := p.service.Wait(ctx, []entropy.JobID{array.ID}, pause)
			last = len(ended) > 0
			return err
		}); err != nil {
			return err
		}
	}
}

// list returns all members, or at least those that may have new output.
func (l *arrayLogs) list(ctx context.Context, all bool) ([]*entropy.Job, error) {
	if all {
		members, err := reruns.Members(ctx, l.service, l.array.ID)
		return members, cmp.Or(err, reruns.CheckLatest(ctx, l.array, members))
	}
	f := entropy.JobFilter{Array: l.array.ID, OmitEnv: true,
		States: []entropy.State{entropy.Running, entropy.Lost, entropy.Retrying, entropy.Succeeded, entropy.Failed, entropy.Canceled}}
	if !l.ended.IsZero() {
		f.ActiveSince = l.ended.Add(-endSlack)
	}
	return pages.Collect(pages.Jobs(ctx, l.service.Jobs, f))
}

// round prints the new output of the listed members, and of the runs that were listed earlier. Finished runs are
// printed whole, one after the other, as are all in the last round.
func (l *arrayLogs) round(ctx context.Context, listed []*entropy.Job, last bool) error {
	for _, j := range listed {
		if l.done[j.ID] || j.Attempt < max(l.flags.attempt, 1) {
			continue
		}
		if l.open[j.ID] == nil {
			l.open[j.ID] = &runLogs{flags: l.flags}
		}
		l.open[j.ID].job = j
	}
	var running []*runLogs
	for _, r := range slices.SortedFunc(maps.Values(l.open), func(x, y *runLogs) int {
		return cmp.Or(x.job.Spec.Array.Index-y.job.Spec.Array.Index, x.job.CreatedAt.Compare(y.job.CreatedAt))
	}) {
		if !last && !r.job.State.Terminal() {
			running = append(running, r)
		} else if err := l.finish(ctx, r); err != nil {
			return err
		}
	}
	var work sync.WaitGroup
	errs := make([]error, logReaders)
	for k := range errs {
		work.Go(func() {
			for i := k; i < len(running) && errs[k] == nil; i += logReaders {
				errs[k] = l.read(ctx, running[i])
			}
		})
	}
	work.Wait()
	return cmp.Or(errs...)
}

// finish prints the rest of a run's output.
func (l *arrayLogs) finish(ctx context.Context, r *runLogs) error {
	j := r.job
	if delete(l.open, j.ID); value(j.FinishedAt).After(l.ended) {
		l.ended = *j.FinishedAt
	}
	if l.done[j.ID] = true; j.FilesDeletedAt != nil {
		l.a.Notef("the output of job %s was deleted", j.ID)
		return nil
	}
	err := l.read(ctx, r)
	r.flush()
	l.warnIncomplete(ctx, j)
	return err
}

// read prints a run's output up to its current end. If a later attempt has started, it continues with that.
func (l *arrayLogs) read(ctx context.Context, r *runLogs) error {
	if err := r.read(ctx); err != nil || r.attempt >= r.job.Attempt || r.attempt > 0 && r.flags.attempt > 0 {
		return err
	}
	var newest entropy.LogChunk
	q := r.flags.pageQuery("")
	err := l.a.NewPatience(cli.WatchPatience).Do(ctx, func() (err error) {
		newest, err = l.service.Log(ctx, entropy.LogQuery{JobID: r.job.ID, Stream: cmp.Or(q.Stream, "stdout"), Attempt: q.Attempt, Member: q.Member,
			Offset: -q.Tail, Limit: 1})
		return err
	})
	if err != nil || newest.Attempt <= r.attempt {
		return err
	}
	if r.flush(); r.attempt > 0 {
		l.a.Notef("attempt %d of member %d:", newest.Attempt, r.job.Spec.Array.Index)
		r.flags.lines, r.flags.tail = nil, 0
	}
	r.attempt, r.logs = newest.Attempt, nil
	if l.flags.stderr {
		l.addLogs(r, "stderr", l.stdout, newest.Members)
	} else {
		l.addLogs(r, "stdout", l.stdout, newest.Members)
		l.addLogs(r, "stderr", l.stderr, newest.Members)
	}
	return r.read(ctx)
}

// addLogs adds a stream of a run's attempt. nodes is 0 unless it is a multi-node job.
func (l *arrayLogs) addLogs(r *runLogs, stream string, out io.Writer, nodes int) {
	add := func(rank int, label string) {
		lines := &lineWriter{to: out, prefix: fmt.Sprintf("%*d| %s", len(strconv.Itoa(l.array.Array.Last)), r.job.Spec.Array.Index, label)}
		reader := logReader{a: l.a, service: l.service, out: lines, patience: l.a.NewPatience(cli.WatchPatience), lines: r.flags.lines}
		r.logs = append(r.logs, &runLog{reader, entropy.LogQuery{JobID: r.job.ID, Stream: stream, Attempt: r.attempt, Member: rank, Offset: -r.flags.tail}, lines})
	}
	if nodes == 0 || r.flags.member >= 0 {
		add(max(r.flags.member, 0), "")
		return
	}
	for rank := range nodes {
		add(rank, fmt.Sprintf("%*d| ", len(strconv.Itoa(nodes-1)), rank))
	}
}

func (r *runLogs) read(ctx context.Context) (err error) {
	for _, log := range r.logs {
		if n := log.lines; n != nil {
			log.lines = nil
			log.query, err = log.printLast(ctx, log.query, *n)
		} else {
			log.query, err = log.readToEnd(ctx, log.query)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// flush prints the unterminated last lines.
func (r *runLogs) flush() {
	for _, log := range r.logs {
		log.writer.end()
	}
}
