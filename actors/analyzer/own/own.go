// Package own converts Entropy's journal events into observations for the analyzer. Each job or action happens only
// once, so its events are attributed to long-lived entities whose behavior can be learned. The package is pure.
//
//	jobs:<name>        the order and duration of the steps of jobs with this name;
//	                   step "attempt": attempt outcomes
//	queue:<name>       step "wait": how long jobs wait for a worker, unless they wait for other jobs
//	worker:<name>      step "attempt": attempt outcomes; step "ack": time from assignment to start;
//	                   and its lifecycle: registered, lost, returned, …
//	action:<command>   the order of the steps of actions with this command
//	executor:<name>    the duration and outcome of its attempts, by command
//	schedule:<name>    step "fired", which recurs unless the schedule is paused
//
// The calls of a Python pool yield only outcomes. They come in bursts, and their times depend on whether an interpreter is warm.
// So do runners, whose times follow their messages. Named actors have no attempts, and yield nothing.
package own

import (
	"cmp"
	"encoding/json"
	"path"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// Entity kinds that occur in observations but not in the journal.
const (
	Jobs     = "jobs"     // all jobs with the same name
	Queue    = "queue"    // a named job queue
	Executor = "executor" // a program that carries out actions
)

// Attempt is the step that records attempt outcomes.
const Attempt = "attempt"

// Mapper converts journal events, given in order, to observations. It keeps state for each job and action, to supply
// details that later events omit. Beyond Limit it evicts the least recently seen, which then yield fewer
// observations. The zero value is ready to use. A Mapper is not safe for concurrent use.
type Mapper struct {
	// Limit is the minimum number of jobs, and of actions, that are tracked; 0 means 100,000.
	Limit int

	jobs    boundedMap[*job]
	actions boundedMap[*action]
	freed   time.Time // when an attempt last gave up its slot
	last    names     // the most recently used names, reused to save allocations

	ended    boundedMap[*job]
	failedOn boundedMap[string] // entity ID of the worker that ran each unsuccessful attempt, by assignment ID
	owners   boundedMap[*owner] // the tenant that last used each job name

	pausedSchedules boundedMap[bool] // by entity ID
	pausedQueues    map[string]bool  // by entity ID

	runs     boundedMap[int] // number of consecutive short jobs, by name
	underWay []*job          // assigned jobs whose steps are held back (job.deferred); stale entries are removed lazily
	source   string          // source system of the jobs in underWay
}

// job is the tracked state of an unfinished job.
type job struct {
	name, queue string // entity IDs; "" if unknown
	caseID      string
	tenant      string // "" if unknown
	number      uint64
	pending     time.Time
	untimed     bool // it is a call of a Python pool, or a runner
	held        bool // it is on hold
	deferred    bool // its steps are held back from the analyzer; see short.go
	*attempt         // nil while the job is only submitted, to save memory in a long queue
}

// attempt is the tracked state of a job's newest attempt.
type attempt struct {
	worker            string // entity ID; "" if unknown
	assignment        string
	assigned, started time.Time
	running           bool
	granted           bool // it was assigned in a batch (a grant), and may queue on its worker
	returned          bool // the worker gave the job back without starting it
}

// names holds the entity IDs of a job's name, queue and worker.
type names struct{ name, queue, worker string }

// entityLike returns the entity ID for kind and id, reusing *last if it matches. *last must be of the same kind.
func entityLike(last *string, kind, id string) string {
	if *last == "" || (*last)[len(kind)+1:] != id {
		*last = core.Entity(kind, id)
	}
	return *last
}

// action is the tracked state of an unfinished action.
type action struct {
	executor string
	accepted time.Time
}

// Observations returns the observations for an event. The caller may retain them.
func (m *Mapper) Observations(e *entropy.Event) []analyzer.Observation { return m.Append(nil, e) }

// Append appends the observations for an event to the given slice and returns it. They may begin with earlier steps of
// the event's job that had been held back; see [Mapper.Overdue].
func (m *Mapper) Append(all []analyzer.Observation, e *entropy.Event) []analyzer.Observation {
	if m.jobs.limit == 0 {
		m.jobs.limit = m.Limit
		if m.jobs.limit <= 0 {
			m.jobs.limit = 100_000
		}
		m.actions.limit, m.runs.limit, m.pausedSchedules.limit = m.jobs.limit, m.jobs.limit, m.jobs.limit
		m.owners.limit, m.ended.limit, m.failedOn.limit = m.jobs.limit, maxEnded, maxEnded
	}
	kind, id := entropy.SplitEntity(e.EntityID)
	first := len(all)
	switch kind {
	case entropy.KindJob:
		all = m.job(all, e, id)
	case actions.KindAction:
		all = append(all, m.action(e, id)...)
	case core.KindWorker:
		all = worker(all, e, id)
	case schedules.KindSchedule:
		all = m.schedule(all, e)
	case service.KindPolicy:
		m.notePausedQueues(e)
	}
	for i := first; i < len(all); i++ {
		all[i].At, all[i].Source = cmp.Or(all[i].At, e.TS), e.Source.System
	}
	return all
}

// tail returns the part of an event type after the last dot.
func tail(typ string) string { return typ[strings.LastIndexByte(typ, '.')+1:] }

// unordered lists the job events that are not lifecycle steps, such as user requests and informational records.
var unordered = map[string]bool{
	jobs.JobHeld: true, jobs.JobUnheld: true, jobs.JobReprioritized: true, jobs.JobCancelRequested: true, jobs.JobPreemptRequested: true,
	jobs.JobCheckpointed: true, jobs.JobCheckpointRefused: true, entropy.JobEvidence: true, jobs.JobUnblocked: true, jobs.JobLateFailure: true,
	entropy.JobRefunded: true, jobs.JobFilesDeleted: true, jobs.JobShared: true, jobs.JobUnshared: true,
	jobs.JobMessageReceived: true, jobs.JobMessageReplied: true, jobs.JobMessagesDone: true, jobs.JobSignalRequested: true,
	jobs.JobMessagesRead: true, jobs.JobMessageDelayed: true, jobs.JobStateSaved: true, jobs.JobChildrenClaimed: true,
	jobs.JobTurnsCommitted: true, jobs.JobEffectsDelivered: true,
	jobs.JobExecRequested: true,
}

// ofNamedActor reports whether an event shows that its job is a named actor, which has no steps to follow.
func ofNamedActor(e *entropy.Event, attrs *skim.JobAttrs) bool {
	return e.Type == jobs.JobParked || attrs.Spec != nil && attrs.Spec.Named != nil
}

func (m *Mapper) job(all []analyzer.Observation, e *entropy.Event, id string) []analyzer.Observation {
	attrs, ok := skim.Job(e.Attrs)
	if !ok || e.Type == jobs.JobEdited || e.Type == jobs.JobLimitAnswered { // an edited job stays in its series
		return all
	}
	if ofNamedActor(e, &attrs) {
		m.jobs.remove(id)
		return all
	}
	j := m.jobs.get(id)
	if j == nil {
		if unordered[e.Type] { // such as a named actor's messages, which must not evict other jobs
			return all
		}
		j = &job{caseID: "job/" + id}
		m.jobs.put(j.caseID[len("job/"):], j)
	}
	if j.attempt == nil && (e.Type != entropy.JobSubmitted || attrs.WorkerID != "" || attrs.AssignmentID != "") {
		j.attempt = new(attempt)
	}
	j.learn(&attrs, &m.last)
	m.noteOwner(j, e.TS)
	all = m.followRun(all, j, e, &attrs)
	if e.Type == entropy.JobReleased && attrs.Cause == entropy.CauseReturned { // the worker gave the job back unstarted, which is not a step
		j.returned, j.pending = true, time.Time{}
		return all
	}
	if e.Type == jobs.JobSlept { // a sleeping job has no predictable next step, so close its case
		j.deferred, m.freed = false, e.TS
		if m.jobs.remove(id); j.name == "" || j.untimed {
			return all
		}
		return append(all, analyzer.Observation{Entity: j.name, Step: tail(e.Type), Case: j.caseID, Last: true, Open: true})
	}
	if unordered[e.Type] {
		return j.followHold(all, e.Type)
	}
	last := terminal[e.Type]
	if e.Type == entropy.JobAssigned && m.freed.After(j.pending) {
		j.pending = time.Time{} // it waited for a slot to become free, which is no fault, so do not measure the wait
	}
	if j.attempt != nil && j.running && (last || leavesSlot[e.Type]) {
		if m.freed = e.TS; e.Type != entropy.JobSucceeded {
			m.failedOn.put(j.assignment, j.worker)
		}
	}
	repeated := e.Type == entropy.JobAssigned && j.returned
	all = j.applyEvent(all, e, &attrs, id)
	if j.name != "" && !j.untimed && !j.deferred && !repeated { // a job has no name if it was evicted or predates the ledger
		all = j.step(all, e.Type, e.TS, e.Source.System, !last && (m.waitsItsTurn(j, e) || m.waitsOnPurpose(j, e, &attrs)))
	}
	if last {
		j.deferred = false
		m.jobs.remove(id)
		m.ended.put(j.caseID[len("job/"):], j)
	}
	return all
}

// crowded reports whether more than one unfinished job is being tracked.
func (m *Mapper) crowded() bool { return len(m.jobs.now)+len(m.jobs.old) > 1 }

// waitsItsTurn reports whether an event leaves a job queued behind others, so that it cannot be late.
func (m *Mapper) waitsItsTurn(j *job, e *entropy.Event) bool {
	if e.Type == entropy.JobAssigned {
		return j.granted
	}
	return j.pending.Equal(e.TS) && e.Type != jobs.JobStarted && m.crowded()
}

// step appends a step of the job's case. If hold is set, the case is paused until its next step.
func (j *job) step(all []analyzer.Observation, typ string, at time.Time, source string, hold bool) []analyzer.Observation {
	o := analyzer.Observation{Entity: j.name, Step: tail(typ), Case: j.caseID, At: at, Source: source, Last: terminal[typ], Open: true}
	if typ == entropy.JobAssigned || typ == jobs.JobStarted {
		o.Least = minAnomalousWait
	}
	if all = append(all, o); hold {
		all = append(all, analyzer.Observation{Entity: j.name, Step: o.Step, Case: j.caseID, At: at, Source: source, Hold: true, Alone: true})
	}
	return all
}

// minAnomalousWait is the shortest wait for a worker that can be an anomaly. Shorter ones vary with the load.
const minAnomalousWait = time.Second

var leavesSlot = map[string]bool{jobs.JobAttemptFailed: true, jobs.JobPreempted: true, entropy.JobLost: true}

var terminal = map[string]bool{entropy.JobSucceeded: true, entropy.JobFailed: true, entropy.JobCanceled: true,
	actions.ActionSucceededType: true, actions.ActionFailedType: true, actions.ActionCanceledType: true}

// learn stores the job's name, queue, worker and assignment from an event's attributes.
func (j *job) learn(attrs *skim.JobAttrs, last *names) {
	if s := attrs.Spec; s != nil {
		j.untimed = s.Pool != nil || runnerid.Is(j.caseID[len("job/"):])
		if j.tenant, j.number = s.Tenant, uint64(attrs.Number); j.number > 0 { // history written by earlier releases has no tenant or number
			j.tenant = cmp.Or(j.tenant, jobs.DefaultTenant)
		}
		j.name, j.queue = nameOf(s.Name, s.Handler, s.Image, s.Command), entityLike(&last.queue, Queue, cmp.Or(s.Queue, "default"))
		if j.name != "" {
			j.name = entityLike(&last.name, Jobs, j.name)
		}
	}
	if attrs.WorkerID != "" {
		j.worker = entityLike(&last.worker, core.KindWorker, attrs.WorkerID)
	}
	if attrs.AssignmentID != "" {
		j.assignment = attrs.AssignmentID
	}
}

// applyEvent applies an event to the job's state and appends the wait, ack and attempt observations that result.
func (j *job) applyEvent(all []analyzer.Observation, e *entropy.Event, attrs *skim.JobAttrs, id string) []analyzer.Observation {
	one := func(entity, step string, from time.Time) {
		if !from.IsZero() && !j.untimed {
			all = append(all, analyzer.Observation{Entity: entity, Step: step, Case: entity + "/" + step + "/" + id + "/" + j.assignment,
				Alone: true, Least: minAnomalousWait, Timed: true, Latency: e.TS.Sub(from)})
		}
	}
	switch e.Type {
	case entropy.JobSubmitted:
		if attrs.State == entropy.Pending {
			j.pending = e.TS
		}
	case jobs.JobEligible, jobs.JobRequeued:
		j.pending = e.TS
	case entropy.JobAssigned:
		if j.queue != "" {
			one(j.queue, "wait", j.pending)
		}
		j.assigned, j.started, j.running = e.TS, time.Time{}, false
		j.granted, j.returned = attrs.Grant != nil, false
	case jobs.JobStarted:
		if j.worker != "" && !j.granted && !j.deferred {
			one(j.worker, "ack", j.assigned)
		}
		j.started, j.running = e.TS, true
	case jobs.JobReattached:
		j.running = true
	case jobs.JobPreempted, entropy.JobReleased:
		j.pending, j.running = e.TS, false
	case jobs.JobSnoozed:
		j.running = false
	case entropy.JobSucceeded:
		return j.ended(all, e.TS, id, "succeeded")
	case jobs.JobAttemptFailed, entropy.JobFailed:
		if j.running {
			return j.ended(all, e.TS, id, string(attrs.Reason))
		}
	case entropy.JobLost:
		if j.running && attrs.Cause != jobs.CauseOutage {
			return j.ended(all, e.TS, id, "lost")
		}
	}
	return all
}

// ended appends an attempt's outcome for the worker and for the job name. Only the latter includes the duration,
// because a worker runs all kinds of jobs.
func (j *job) ended(all []analyzer.Observation, at time.Time, id, outcome string) []analyzer.Observation {
	j.running = false
	outcome = cmp.Or(outcome, "failed")
	o := analyzer.Observation{Step: Attempt, Outcome: outcome, Alone: true}
	if j.worker != "" {
		o.Entity, o.Case = j.worker, j.worker+"/"+Attempt+"/"+id+"/"+j.assignment
		all = append(all, o)
	}
	if j.name != "" {
		o.Entity, o.Case = j.name, Jobs+"/"+Attempt+"/"+id+"/"+j.assignment
		if !j.started.IsZero() && !j.untimed {
			o.Timed, o.Latency = true, at.Sub(j.started)
		}
		all = append(all, o)
	}
	return all
}

// maxName bounds a name, in bytes.
const maxName = 128

// nameOf returns the job's name, falling back to its handler, command or image.
func nameOf(name, handler, image string, command []string) string {
	switch {
	case name != "":
	case handler != "":
		name = handler
	case len(command) > 0:
		name = path.Base(command[0])
	default:
		name = image
	}
	return name[:min(len(name), maxName)]
}

// actionAttrs holds the attributes that Mapper reads from an action event.
type actionAttrs struct {
	Command    string                 `json:"command"`
	DryRun     bool                   `json:"dry_run"`
	Executor   string                 `json:"executor"`
	AttemptID  string                 `json:"attempt_id"`
	Outcome    actions.AttemptOutcome `json:"outcome"`
	Kind       string                 `json:"kind"`
	DurationMS int64                  `json:"duration_ms"`
}

func (m *Mapper) action(e *entropy.Event, id string) (all []analyzer.Observation) {
	var attrs actionAttrs
	if len(e.Attrs) == 0 || json.Unmarshal(e.Attrs, &attrs) != nil || attrs.Command == "" || attrs.DryRun || e.Type == actions.ActionEvidenceType ||
		e.Type == actions.ActionCancelRequestedType {
		return nil
	}
	a := m.actions.get(id)
	if a == nil {
		a = new(action)
		m.actions.put(id, a)
	}
	if attrs.Executor != "" {
		a.executor = attrs.Executor
	}
	switch e.Type {
	case actions.ActionAcceptedType:
		a.accepted = e.TS
	case actions.ActionSucceededType, actions.ActionFailedType, actions.ActionRetryingType:
		all = a.ended(e, &attrs, id)
	}
	all = append(all, analyzer.Observation{Entity: core.Entity(actions.KindAction, attrs.Command),
		Step: tail(e.Type), Case: "action/" + id, Last: terminal[e.Type], Open: true})
	if terminal[e.Type] {
		m.actions.remove(id)
	}
	return all
}

// ended returns the outcome and duration of an attempt, if an executor accepted it.
func (a *action) ended(e *entropy.Event, attrs *actionAttrs, id string) []analyzer.Observation {
	if a.executor == "" || a.accepted.IsZero() {
		return nil
	}
	o := analyzer.Observation{Entity: core.Entity(Executor, a.executor), Step: attrs.Command, Case: Executor + "/" + id + "/" + attrs.AttemptID, Alone: true,
		Timed: true, Latency: e.TS.Sub(a.accepted), Outcome: string(actions.AttemptSucceeded)}
	if e.Type != actions.ActionSucceededType {
		if o.Outcome = attrs.Kind; o.Outcome == "" {
			o.Outcome = string(actions.AttemptFailed)
		}
	}
	if attrs.DurationMS > 0 {
		o.Latency = time.Duration(attrs.DurationMS) * time.Millisecond
	}
	a.executor, a.accepted = "", time.Time{}
	return []analyzer.Observation{o}
}

// boundedMap is a bounded map with two generations. An entry that goes unused for a whole generation is evicted.
type boundedMap[T any] struct {
	limit    int
	now, old map[string]T
}

func (r *boundedMap[T]) get(id string) (v T) {
	if v, ok := r.now[id]; ok {
		return v
	}
	v, ok := r.old[id]
	if ok {
		delete(r.old, id)
		r.put(id, v)
	}
	return v
}

func (r *boundedMap[T]) put(id string, v T) {
	if len(r.now) >= r.limit {
		r.now, r.old = nil, r.now
	}
	if r.now == nil {
		r.now = make(map[string]T)
	}
	r.now[id] = v
}

func (r *boundedMap[T]) remove(id string) { delete(r.now, id); delete(r.old, id) }
