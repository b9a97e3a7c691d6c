package jobs

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/internal/actorlog"
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// This file applies the events of named actors. The control plane decides their commits and messages outside of
// Job.Decide, because those depend on the waiting messages, which a Job does not hold.

const (
	turnsPerBatch = 100 // the most messages that a crashed attempt can have been handling
	rejectedKept  = 32
)

// Park brings a named actor to rest. One that has finished succeeds once its outbox is empty; before that, the sends of
// the actor's next job could overtake its own. One that is queued, leased or lost, as in an upgraded journal, is scheduled.
type Park struct{}

func (Park) decide(j *Job, now time.Time) (d Decision, _ error) {
	switch {
	case j.Spec.Named == nil || j.State.Terminal() || j.State == Retrying:
		return d, nil
	case j.CancelRequested:
		return one(JobCanceled, now, JobAttrs{Reason: ReasonCancel, Message: j.Message}), nil
	case j.Lease != nil:
		d = one(JobParked, now, JobAttrs{AssignmentID: j.Lease.AssignmentID, WorkerID: j.Lease.WorkerID})
	case j.State != Scheduled:
		d = one(JobParked, now, JobAttrs{})
	}
	if r := j.ActorRecord().TurnRecord(); r.Result != nil && len(r.Outbox) == 0 && !j.hasNewMail() {
		d.Events = append(d.Events, JobEvent{JobSucceeded, now, JobAttrs{Result: r.Result}})
	}
	return d, nil
}

func (j *Job) applyParked(e *JobEvent) {
	if j.Lease != nil {
		j.endLive(e, EndPreempted)
	}
	j.RetryAt, j.Message, j.PreemptRequested = nil, "", false
}

// FailTurn makes a scheduled named actor retry its next turn after a backoff. Its last allowed failure also holds it.
type FailTurn struct {
	Kind    *JobSpec // the current definition, for its retry policy
	Message string
	After   time.Duration // replaces the backoff, unless it is 0
	Crashed bool          // the turn seems to have ended its runner
}

func (c FailTurn) decide(j *Job, now time.Time) (Decision, error) {
	delay := cmp.Or(min(c.After, maxRetryAfter), c.Kind.Retry.Delay(j.Failures+1, string(j.ID)))
	a := JobAttrs{Reason: ReasonExit, Message: "its turn failed", Counted: CountFailure, RetryAt: new(now.Add(delay).Truncate(time.Millisecond)),
		Mail: &MailAttrs{Turn: &turnlog.Attrs{Error: plain.Cut(c.Message)}}} // the error may quote a message, so viewers must not see it
	if c.Crashed {
		a.Reason = ReasonLost
	}
	if j.Failures+1 >= c.Kind.maxAttempts() {
		a.Actor = &actorlog.ActorAttrs{Held: true}
	}
	return one(JobRetrying, now, a), nil
}

// onlyIfNamed reports whether an event is allowed in the job's state only because a named actor has no attempts.
func (j *Job) onlyIfNamed(event string) bool {
	return event == JobParked || j.State == Scheduled && (event == JobRetrying || event == JobSucceeded)
}

// applyTurns applies an event to the record of a named actor.
func (j *Job) applyTurns(e *JobEvent) {
	a, m := j.ActorRecord(), e.Attrs.Mail
	r := a.TurnRecord()
	switch e.Type {
	case JobStarted:
		if r.Progressed = false; j.Failures+j.Losses > 0 && a.LastError == "" {
			r.Singly = min(j.Mail().Last, a.Gaps.Number(a.Gaps.Count(a.Through)+turnsPerBatch))
		}
	case JobParked:
		j.applyParked(e)
		return
	case JobSlept:
		a.WakeAfter = new(uint64)
	case JobRetrying:
		if m == nil || m.Turn == nil { // an attempt was lost or refused
			return
		}
		if j.Failures, j.Message, a.LastError = j.Failures+1, e.Attrs.Message, m.Turn.Error; e.Attrs.Reason == ReasonLost {
			r.Singly = a.Gaps.Next(j.Mail().Done)
		}
	case JobMessageReceived:
		if r.Inbox = cmp.Or(r.Inbox, j.Version+1); m.Turn != nil && m.Turn.Origin != nil {
			applyOrigin(&a, &r, m.Turn.Origin, m.Number)
		}
	case JobTurnsCommitted:
		j.applyPosition(&a, &r, e)
		applyEffects(&a, &r, m, j.Version+1)
	case JobEffectsDelivered:
		r.Outbox = copyWithout(r.Outbox, func(x turnlog.Effect) bool { return slices.Contains(m.Turn.Delivered, x.ID) })
	case JobSucceeded, JobFailed, JobCanceled:
		if x := e.Attrs.Actor; x != nil && x.KeepTimers {
			a.Timers = withFired(a.Timers, r.Fired, e.TS)
		}
		r.Fired, r.Children, r.Result = nil, nil, nil
	default:
		return
	}
	a.Turns, j.Actor = &r, &a
}

// withFired returns the timers, preceded by those that have fired without being handled. Those are due by the given time.
func withFired(timers []actorlog.Timer, fired []turnlog.Timer, now time.Time) (all []actorlog.Timer) {
	if len(timers) > 0 && timers[0].At.Before(now) {
		now = timers[0].At
	}
	for _, t := range fired {
		all = append(all, actorlog.Timer{At: now, Version: t.Version, Bytes: t.Bytes, Name: t.Name})
	}
	return append(all, timers...)
}

// applyOrigin notes that a timer has fired, or that a child's end is in the mailbox.
func applyOrigin(a *actorlog.ActorRecord, r *turnlog.Record, o *turnlog.Origin, number uint64) {
	switch {
	case o.Child != "":
		r.Children = copyWithout(r.Children, func(id string) bool { return id == o.Child })
	case o.Timer != "":
		named := func(t actorlog.Timer) bool { return t.Name == o.Timer }
		if i := slices.IndexFunc(a.Timers, named); i >= 0 {
			r.Fired = append(slices.Clip(r.Fired), turnlog.Timer{Name: o.Timer, Bytes: a.Timers[i].Bytes, Version: a.Timers[i].Version, Number: number})
			a.Timers = copyWithout(a.Timers, named)
		}
	}
}

// applyPosition removes a commit's messages from the mailbox. That is progress, which clears the job's failures.
func (j *Job) applyPosition(a *actorlog.ActorRecord, r *turnlog.Record, e *JobEvent) {
	box, m, c := j.Mail(), e.Attrs.Mail, e.Attrs.Mail.Turn.Commit
	box.Done, box.Bytes, box.Stored = m.Number, box.Bytes-c.Freed, box.Stored+m.Bytes
	a.Through, a.Stateful, r.Inbox = m.Number, true, c.Inbox
	for _, reply := range c.Replies {
		if box.Stored += int64(len(reply.Body)); e.Attrs.AssignmentID != "" {
			r.Progressed = true
		}
		if reply.Rejected == "" {
			r.Result = nil
		} else if !j.State.Terminal() {
			a.Rejected, a.LastRejected = a.Rejected+1, reply.Number
			r.Rejected = append(slices.Clip(r.Rejected[max(0, len(r.Rejected)-rejectedKept+1):]), reply.Version)
		}
	}
	if j.Mailbox = &box; j.State.Terminal() {
		return
	}
	if a.LastError = c.Error; len(c.Replies) > 0 {
		j.applyRefunded("")
		j.clearFailures()
		a.Spins, a.HeldSince = 0, nil
	}
}

// applyEffects applies the state, timers and outbox entries of the commit with the given version.
func applyEffects(a *actorlog.ActorRecord, r *turnlog.Record, m *MailAttrs, version uint64) {
	c := m.Turn.Commit
	if m.Bytes > 0 {
		a.Saved, r.StateBytes = version, m.Bytes
	}
	changed := func(name string) bool {
		return slices.ContainsFunc(c.Timers, func(t turnlog.Timer) bool { return t.Name == name })
	}
	r.Fired = copyWithout(r.Fired, func(t turnlog.Timer) bool { return t.Number <= m.Number || changed(t.Name) })
	if len(c.Timers) > 0 {
		a.Timers = copyWithout(a.Timers, func(t actorlog.Timer) bool { return changed(t.Name) })
		for _, t := range c.Timers {
			if t.Bytes > 0 {
				a.Timers = append(a.Timers, actorlog.Timer{At: t.At, Version: version, Bytes: t.Bytes, Name: t.Name})
			}
		}
		slices.SortStableFunc(a.Timers, func(x, y actorlog.Timer) int { return x.At.Compare(y.At) })
	}
	r.Outbox, r.Children = slices.Clip(r.Outbox), slices.Clip(r.Children)
	for _, x := range c.Effects {
		if x.Payload = nil; x.Start != "" {
			r.Children = append(r.Children, x.Start)
		}
		r.Outbox = append(r.Outbox, x)
	}
	if c.Result != nil {
		a.Saved, a.Timers = 0, nil
		r.StateBytes, r.Fired, r.Children, r.Result = 0, nil, nil, c.Result
	}
}

// copyWithout returns a copy of list without the items that drop selects, or nil if none is left.
func copyWithout[T any](list []T, drop func(T) bool) []T {
	if list = slices.DeleteFunc(slices.Clone(list), drop); len(list) == 0 {
		return nil
	}
	return list
}
