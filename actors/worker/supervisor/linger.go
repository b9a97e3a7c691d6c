package supervisor

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// workTimeout is how long processes may go on working after a run's first process has exited.
	workTimeout = 5 * time.Minute
	// filterTimeout is how long filters may sleep without waking. They may be waiting for a network.
	filterTimeout = 30 * time.Second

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

	wakeups int64 // of all filters together
	woke    time.Time
}

// await returns when the processes have exited or are idle. If some are still working at the timeout, it describes that.
// The leader must have exited but not been reaped.
func (l *lingering) await() (problem string) {
	failed := false // then only filters finish, because the others may be waiting for the leader in a busy loop
	_ = l.as.Do(func() error { failed = system.Failed(l.tree.leader); return nil })
	backoff, began := retry.Backoff{First: time.Millisecond, Max: sampleInterval}, time.Now()
	for l.woke = began; ; {
		var now sample
		busy := 0
		for range idleSamples {
			if l.stopped() || !l.tree.outlived() {
				return ""
			}
			if now = l.sample(); now.busy {
				busy++
			}
			time.Sleep(backoff.Next())
		}
		idle := busy <= idleSamples/2
		switch {
		case now.filters == 0 && (idle || failed), idle && time.Since(l.woke) > filterTimeout:
			return ""
		case time.Since(began) > l.timeout:
			return fmt.Sprintf("%s was still working %s after the job's first process had exited, and was killed; make that process wait for it",
				now.name, human.Span(l.timeout))
		case idle || failed:
			for _, p := range now.others {
				signalIf(p.pid, unix.SIGKILL, func() bool { q, _ := system.ProcessOf(p.pid); return q.Started == p.Started })
				l.tree.killed = true
			}
		}
	}
}

// sample is the state of the processes at one moment.
type sample struct {
	busy    bool
	name    string // of a busy process, if there is one
	filters int
	others  []process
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
	var wakeups int64
	for pid, p := range all {
		a := doing[pid]
		if a.Busy || s.name == "" {
			s.name, s.busy = a.Name, a.Busy
		}
		if readsPipe(pid) || hasAncestor(all, p, readsPipe) {
			s.filters++
			wakeups += a.Wakeups
		} else {
			s.others = append(s.others, p)
		}
	}
	if wakeups != l.wakeups || s.busy {
		l.wakeups, l.woke = wakeups, time.Now()
	}
	return s
}
