// Package history keeps, in memory, the jobs that each worker ran in the last day and the job rates of the last
// hour. The console's charts use it to avoid scanning the journal.
package history

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	// Consecutive attempts are merged into one stint (a bar on the timeline) if they and the gaps between them are
	// shorter than mergeThreshold.
	mergeThreshold = time.Minute
	// maxStints limits the total number of stints. Beyond it the oldest are dropped, which shortens the period
	// that the history covers.
	maxStints = 60_000
)

// Keeper builds the history from the journal's commits. It is safe for concurrent use.
type Keeper struct {
	now   func() time.Time
	began time.Time

	ratesMu     sync.Mutex // held while the field "past" is being loaded
	ratesLoaded bool

	mu           sync.Mutex
	completeFrom time.Time // the history is complete from this time on
	workers      map[entropy.WorkerID]*worker
	live         map[entropy.AssignmentID]*stint
	interrupted  map[entropy.JobID]*stint        // lost or preempted stints whose job has not restarted yet
	lost         map[entropy.AssignmentID]*stint // their attempts may still return
	last         int64
	count        int
	control      []jobs.Absence
	rates        rates
	past         rates // rates from before the Keeper was created

	loading bool          // Load has not been called yet
	pending []core.Change // changes received before Load
	over    map[entropy.AssignmentID]bool
}

type worker struct {
	lanes [][]*stint
	busy  int // lanes[:busy], the first rows of the timeline, are known to have a running job
	away  []jobs.Absence

	boot, nonce string // of its latest registration

	joined time.Time // its first registration; zero if unknown
}

type stint struct {
	jobs.Stint
	worker entropy.WorkerID
	start  time.Time // start of its latest attempt
}

// New returns an empty Keeper. It buffers the changes passed to [Keeper.Follow] until [Keeper.Load] is called.
func New(now func() time.Time) *Keeper {
	return &Keeper{loading: true, over: map[entropy.AssignmentID]bool{}, now: now, began: now().Truncate(time.Millisecond),
		completeFrom: now().Add(-jobs.MaxHistory), workers: map[entropy.WorkerID]*worker{}, live: map[entropy.AssignmentID]*stint{},
		interrupted: map[entropy.JobID]*stint{}, lost: map[entropy.AssignmentID]*stint{}}
}

// Follow records a committed batch. It does not block.
func (k *Keeper) Follow(batch []core.Change) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.now()
	for i := range batch {
		k.rates.count(&batch[i], now)
		if k.loading {
			k.pending = append(k.pending, core.Change{Before: batch[i].Before, State: batch[i].State})
			continue
		}
		k.follow(&batch[i])
	}
}

func (k *Keeper) follow(c *core.Change) {
	switch state := c.State.(type) {
	case *entropy.Job:
		before, _ := c.Before.(*entropy.Job)
		k.job(before, state)
	case *jobs.Worker:
		k.worker(state)
	}
}

// Load initializes the history from earlier jobs, the workers' current states, and the control plane's downtimes
// (oldest first). It then applies the buffered changes.
func (k *Keeper) Load(jobs []*entropy.Job, workers []*jobs.Worker, away []jobs.Absence) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.control = away
	for _, w := range workers {
		k.worker(w)
	}
	type run struct {
		job *entropy.Job
		a   *entropy.Attempt
	}
	var runs []run
	for _, j := range jobs {
		for i := range j.Attempts {
			if j.Attempts[i].StartedAt == nil {
				continue
			}
			for _, a := range j.Attempts[i].PerHost() {
				runs = append(runs, run{j, &a})
			}
		}
	}
	slices.SortStableFunc(runs, func(x, y run) int { return x.a.StartedAt.Compare(*y.a.StartedAt) })
	for _, r := range runs {
		k.begin(r.job, r.a)
		if r.a.EndedAt != nil {
			k.end(r.job, r.a)
			k.over[r.a.AssignmentID] = true
		}
	}
	for i := range k.pending {
		k.follow(&k.pending[i])
	}
	k.loading, k.pending, k.over = false, nil, nil
}

// job records the attempts that started or ended between two states of a job.
func (k *Keeper) job(before, j *entropy.Job) {
	for i := len(j.Attempts) - 1; i >= 0 && i >= len(j.Attempts)-2; i-- { // a late result may concern the previous attempt
		if len(j.Attempts[i].Members) == 0 {
			k.attempt(before, j, &j.Attempts[i])
			continue
		}
		for _, a := range j.Attempts[i].PerHost() {
			k.attempt(before, j, &a)
		}
	}
}

func (k *Keeper) attempt(before, j *entropy.Job, a *entropy.Attempt) {
	if s := k.lost[a.AssignmentID]; s != nil && a.StartedAt != nil && a.End != entropy.EndLost {
		k.revive(s, j, a)
	}
	if a.StartedAt == nil || k.over[a.AssignmentID] {
		return
	}
	s := k.live[a.AssignmentID]
	switch {
	case a.EndedAt == nil && s == nil:
		k.begin(j, a)
	case a.EndedAt != nil && s != nil:
		k.end(j, a)
	case a.EndedAt != nil && !ended(before, a.AssignmentID): // it started and ended in the same batch
		k.begin(j, a)
		k.end(j, a)
	}
}

// revive replaces the stint of an attempt that was declared lost, but had kept running.
func (k *Keeper) revive(s *stint, j *entropy.Job, a *entropy.Attempt) {
	w := k.workers[s.worker]
	w.lanes[s.Lane] = slices.DeleteFunc(w.lanes[s.Lane], func(x *stint) bool { return x == s })
	k.count--
	delete(k.lost, a.AssignmentID)
	delete(k.over, a.AssignmentID)
	delete(k.interrupted, j.ID)
	k.begin(j, a)
	k.live[a.AssignmentID].After = s.After
}

// ended reports whether j shows the attempt with the given assignment ID as ended.
func ended(j *entropy.Job, id entropy.AssignmentID) bool {
	return j != nil && slices.ContainsFunc(j.Attempts, func(a entropy.Attempt) bool {
		if rank := a.Member(id); rank >= 0 {
			return a.EndedAt != nil || a.Members[rank].EndedAt != nil
		}
		return a.AssignmentID == id && a.EndedAt != nil
	})
}

func (k *Keeper) begin(j *entropy.Job, a *entropy.Attempt) {
	w := k.of(a.WorkerID)
	lane := w.busy
	for ; lane < len(w.lanes) && !free(w.lanes[lane], *a.StartedAt); lane++ {
		if l := w.lanes[lane]; lane == w.busy && l[len(l)-1].To == nil {
			w.busy++
		}
	}
	if lane == len(w.lanes) {
		w.lanes = append(w.lanes, nil)
	}
	k.last++
	s := &stint{worker: a.WorkerID, start: *a.StartedAt,
		Tenant: j.TenantName(), ID: k.last, Lane: lane, From: *a.StartedAt, Jobs: 1, Job: j.ID, Name: title(j)}
	if t := k.interrupted[j.ID]; t != nil {
		s.After = t.ID
		delete(k.interrupted, j.ID)
	}
	w.lanes[lane] = append(w.lanes[lane], s)
	k.live[a.AssignmentID] = s
	if k.count++; k.count > maxStints {
		k.forget(k.now().Add(-jobs.MaxHistory))
	}
}

// free reports whether all bars in a lane (a row of a worker's timeline) had ended by the given time.
func free(lane []*stint, at time.Time) bool {
	return len(lane) == 0 || lane[len(lane)-1].To != nil && !lane[len(lane)-1].To.After(at)
}

// title returns a job's display name.
func title(j *entropy.Job) string {
	return cmp.Or(j.Spec.Name, j.Spec.Handler, first(j.Spec.Command), j.Spec.Image)
}

func first(words []string) string {
	if len(words) == 0 {
		return ""
	}
	return words[0][max(0, len(words[0])-64):]
}

func (k *Keeper) end(j *entropy.Job, a *entropy.Attempt) {
	s := k.live[a.AssignmentID]
	delete(k.live, a.AssignmentID)
	s.To, s.End = a.EndedAt, a.End
	w := k.workers[s.worker]
	w.busy = min(w.busy, s.Lane)
	if s.To.Before(s.From) { // clock skew
		s.To = &s.From
	}
	if a.End == entropy.EndLost {
		k.lost[a.AssignmentID] = s
	}
	if a.End == entropy.EndLost || a.End == jobs.EndPreempted {
		k.interrupted[j.ID] = s
		return
	}
	lane := w.lanes[s.Lane]
	if n := len(lane); n > 1 && lane[n-1] == s && mergeable(lane[n-2], s) && !w.awayDuring(lane[n-2].From, *s.To) {
		p := lane[n-2]
		p.To, p.Job, p.Jobs, p.start = s.To, s.Job, p.Jobs+s.Jobs, s.start
		if p.Name != s.Name {
			p.Name = ""
		}
		w.lanes[s.Lane] = lane[:n-1]
		k.count--
	}
}

// mergeable reports whether s and the bar p before it, in the same row of a timeline, can be shown as one bar.
func mergeable(p, s *stint) bool {
	return p.Tenant == s.Tenant && p.End == entropy.EndSucceeded && s.End == p.End && s.After == 0 &&
		s.To.Sub(s.From) < mergeThreshold && p.To.Sub(p.start) < mergeThreshold && s.From.Sub(*p.To) < mergeThreshold
}

// awayDuring reports whether an absence began in a period. Stints are not merged across one, so that its jobs can be counted.
func (w *worker) awayDuring(from, to time.Time) bool {
	return slices.ContainsFunc(w.away, func(a jobs.Absence) bool { return a.From.After(from) && a.From.Before(to) })
}

func (k *Keeper) of(id entropy.WorkerID) *worker {
	w := k.workers[id]
	if w == nil {
		w = new(worker)
		k.workers[id] = w
	}
	return w
}

// worker records the start or end of a worker's absence.
func (k *Keeper) worker(e *jobs.Worker) {
	w := k.of(e.ID)
	if e.Version == 1 {
		w.joined = e.RegisteredAt
	}
	switch e.State {
	case jobs.WorkerLost:
		w.leave(*cmp.Or(e.LostAt, new(k.now())), "")
	case jobs.WorkerLeft:
		w.leave(*cmp.Or(e.LostAt, new(k.now())), "left")
	default:
		w.appear(k.now(), e.BootID, e.Nonce)
	}
	w.boot, w.nonce = e.BootID, e.Nonce
}

func (w *worker) isAway() bool { return len(w.away) > 0 && w.away[len(w.away)-1].To == nil }

// leave begins an absence, unless the worker is away already.
func (w *worker) leave(at time.Time, reason string) {
	if !w.isAway() {
		w.away = append(w.away, jobs.Absence{From: at, Reason: reason})
	}
}

// appear ends the worker's absence, if it is away. Its boot ID and its agent's nonce tell why it was.
func (w *worker) appear(at time.Time, boot, nonce string) {
	if w.isAway() {
		a := &w.away[len(w.away)-1]
		switch a.To = &at; {
		case a.Reason != "":
		case w.boot != boot:
			a.Reason = "started anew"
		case w.nonce != nonce:
			a.Reason = "agent restarted"
		default:
			a.Reason = "cut off"
		}
	}
	w.boot, w.nonce = boot, nonce
}

// forget drops the entries that ended before the given time. If too many remain, it repeatedly drops the older half of
// the remaining period.
func (k *Keeper) forget(before time.Time) {
	for range 8 {
		k.count = 0
		for id, w := range k.workers {
			for i, lane := range w.lanes {
				w.lanes[i] = slices.DeleteFunc(lane, func(s *stint) bool { return s.To != nil && s.To.Before(before) })
				k.count += len(w.lanes[i])
			}
			for n := len(w.lanes); n > 0 && len(w.lanes[n-1]) == 0; n-- {
				w.lanes = w.lanes[:n-1]
			}
			w.away = slices.DeleteFunc(w.away, func(a jobs.Absence) bool { return a.To != nil && a.To.Before(before) })
			if len(w.lanes) == 0 && len(w.away) == 0 && w.boot == "" {
				delete(k.workers, id)
			}
		}
		maps.DeleteFunc(k.interrupted, func(_ entropy.JobID, s *stint) bool { return s.To.Before(before) })
		maps.DeleteFunc(k.lost, func(_ entropy.AssignmentID, s *stint) bool { return s.To.Before(before) })
		if before.After(k.completeFrom) {
			k.completeFrom = before
		}
		if k.count <= maxStints*3/4 {
			return
		}
		before = before.Add(k.now().Sub(before) / 2)
	}
}

// History returns the history since the given time.
func (k *Keeper) History(since time.Time) jobs.History {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := k.now()
	k.forget(now.Add(-jobs.MaxHistory))
	if since.Before(k.completeFrom) {
		since = k.completeFrom
	}
	h := jobs.History{From: since.UTC(), To: now.UTC(), Workers: []jobs.WorkerHistory{}, Control: after(k.control, since)}
	for _, id := range slices.Sorted(maps.Keys(k.workers)) {
		w := k.workers[id]
		out := jobs.WorkerHistory{ID: id, JoinedAt: w.joined, Stints: []jobs.Stint{}, Away: after(w.away, since)}
		for _, lane := range w.lanes {
			for _, s := range lane {
				if s.To == nil || s.To.After(since) {
					out.Lanes = max(out.Lanes, s.Lane+1)
					out.Stints = append(out.Stints, s.Stint)
				}
			}
		}
		h.Workers = append(h.Workers, out)
	}
	return h
}

func after(list []jobs.Absence, since time.Time) []jobs.Absence {
	out := []jobs.Absence{}
	for _, a := range list {
		if a.To == nil || a.To.After(since) {
			out = append(out, a)
		}
	}
	return out
}
