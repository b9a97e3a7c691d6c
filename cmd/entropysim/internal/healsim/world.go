// Package healsim simulates batches of jobs on a fleet with a faulty worker, in virtual time. It uses the production
// code for the job and worker state machines, the planner, the detection of faulty workers (package peers), the
// built-in rules and, optionally, the analyzer. Only the processes and the delays between the parts are modeled.
package healsim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/actors/analyzer/rule"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/peers"
	"github.com/entropy-fabric/entropy/internal/minheap"
)

// The modeled delays.
const (
	startDelay  = 20 * time.Millisecond  // from an assignment until its process starts; also the duration of an immediate failure
	remedyDelay = 300 * time.Millisecond // from an alarm until its remedy is applied, by way of the ledger, a rule and an action
)

// Fate describes the simulated duration and outcome of an attempt.
type Fate struct {
	Takes   time.Duration
	Fails   bool
	Refuses bool // the worker refuses the job, and may be assigned it again
	Raises  bool // the attempt is a Python pool call that raises an exception
	Hangs   bool // the attempt hangs until it is restarted or Takes elapses, as with a run timeout
}

// Config describes a fleet and its faults.
type Config struct {
	Workers  int // named w0, w1, …
	Slots    int // slots per worker; 0 means 2
	GPUs     int // GPUs per worker
	Remedies bool
	Analyzer bool          // run the analyzer too, which is slow
	Tick     time.Duration // interval between checks of the running jobs
	Seed     uint64
	// Fate returns the simulated duration and outcome of running job j on the given worker.
	Fate func(w *World, j *entropy.Job, worker entropy.WorkerID) Fate
}

// World is a simulated cluster. Its exported fields are its results so far.
type World struct {
	Config
	Rand *rand.Rand

	Alarms    []Alarm
	Applied   map[string]int // number of remedies applied, such as quarantines, by action command
	Refused   int            // number of remedies refused, because of a safety limit or an alarm that had ended
	Refunds   int
	Attempts  map[entropy.WorkerID]int // number of finished attempts, by worker
	Hung      int
	Restarted []time.Duration // how long each hung attempt ran until it was restarted

	now      time.Time
	queue    minheap.Heap[event]
	seq      int
	jobs     map[entropy.JobID]*entropy.Job
	failed   int
	workers  map[entropy.WorkerID]*jobs.Worker
	claims   []entropy.WorkerID // workers in the order in which they ask for jobs
	plan     *planner.Planner
	monitor  *peers.Monitor
	rules    *rule.Engine
	offline  *live.Offline
	found    []entropy.Deviation
	numbered uint64 // the last job number
}

// Alarm is an alarm as it was first raised.
type Alarm struct {
	Channel, Entity, Why string
	Attempts             int // number of attempts that the worker had finished when the alarm was raised
}

var epoch = time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)

// New returns a cluster without history.
func New(conf Config) *World {
	set, err := rule.Parse(rule.Standard())
	must(err)
	w := &World{Config: conf, Rand: rand.New(rand.NewPCG(conf.Seed, 38)), Applied: map[string]int{}, Attempts: map[entropy.WorkerID]int{}, now: epoch,
		jobs: map[entropy.JobID]*entropy.Job{}, workers: map[entropy.WorkerID]*jobs.Worker{}, plan: planner.New(new(entropy.Policy), epoch),
		monitor: peers.New(), rules: rule.New(set)}
	w.rules.SuggestRemedies(!conf.Remedies)
	w.monitor.SetAdvisory(!conf.Remedies)
	if conf.Analyzer {
		w.offline = live.NewOffline(live.Config{}, epoch)
		w.offline.KeepRaised(&w.found)
	}
	for _, i := range w.Rand.Perm(conf.Workers) {
		id := entropy.WorkerID(fmt.Sprint("w", i))
		w.claims = append(w.claims, id)
		w.setWorker(&jobs.Worker{ID: id, State: jobs.WorkerAlive, Slots: cmp.Or(conf.Slots, 2),
			Resources: entropy.Resources{jobs.ResourceGPU: entropy.Amount(conf.GPUs) * entropy.Unit}})
	}
	w.tick()
	return w
}

// must aborts the simulation if err is not nil. It is for calls to real components that should never fail.
func must(err error) {
	if err != nil {
		panic(fmt.Sprintf("healsim: %v", err))
	}
}

// Elapsed returns the virtual time so far.
func (w *World) Elapsed() time.Duration { return w.now.Sub(epoch) }

// Worker returns a worker as it is now.
func (w *World) Worker(id entropy.WorkerID) *jobs.Worker { return w.workers[id] }

// Anomalies returns the analyzer's alarms.
func (w *World) Anomalies() []entropy.Deviation {
	return slices.DeleteFunc(slices.Clone(w.found), func(d entropy.Deviation) bool { return !d.Bounded })
}

// Batch submits an array and runs until it has ended. It returns how long that took, and how many members failed.
func (w *World) Batch(spec entropy.JobSpec, members int) (took time.Duration, failed int) {
	w.SubmitArray("", spec, members)
	return w.Finish()
}

// SubmitArray submits an array for a principal.
func (w *World) SubmitArray(principal string, spec entropy.JobSpec, members int) {
	w.seq++
	array := entropy.JobID(fmt.Sprint("a", w.seq))
	for i := range members {
		spec.Array = &entropy.ArrayMember{Of: array, Index: i}
		w.Submit(entropy.JobID(fmt.Sprintf("%s.%04d", array, i)), jobs.Submit{Spec: spec, Principal: principal})
	}
}

// Submit submits one job.
func (w *World) Submit(id entropy.JobID, c jobs.Submit) {
	c.Spec.Command, c.SpecHash = []string{"simulated"}, "simulated"
	w.numbered++
	w.jobs[id], c.Number = &entropy.Job{ID: id}, w.numbered
	must(w.command(id, c))
}

// Finish runs until all jobs have ended. It returns how long that took, and how many jobs have failed since the last call.
func (w *World) Finish() (took time.Duration, failed int) {
	began := w.now
	w.runWhile(func() bool { return len(w.jobs) > 0 })
	failed, w.failed = w.failed, 0
	return w.now.Sub(began), failed
}

// Rest lets time pass without new jobs.
func (w *World) Rest(d time.Duration) {
	over := false
	w.after(d, func() { over = true })
	w.runWhile(func() bool { return !over })
}

func (w *World) runWhile(busy func() bool) {
	for busy() {
		w.match()
		e := w.queue.Pop()
		w.now = e.at
		e.do()
		w.react()
	}
}

func (w *World) after(d time.Duration, do func()) {
	w.seq++
	w.queue.Push(event{w.now.Add(d), w.seq, do})
}

func (w *World) tick() {
	w.monitor.Tick(w.now)
	w.plan.Reserve(w.now)
	w.after(w.Tick, w.tick)
}

func (w *World) setWorker(x *jobs.Worker) {
	w.workers[x.ID] = x
	w.plan.SetWorker(x)
	w.monitor.Worker(x, w.now)
}

// command applies a command to a job's state machine, and passes the resulting change to the other components.
func (w *World) command(id entropy.JobID, c jobs.JobCommand) error {
	j := w.jobs[id]
	if j == nil {
		return entropy.Errorf(entropy.CodeConflict, "job %s has ended", id)
	}
	d, err := j.Decide(c, w.now)
	if err != nil || len(d.Events) == 0 {
		return err
	}
	before := j
	j, err = j.Next(d.Events)
	must(err)
	w.jobs[id] = j
	w.plan.Sync(j, w.now)
	w.monitor.Changed(before, j, w.now)
	for i := range d.Events {
		w.observe(id, &d.Events[i])
	}
	if j.State == entropy.Failed {
		w.failed++
	}
	if j.State.Terminal() {
		delete(w.jobs, id)
	} else if j.State == entropy.Retrying {
		w.after(j.WakeAt().Sub(w.now), func() { _ = w.command(id, jobs.Wake{}) }) // may fail: if RefundFailure excused the attempt, the job has two timers
	}
	return nil
}

func (w *World) observe(id entropy.JobID, event *jobs.JobEvent) {
	if event.Type == entropy.JobRefunded {
		w.Refunds++
	}
	if w.offline != nil {
		e, err := event.Envelope()
		must(err)
		e.EntityID = core.Entity(entropy.KindJob, string(id))
		w.offline.TakeOwn(&e)
	}
}

// match assigns jobs to the workers in turn. A worker that receives jobs moves to the end of the order for the next call.
func (w *World) match() {
	w.plan.SetBrakes(w.monitor.Brakes())
	for _, id := range slices.Clone(w.claims) {
		if !w.plan.Worthwhile(id) {
			continue
		}
		chosen := w.plan.Pick(id, w.workers[id].Slots, w.now)
		for _, c := range chosen {
			w.start(c, id)
		}
		if len(chosen) > 0 {
			w.claims = append(slices.DeleteFunc(w.claims, func(o entropy.WorkerID) bool { return o == id }), id)
		}
	}
	w.plan.Settled()
}

func (w *World) start(choice planner.Choice, worker entropy.WorkerID) {
	id := choice.ID
	assignment := entropy.AssignmentID(fmt.Sprint(id, "-", w.jobs[id].Attempt))
	must(w.command(id, jobs.Assign{AssignmentID: assignment, WorkerID: worker, Incarnation: 1, TTL: time.Minute,
		Resources: choice.Resources, GPUs: choice.GPUs}))
	w.after(startDelay/2+time.Duration(w.Rand.Int64N(int64(startDelay))), func() {
		fate := w.Fate(w, w.jobs[id], worker)
		if fate.Refuses {
			w.Attempts[worker]++
			must(w.command(id, jobs.GiveBack{AssignmentID: assignment, WorkerID: worker, Cause: jobs.CauseTransient, Message: "cannot start it"}))
			return
		}
		must(w.command(id, jobs.Ack{AssignmentID: assignment, WorkerID: worker}))
		c := jobs.Completion{JobID: id, AssignmentID: assignment, Outcome: jobs.OutcomeSucceeded}
		if fate.Fails || fate.Hangs {
			c.Outcome, c.Reason = jobs.OutcomeFailed, entropy.ReasonExit
		}
		if fate.Raises {
			c.Artifacts = []entropy.Artifact{{Name: "entropy-raised"}}
		}
		if fate.Hangs {
			w.Hung, c.Reason = w.Hung+1, entropy.ReasonTimeout
		}
		w.after(max(fate.Takes, startDelay), func() { w.complete(c, worker) })
	})
}

func (w *World) complete(c jobs.Completion, worker entropy.WorkerID) {
	if j := w.jobs[c.JobID]; j != nil && j.Holds(c.AssignmentID) {
		w.Attempts[worker]++
		must(w.command(c.JobID, jobs.Complete{Completion: c, WorkerID: worker}))
	}
}

// react acts on the output of the monitor that compares workers, as package healing does in production. It updates the
// workers' restrictions, stops counting job failures that are blamed on a quarantined worker, and passes alarms to the
// rules.
func (w *World) react() {
	for w.monitor.Pending() {
		out := w.monitor.Take()
		for _, c := range out.Changes {
			w.restrict(c.Worker, c.Restriction, false)
		}
		for _, r := range out.Refunds {
			_ = w.command(r.Job, jobs.RefundFailure{AssignmentID: r.Assignment}) // the job may have ended
		}
		for _, e := range out.Events {
			var d analysis.DeviationAttrs
			if must(json.Unmarshal(e.Attrs, &d)); e.Type == analysis.EntropyDeviation && d.Repeats == 0 {
				w.Alarms = append(w.Alarms, Alarm{d.Channel, e.EntityID, d.Why[0], w.Attempts[entropy.WorkerID(e.Tags["worker"])]})
			}
			for _, o := range w.rules.Apply(rule.Row{At: w.now, Event: e}, true) {
				if o.Ask != nil {
					w.after(remedyDelay, func() { w.execute(o.Ask) })
				}
			}
		}
	}
}

func (w *World) restrict(id entropy.WorkerID, r entropy.Restriction, isNew bool) {
	x := w.workers[id].Clone()
	for _, e := range x.Restrict(r, isNew, w.now) {
		must(x.Apply(e))
	}
	w.setWorker(x)
}

func (w *World) execute(s *entropy.Suggestion) {
	var args struct {
		Worker     entropy.WorkerID     `json:"worker_id"`
		Tenant     string               `json:"tenant"`
		Job        entropy.JobID        `json:"job_id"`
		Assignment entropy.AssignmentID `json:"assignment_id"`
	}
	must(json.Unmarshal(s.Args, &args))
	if s.Command == analysis.CommandRestartStuck {
		if w.command(args.Job, jobs.RestartStuck{AssignmentID: args.Assignment}) == nil {
			t := w.jobs[args.Job].LastAttempt()
			w.Applied[s.Command]++
			w.Restarted = append(w.Restarted, w.now.Sub(*t.StartedAt))
			w.complete(jobs.Completion{JobID: args.Job, AssignmentID: args.Assignment, Outcome: jobs.OutcomeStopped, Reason: entropy.ReasonPreempt}, t.WorkerID)
		}
		return
	}
	kind := jobs.RestrictQuarantined
	if s.Command == analysis.CommandMarkSlow {
		kind = jobs.RestrictSlow
	}
	r, err := w.monitor.Remedy(args.Worker, args.Tenant, kind, w.now)
	if err != nil {
		w.Refused++
		return
	}
	w.Applied[s.Command]++
	w.restrict(args.Worker, r, true)
}

type event struct {
	at  time.Time
	seq int
	do  func()
}

func (e event) Before(o event) bool { return cmp.Or(e.at.Compare(o.at), e.seq-o.seq) < 0 }
