package study

import (
	"maps"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/sim"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/minheap"
)

// epoch is the wall clock at the start of every workload.
var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

const leaseTTL = 15 * time.Second

// run is one workload in progress. It is used by one goroutine.
type run struct {
	cfg     Config
	jobs    Workload
	results []Result
	planner sim.Planner
	sum     Summary
	err     error // set if the policy made an invalid choice

	now     time.Duration
	arrived int // number of jobs whose submit time has passed
	over    int // number of finished jobs
	events  minheap.Heap[event]
	seq     uint64
	queued  int

	*cluster
	waiting          []int // workers with free slots, in order
	waits            []bool
	controlDownUntil time.Duration // end of the current control plane outage

	live    map[int]*attempt     // by job
	kept    map[int]*entropy.Job // jobs that are waiting to run again after an attempt
	after   map[int][]int        // waiting jobs, keyed by the job that they depend on
	specs   map[demand]entropy.Resources
	reserve time.Duration // when the planner last looked for reservations
	meter   meter
}

// demand is a job's resource request.
type demand struct{ cpus, gpus, memory entropy.Amount }

// attempt is a running attempt of a job.
type attempt struct {
	job     *entropy.Job
	worker  int
	gpus    []jobs.GPUShare
	started time.Duration
	ends    time.Duration // end time unless interrupted
	number  uint64        // sequence number of its end event; others are stale
	preempt bool
	struck  bool // killed by an outage that is not detected yet
}

// event is a scheduled simulation event.
type event struct {
	at   time.Duration
	seq  uint64
	kind eventKind
	job  int // index of the job, or of the outage
}

type eventKind uint8

const (
	submitted eventKind = iota // a deferred submission is due
	ended
	preemptionDone // a preempted attempt has stopped
	woken
	noticed // a lost attempt is detected
	outage
	outageOver
)

// Run simulates a workload, without modifying it, and returns each job's result, in order, and a summary. It returns
// CodeInvalid for invalid input, or if the policy allocates resources that are not free.
func Run(jobs Workload, cfg Config) ([]Result, Summary, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, Summary{}, err
	}
	if err := jobs.Validate(); err != nil {
		return nil, Summary{}, err
	}
	began := time.Now()
	r, err := newRun(jobs, cfg)
	if err != nil {
		return nil, Summary{}, err
	}
	for r.err == nil && r.step() {
		r.dispatch()
		r.meter.sample(r)
	}
	if r.err != nil {
		return nil, Summary{}, r.err
	}
	r.sum.Policy, r.sum.Took = cfg.Policy, time.Since(began)
	if cfg.Checkpoint > 0 {
		r.sum.strikes = nil // checkpoints are enabled, so there are no hypothetical savings
	}
	r.sum.summarize(jobs, r.results)
	r.meter.finish(r)
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	r.sum.Memory = m.Sys
	return r.results, r.sum, nil
}

func newRun(jobs Workload, cfg Config) (*run, error) {
	l := newCluster(&cfg)
	r := &run{cfg: cfg, jobs: jobs, results: make([]Result, len(jobs)), planner: cfg.Planner(epoch), cluster: l, waits: make([]bool, len(l.hosts)),
		live: make(map[int]*attempt), kept: make(map[int]*entropy.Job), after: make(map[int][]int), specs: make(map[demand]entropy.Resources)}
	if p, ok := r.planner.(interface{ lean() sim.Planner }); ok {
		r.planner = p.lean()
	}
	r.planner.SetPolicy(&r.cfg.Scheduling, epoch)
	for i := range l.hosts {
		r.planner.SetWorker(&l.seen[i])
		r.markFree(i)
	}
	for i := range cfg.Outages {
		o := &cfg.Outages[i]
		if o.What != ControlPlane && len(l.struck(o)) == 0 {
			return nil, entropy.Errorf(entropy.CodeInvalid, "the outage at %s is of %q, which is no worker and no rack", o.At, o.What).
				WithHint("workers are w1 to %s; there are also all and control", l.names[len(l.names)-1])
		}
		r.at(o.At, outage, i)
	}
	r.meter.begin(r)
	return r, nil
}

func (r *run) wall() time.Time { return epoch.Add(r.now) }

func (r *run) at(t time.Duration, kind eventKind, job int) uint64 {
	r.seq++
	r.events.Push(event{max(t, r.now), r.seq, kind, job})
	return r.seq
}

// markFree notes that a worker has a free slot.
func (r *run) markFree(w int) {
	if r.hosts[w].slots > 0 && !r.waits[w] {
		r.waits[w] = true
		at, _ := slices.BinarySearch(r.waiting, w)
		r.waiting = slices.Insert(r.waiting, at, w)
	}
}

// step advances to the next instant with any activity and processes all of it. It returns false when the run is over.
func (r *run) step() bool {
	next := time.Duration(-1)
	if r.arrived < len(r.jobs) {
		next = r.jobs[r.arrived].Submit
	}
	if len(r.events) > 0 && (next < 0 || r.events[0].at < next) {
		next = r.events[0].at
	}
	if next < 0 || r.arrived == len(r.jobs) && r.over == len(r.jobs) {
		return false // only outages remain
	}
	r.now = max(next, r.now)
	for r.arrived < len(r.jobs) && r.jobs[r.arrived].Submit <= r.now {
		r.arrive(r.arrived)
		r.arrived++
	}
	for len(r.events) > 0 && r.events[0].at <= r.now {
		r.happen(r.events.Pop())
	}
	return true
}

// arrive submits a job, unless it waits for another.
func (r *run) arrive(i int) {
	if up := r.jobs[i].After - 1; up >= 0 {
		if end := r.results[up].End; r.results[up].State == "" {
			r.after[up] = append(r.after[up], i)
			return
		} else if end+r.jobs[i].Think > r.now {
			r.at(end+r.jobs[i].Think, submitted, i)
			return
		}
	}
	r.submit(i)
}

func (r *run) happen(e event) {
	if r.now < r.controlDownUntil && e.kind != outage && e.kind != outageOver { // defer it until the control plane is back
		a := r.live[e.job]
		if n := r.at(r.controlDownUntil, e.kind, e.job); a != nil && a.number == e.seq {
			a.number = n
		}
		return
	}
	switch e.kind {
	case submitted:
		r.submit(e.job)
	case ended, preemptionDone:
		if a := r.live[e.job]; a != nil && a.number == e.seq {
			r.end(e.job, a, e.kind == preemptionDone)
		}
	case noticed:
		if a := r.live[e.job]; a != nil && a.number == e.seq {
			r.lose(e.job, a)
		}
	case woken:
		j := r.kept[e.job]
		r.decide(j, jobs.Wake{})
		r.queued++
		r.planner.Sync(j, r.wall())
	case outage:
		r.fail(&r.cfg.Outages[e.job], e.job)
	case outageOver:
		r.comeBack(&r.cfg.Outages[e.job])
	}
}

func (r *run) submit(i int) {
	if r.results[i].Submitted == 0 {
		r.results[i].Submitted = r.now
	}
	if !r.able(&r.jobs[i]) {
		r.sum.Never++
		r.done(i, entropy.Failed)
		return
	}
	if r.now < r.controlDownUntil { // the client retries until the control plane is back
		r.at(r.controlDownUntil, submitted, i)
		return
	}
	r.queued++
	r.planner.Sync(r.newJob(i), r.wall())
}

// done records a job's end and schedules the submission of its dependents.
func (r *run) done(i int, state entropy.State) {
	r.results[i].End, r.results[i].State = r.now, state
	r.over++
	for _, down := range r.after[i] {
		r.at(r.now+r.jobs[down].Think, submitted, down)
	}
	delete(r.after, i)
	delete(r.kept, i)
}

// chooser is a planner that can tell when calling Pick would be pointless.
type chooser interface {
	Worthwhile(w entropy.WorkerID) bool
	Settled()
}

// dispatch offers the queue to workers with free slots until none takes a job. It repeats because starting one job may
// change the head of the queue.
func (r *run) dispatch() {
	if r.now < r.controlDownUntil {
		return
	}
	if r.now-r.reserve >= max(time.Second, r.cfg.Scheduling.ReserveAfterOrDefault()/30) {
		r.reserve = r.now
		r.planner.Reserve(r.wall())
	}
	r.preempt()
	choose, knows := r.planner.(chooser)
	for again := true; again && r.err == nil; {
		again = false
		rest := r.waiting[:0]
		for k, w := range r.waiting {
			if r.queued == 0 {
				rest = append(rest, r.waiting[k:]...)
				break
			}
			if r.hosts[w].down == 0 && (!knows || choose.Worthwhile(r.names[w])) {
				again = r.offer(w) || again
			}
			if r.waits[w] = r.hosts[w].slots > 0; r.waits[w] {
				rest = append(rest, w)
			}
		}
		r.waiting = rest
		if _, fabric := r.planner.(*ordered); !fabric && knows {
			again = false // this planner makes all its choices in one pass
		}
	}
	if knows {
		choose.Settled()
	}
}

// offer starts the jobs that the policy picks for a worker, and reports whether there were any.
func (r *run) offer(w int) bool {
	r.sum.Decisions++
	began := time.Now()
	chosen := r.planner.Pick(r.names[w], r.hosts[w].slots, r.wall())
	r.sum.Deciding += time.Since(began)
	for _, ch := range chosen {
		i, err := strconv.Atoi(string(ch.ID))
		if err != nil || i < 0 || i >= len(r.jobs) || r.live[i] != nil || r.results[i].State != "" || r.results[i].Submitted > r.now {
			r.err = entropy.Errorf(entropy.CodeInvalid, "the policy %s gives %s job %q, which does not wait", r.cfg.Policy, r.names[w], ch.ID)
			return false
		}
		if err := r.take(w, &r.jobs[i], ch.GPUs); err != nil {
			r.err = entropy.Errorf(entropy.CodeInvalid, "the policy %s gives away what is not there: job %s at %s: %v", r.cfg.Policy, r.jobs[i].ID, r.now, err)
			return false
		}
		r.start(i, w, ch.Resources, ch.GPUs)
	}
	if o, ok := r.planner.(*ordered); ok {
		o.Offered(r.names[w], len(chosen) > 0)
	}
	return len(chosen) > 0
}

// preempt requests the preemptions that the planner has chosen.
func (r *run) preempt() {
	if r.cfg.Scheduling.PreemptPriority == nil {
		return
	}
	for _, p := range r.planner.Preemptions(r.wall()) {
		i := number(p.Job)
		a := r.live[i]
		if a == nil || a.preempt || a.struck {
			continue
		}
		r.decide(a.job, jobs.Preempt{AssignmentID: p.Assignment})
		r.planner.Sync(a.job, r.wall())
		a.preempt = true
		if end := a.started + r.length(i); r.now+r.cfg.Grace < end { // else it ends by itself first
			a.number = r.at(r.now+r.cfg.Grace, preemptionDone, i)
		}
	}
}

// fail starts an outage of workers or of the control plane.
func (r *run) fail(o *Outage, number int) {
	if o.How == Slow || o.How == Disk {
		return
	}
	r.at(r.now+o.For, outageOver, number)
	spared := (o.How == Stop || o.How == Cut) && o.For < r.cfg.Notice
	if o.What == ControlPlane {
		r.controlDownUntil = max(r.controlDownUntil, r.now+o.For)
		return
	}
	hit := r.struck(o)
	for _, w := range hit {
		if r.hosts[w].down++; r.hosts[w].down > 1 {
			continue
		}
		r.meter.turn(r, &r.hosts[w].Kind, -1)
		for _, i := range r.running() {
			a := r.live[i]
			switch {
			case a.worker != w || a.struck:
			case spared && o.How == Stop:
				a.ends += o.For
				a.number = r.at(a.ends, ended, i)
			case !spared:
				r.strike(i, a, min(o.For, r.cfg.Notice))
			}
		}
	}
}

// comeBack ends an outage of workers.
func (r *run) comeBack(o *Outage) {
	if o.What == ControlPlane {
		return
	}
	for _, w := range r.struck(o) {
		if r.hosts[w].down--; r.hosts[w].down == 0 {
			r.meter.turn(r, &r.hosts[w].Kind, 1)
			r.seen[w].Version++
			r.planner.SetWorker(&r.seen[w])
			r.markFree(w)
		}
	}
}

func number(id entropy.JobID) int {
	n, err := strconv.Atoi(string(id))
	if err != nil {
		panic("study: foreign job " + id)
	}
	return n
}

// Before orders events by time, then by creation.
func (e event) Before(o event) bool { return e.at < o.at || e.at == o.at && e.seq < o.seq }

// running returns the indexes of the running jobs, sorted for determinism.
func (r *run) running() []int {
	return slices.Sorted(maps.Keys(r.live))
}
