package jobs

import (
	"cmp"
	"encoding/json"
	"hash/crc32"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/actorlog"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// ChildClaim is one item of [ClaimChildren].
type ChildClaim = actorlog.ChildClaim

// ReceiveTimeout records that an actor's receive returned without a message, before the actor made a [ChildClaim].
type ReceiveTimeout = actorlog.ReceiveTimeout

// ClaimChildren records which child jobs belong to an actor's requests, before those jobs are created.
type ClaimChildren struct {
	AssignmentID core.AssignmentID
	actorlog.ActorAttrs
}

func (c ClaimChildren) decide(j *Job, now time.Time) (Decision, error) {
	if err := j.checkReader(c.AssignmentID, 0); err != nil || len(c.Claims) == 0 {
		return Decision{Repeat: true}, err
	}
	return one(JobChildrenClaimed, now, JobAttrs{AssignmentID: c.AssignmentID, Actor: &c.ActorAttrs}), nil
}

// SaveState stores an actor's state and its position in the mailbox, both in one event.
type SaveState struct {
	AssignmentID core.AssignmentID
	Value        json.RawMessage // see CompactMail
	Through      uint64
	Done         FinishMail // the messages to mark as done
	actorlog.ActorAttrs
}

func (c SaveState) decide(j *Job, now time.Time) (Decision, error) {
	a := j.ActorRecord()
	switch err := j.checkReader(c.AssignmentID, c.Through); {
	case err != nil:
		return Decision{}, err
	case c.WakeAfter != nil && j.Spec.Retry.NoRetry:
		return Decision{}, core.Errorf(core.CodeInvalid, "job %s cannot sleep: it was submitted with --no-retry, so it would not run again", j.ID)
	case c.Through < a.Through:
		return Decision{}, core.Errorf(core.CodeConflict, "job %s has already saved a state that covers message %d", j.ID, a.Through)
	}
	c.Ends, c.Checksum, c.Size = max(c.Ends, a.Ends), crc32.ChecksumIEEE(c.Value), int64(len(c.Value))
	d, err := c.Done.decide(j, now)
	return Decision{Events: append(d.Events, JobEvent{JobStateSaved, now, JobAttrs{AssignmentID: c.AssignmentID, Actor: &c.ActorAttrs,
		Mail: &MailAttrs{Number: c.Through, Bytes: int64(len(c.Value)), Body: c.Value}}})}, err
}

// ReadMail records that an attempt has received all messages up to and including Through.
type ReadMail struct {
	AssignmentID core.AssignmentID
	Through      uint64
	State        bool    // the attempt has requested its saved state
	Handling     *uint64 // see ActorRecord; nil means unchanged
}

func (c ReadMail) decide(j *Job, now time.Time) (Decision, error) {
	a := j.ActorRecord()
	news := c.Through > max(a.Read, a.Through, j.Mail().Done) || c.State && !a.Stateful || c.Handling != nil && *c.Handling != a.Handling
	if err := j.checkReader(c.AssignmentID, c.Through); err != nil || !news {
		return Decision{Repeat: true}, err
	}
	return one(JobMessagesRead, now, JobAttrs{AssignmentID: c.AssignmentID, Mail: &MailAttrs{Number: c.Through},
		Actor: &actorlog.ActorAttrs{Stateful: c.State, Handling: c.Handling}}), nil
}

// spinBackoff slows down an actor that keeps going to sleep without receiving its messages.
const spinBackoff = 10 * time.Second

// sleep ends an attempt that has asked to sleep. If a message is already waiting, the job is requeued.
func (j *Job) sleep(a JobAttrs, now time.Time) Decision {
	a.Reason, a.Message, a.ExitCode = ReasonSnooze, "until a message or a child's end", nil
	switch {
	case !j.hasNewMail():
		return one(JobSlept, now, a)
	case j.Actor.Spins > 1:
		a.RetryAt, a.Message = new(now.Add(spinBackoff)), "instead of sleeping, because it has not received its messages"
		return one(JobSnoozed, now, a)
	}
	return Decision{Events: []JobEvent{{JobSlept, now, a}, {Type: JobEligible, TS: now}}}
}

// keepSleep converts a reported success into a sleep if the attempt had asked to sleep. Such an attempt should exit
// with [ExitSnooze], but that code can get lost if the request came from a shell pipeline or from a thread.
func (c *Complete) keepSleep(j *Job) {
	if j.RunnerOf() != "" {
		c.normalizeRunner(j)
	}
	if c.Outcome == OutcomeSucceeded && j.ActorRecord().WakeAfter != nil && c.AssignmentID == j.LastAcked {
		c.Outcome, c.Reason, c.Snooze = OutcomeFailed, ReasonExit, true
	}
}

func (j *Job) hasNewMail() bool { return j.Mail().Last > max(j.ActorRecord().Through, j.Mail().Done) }

// awake appends a wake-up event to d if the job is a sleeping actor job.
func (j *Job) awake(d Decision, now time.Time) Decision {
	if j.Sleeping() && j.Spec.Named == nil {
		d.Events = append(d.Events, JobEvent{Type: JobEligible, TS: now})
	}
	return d
}

// handled returns the last message that the actor has answered, saved or marked as done.
func (j *Job) handled() uint64 {
	return max(j.ActorRecord().Through, j.ActorRecord().Replied, j.Mail().Done)
}

// countUnread adds the number of unread messages to an actor's final event. If a stateful actor does not succeed,
// messages that it received but did not handle count as unread too.
func (j *Job) countUnread(events []JobEvent) {
	for i := range events {
		e, read := &events[i], j.Received()
		if e.Type != JobSucceeded && e.Type != JobFailed && e.Type != JobCanceled {
			continue
		}
		if e.Type != JobSucceeded && j.ActorRecord().Stateful {
			read = j.handled()
		}
		x := &actorlog.ActorAttrs{Unread: j.messagesAfter(read) + len(j.ActorRecord().Timers)}
		if e.Type != JobSucceeded {
			x.KeepTimers, x.Awaited = x.Unread > 0, j.ActorRecord().TurnRecord().Children
		}
		if x.Unread+len(x.Awaited) > 0 {
			e.Attrs.Actor = x
		}
	}
}

// applyActor applies an event to j.Actor. Only an event with ActorAttrs creates j.Actor, so records from older
// releases are unchanged by a replay.
func (j *Job) applyActor(e *JobEvent) {
	a, x, m, version := j.ActorRecord(), plain.Value(e.Attrs.Actor), e.Attrs.Mail, j.Version+1
	switch e.Type {
	case JobStarted:
		if a.WakeAfter != nil {
			a.Began, a.Children = version, a.Unclaimed // a sleep also settles the children requested since the last save
		}
		a.Handling, a.Read, a.WakeAfter, a.Stale, a.Unclaimed = 0, 0, nil, false, a.Children
	case JobChildrenClaimed:
		a.Claims, a.Children, a.Unclaimed = cmp.Or(a.Claims, version), x.Children, x.Unclaimed
	case JobStateSaved:
		j.applySaved(&a, &x, m.Number)
	case JobSlept:
		if j.hasNewMail() {
			a.Spins++
		}
	case JobMessagesRead:
		a.Read, a.Stateful = max(a.Read, m.Number), a.Stateful || x.Stateful
		a.Handling = *cmp.Or(x.Handling, &a.Handling)
	case JobMessageReplied:
		a.Replied = max(a.Replied, m.Number)
		if a.Read = max(a.Read, m.Number); m.Rejected != "" {
			a.Rejected, a.Strikes, a.LastRejected = a.Rejected+1, a.Strikes+1, m.Number
			j.clearFailures()
		}
	case JobMessageDelayed, JobMessageReceived:
		applyTimer(&a, e, version)
	case JobPreemptRequested:
		if e.Attrs.Actor != nil { // see Requeue.Restored
			a.Stale = true
		}
	case JobSucceeded, JobFailed, JobCanceled:
		if a.Unread = x.Unread; !x.KeepTimers {
			a.Timers = nil
		}
	default:
		return
	}
	j.Actor = &a
}

// applySaved applies an actor's saved state. A changed value resets the job's count of lost attempts, as a checkpoint
// does. If the state also reflects a new message or a new child's end, the count of failures is reset too. Saving alone
// never resets the failures, so an actor that always fails is still held.
func (j *Job) applySaved(a *actorlog.ActorRecord, x *actorlog.ActorAttrs, through uint64) {
	advanced := through > max(a.Through, a.LastRejected) || x.Ends > a.Ends
	if advanced || x.Checksum != a.Checksum {
		j.applyRefunded("")
	}
	if advanced {
		j.clearFailures()
		a.Strikes, a.Spins, a.HeldSince = 0, 0, nil
	}
	a.Saved, a.Checksum, a.Size, a.Through, a.Ends = j.Version+1, x.Checksum, x.Size, through, x.Ends
	a.WakeAfter = cmp.Or(x.WakeAfter, a.WakeAfter) // a later save does not cancel a request to sleep
	if !x.Spare {
		a.Claims, a.Abandoned, a.Unclaimed = 0, a.Abandoned+a.Unclaimed, 0
	}
	a.Children, a.Stateful = a.Unclaimed, true
}

// wakesKept is how many attempts a named actor keeps from a journal in which it had attempts.
const wakesKept = 8

func (j *Job) applySlept(e *JobEvent) {
	j.endAttempt(e, EndSnoozed)
	j.applyRefunded("")
	j.clearFailures()
	j.Message = ""
	if j.Spec.Named != nil {
		j.Attempts = j.Attempts[max(0, len(j.Attempts)-wakesKept):]
	}
}

func (j *Job) clearFailures() {
	for i := range j.Attempts {
		if t := &j.Attempts[i]; t.Counted == CountFailure {
			t.Counted = ""
		}
	}
	j.Failures = 0
}
