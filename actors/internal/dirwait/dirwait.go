// Package dirwait keeps jobs away from the workers that cannot use their directory, for as long as that lasts.
//
// A worker reports such a problem when it answers a probe or refuses a job. The control plane then repeats the probe while
// jobs wait. Nothing is stored: after a restart, each job is refused at most once more.
package dirwait

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Hurdle is the code of the reason why such a job waits.
const Hurdle = "no_directory"

// Key identifies a directory together with the owner of the jobs, whose account decides about access. The zero value
// stands for no directory.
type Key struct {
	Owner, Path string
	Inode       uint64
	Shipped     bool // the jobs have a copy too, so they wait only if they cannot use that
}

// KeyOf returns the directory that a job may wait for.
func KeyOf(j *entropy.Job) Key {
	mode := dirid.ModeOf(&j.Spec)
	if !mode.MayBeInPlace() || Deletion(j) != "" {
		return Key{}
	}
	dir := dirid.Placement(&j.Spec).Dir
	return Key{j.Principal, dir.Path, dir.Inode, mode.MayBeInCopy()}
}

// Deletion returns the message of a worker that found a job's directory deleted, or "". Such a job waits no more.
func Deletion(j *entropy.Job) string {
	for i := range j.Attempts {
		if t := &j.Attempts[i]; t.End == jobs.EndReleased && reasons.DirectoryDeleted.In(t.Message) {
			return t.Message
		}
	}
	return ""
}

// Problems tells the scheduler which workers cannot use a directory, and why. The map is never modified.
type Problems struct {
	Key     Key
	Workers map[entropy.WorkerID]string
}

// Table holds the directories that some worker cannot use. It is safe for concurrent use.
type Table struct {
	Publish func(Problems) // must not block

	mu   sync.Mutex
	dirs map[Key]*directory
}

type directory struct {
	problems map[entropy.WorkerID]string
	jobs     map[entropy.JobID]bool // the waiting jobs; true for those in the queue
	since    time.Time              // when a problem was last added
	checked  time.Time
	stalled  *stall // nil while some worker can take the jobs
}

// Report records a worker's temporary problem with a directory, or its end if problem is "".
func (t *Table) Report(k Key, w entropy.WorkerID, problem string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.report(k, w, problem, now)
}

func (t *Table) report(k Key, w entropy.WorkerID, problem string, now time.Time) {
	d := t.dirs[k]
	switch {
	case problem == "" && (d == nil || d.problems[w] == ""):
		return
	case d == nil:
		if d = (&directory{jobs: make(map[entropy.JobID]bool), checked: now}); t.dirs == nil {
			t.dirs = make(map[Key]*directory)
		}
		t.dirs[k] = d
	}
	next := make(map[entropy.WorkerID]string, len(d.problems)+1)
	maps.Copy(next, d.problems)
	if next[w] = problem; problem == "" {
		delete(next, w)
	} else if d.problems[w] == "" || len(d.jobs) == 0 {
		d.since = now
	}
	if len(next) == 0 {
		d.stalled = nil
	}
	d.problems = next // the directory stays while it has jobs, because the scheduler still groups them by it
	t.Publish(Problems{k, next})
}

// Changed applies a job's committed change. It must be called before the scheduler gets that change.
func (t *Table) Changed(before, j *entropy.Job, now func() time.Time) {
	k := KeyOf(j)
	if k == (Key{}) && before != nil {
		k = KeyOf(before)
	}
	if k == (Key{}) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if last := j.LastAttempt(); last != nil && last.End == jobs.EndReleased && before != nil && before.State == entropy.Assigned {
		if w, problem, ok := reasons.DirectoryWait.Cut(last.Message); ok {
			t.report(k, entropy.WorkerID(w), problem, now())
		}
	}
	switch d := t.dirs[k]; {
	case d == nil:
	case j.State.Terminal(), j.State == entropy.Running:
		delete(d.jobs, j.ID)
	default:
		d.jobs[j.ID] = j.State == entropy.Pending && !j.Held
	}
}

// Waiter is a job that stands for all that wait for a directory.
type Waiter struct {
	Key     Key
	Job     entropy.JobID
	Workers []entropy.WorkerID // those that cannot use the directory
}

const (
	// Interval is the shortest time between two probes of a directory. It grows to a tenth of the problem's age, up to
	// maxInterval.
	Interval    = 2 * time.Second
	maxInterval = 30 * time.Second
	// unusedTTL is how long a directory without jobs is kept, for those that are about to be submitted.
	unusedTTL = 10 * time.Minute
)

// Due returns up to n directories that should be probed again, the most overdue first. It forgets unused ones.
func (t *Table) Due(n int, now time.Time) (due []Waiter) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var keys []Key
	for k, d := range t.dirs {
		switch age := now.Sub(d.since).Abs(); {
		case len(d.jobs) == 0 && age > unusedTTL:
			delete(t.dirs, k)
			t.Publish(Problems{Key: k})
		case len(d.jobs) > 0 && len(d.problems) > 0 && now.Sub(d.checked).Abs() >= min(age/10, maxInterval):
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, func(a, b Key) int { return t.dirs[a].checked.Compare(t.dirs[b].checked) })
	for _, k := range keys[:min(len(keys), n)] {
		d := t.dirs[k]
		w := Waiter{Key: k, Workers: slices.Sorted(maps.Keys(d.problems))}
		for id, queued := range d.jobs {
			if w.Job = id; queued {
				break
			}
		}
		d.checked, due = now, append(due, w)
	}
	return due
}

// Text explains why a job waits for its directory.
func (p Problems) Text() string {
	workers := slices.Sorted(maps.Keys(p.Workers))
	text := fmt.Sprintf("it waits for its directory %s: on worker %s, %s", p.Key.Path, workers[0], p.Workers[workers[0]])
	if len(workers) > 1 {
		text += fmt.Sprintf("; %d workers cannot use it", len(workers))
	}
	return text
}
