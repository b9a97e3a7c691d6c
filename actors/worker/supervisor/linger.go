package supervisor

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// workTimeout is how long processes may go on working after a run's first process has exited.
	workTimeout = 5 * time.Minute
	// filterTimeout is how long filters may be idle, unless one has been seen with unread input. They
	// may be waiting for a network, or be monitors that have inherited a pipe.
	filterTimeout = 10 * time.Second
	// maxAnswer is the unread input, in bytes, that does not count. A monitor may have inherited the pipe of "echo y |".
	maxAnswer = 64

	// Processes are idle if all of them sleep in most of so many samples, which take about half a second.
	idleSamples    = 25
	sampleInterval = 25 * time.Millisecond
)

// lingering is the processes that have outlived a run's leader. A filter is one that reads from a pipe, such as gzip in
// tee >(gzip >f), or descends from one that does. Filters exit by themselves once their writers have gone, so the others are ended first.
type lingering struct {
	tree    *tree
	as      *runas.Account
	input   uint64        // the inode of the run's own standard input, whose readers are not filters
	timeout time.Duration // see workTimeout
	stopped func() bool

	behind     map[int]bool // by PID, the filters that have been seen with unread input
	ended      []string     // the names of the idle processes that are killed
	unfinished string       // the name of a process that was still working at the timeout
}

// await returns when the processes have exited or are idle, or at the timeout. The leader must have exited but not been reaped.
func (l *lingering) await() {
	l.behind = map[int]bool{}
	failed := false // then only filters finish, because the others may be waiting for the leader in a busy loop
	_ = l.as.Do(func() error { failed = system.Failed(l.tree.leader); return nil })
	backoff, began := retry.Backoff{First: time.Millisecond, Max: sampleInterval}, time.Now()
	for worked := began; ; {
		var now sample
		busy, name := 0, ""
		for range idleSamples {
			if l.stopped() || !l.tree.outlived() {
				return
			}
			if now = l.sample(); now.busy != "" {
				busy, name = busy+1, now.busy
			}
			time.Sleep(backoff.Next())
		}
		idle := busy <= idleSamples/2
		if !idle || len(now.others) > 0 { // filters may be waiting for the others' end
			worked = time.Now()
		}
		if idle || failed {
			l.kill(now.others)
		}
		late := time.Since(began) > l.timeout
		switch {
		case len(now.filters) == 0 && (idle || failed):
			return
		case now.behind == "" && (time.Since(worked) > filterTimeout || late && idle):
			l.kill(now.filters)
			return
		case late:
			l.unfinished = cmp.Or(now.behind, name)
			return
		}
	}
}

func (l *lingering) kill(list []namedProcess) {
	for _, p := range list {
		if l.tree.killProcess(p.process); p.name != "" && !slices.Contains(l.ended, p.name) {
			l.ended = append(l.ended, p.name)
		}
	}
}

// report fails a successful run that has left work unfinished, or names the processes that were killed.
func (l *lingering) report(c *jobs.Completion) {
	switch {
	case c.Outcome != jobs.OutcomeSucceeded:
	case l.unfinished != "":
		jobdir.Fail(c, fmt.Sprintf("%s was still working %s after the job's first process had exited, and was killed; make that process wait for it",
			l.unfinished, human.Span(l.timeout)))
	case len(l.ended) > 0:
		slices.Sort(l.ended)
		c.Notes = append(c.Notes, "its idle background processes were killed: "+human.Some(l.ended, 4))
	}
}

// sample is the state of the processes at one moment.
type sample struct {
	busy            string // the name of a busy process, or ""
	behind          string // the name of a filter that has, or has had, unread input
	filters, others []namedProcess
}

type namedProcess struct {
	process
	name string
}

func (l *lingering) sample() (s sample) {
	all, _ := l.tree.processes()
	doing := make(map[int]system.Activity, len(all))
	_ = l.as.Do(func() error { // without these rights, no process counts as working
		for pid := range all {
			doing[pid] = system.ActivityOf(pid)
		}
		return nil
	})
	readsPipe := func(pid int) bool { return doing[pid].Pipe != 0 && doing[pid].Pipe != l.input }
	for pid, p := range all {
		a := doing[pid]
		if a.Busy {
			s.busy = cmp.Or(a.Name, "a process")
		}
		if l.behind[pid] = l.behind[pid] || readsPipe(pid) && a.Unread > maxAnswer; l.behind[pid] {
			s.behind = cmp.Or(a.Name, "a filter")
		}
		if readsPipe(pid) || hasAncestor(all, p, readsPipe) {
			s.filters = append(s.filters, namedProcess{p, a.Name})
		} else {
			s.others = append(s.others, namedProcess{p, a.Name})
		}
	}
	return s
}
