// Package turnbox decides the changes to a named actor's mailbox, state and outbox, and answers queries about them. The
// actor of the job owns its [Box] and appends the events.
package turnbox

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

const (
	batchMessages = 100
	batchBytes    = 1 << 20 // a batch ends with the message that reaches this size
	cachedBytes   = 8 << 10 // the largest state and mailbox that stay in memory while no runner is working on them

	// Piece is how many events a scan reads at once.
	Piece = 64
)

// Events reads a job's events whose versions are in the range [first, last].
type Events func(ctx context.Context, id entropy.JobID, first, last uint64) ([]entropy.Event, error)

// Each calls f for the events of one type in a range of versions.
func (read Events) Each(ctx context.Context, id entropy.JobID, typ string, first, last uint64, f func(version uint64, m *jobs.MailAttrs)) error {
	events, err := read(ctx, id, first, last)
	for i := 0; i < len(events) && err == nil; i++ {
		if events[i].Type != typ {
			continue
		}
		var e jobs.JobEvent
		if e, err = jobs.DecodeJobEvent(events[i]); err == nil {
			f(events[i].Version, e.Attrs.Mail)
		}
	}
	return err
}

// Commit returns the commit with the given version.
func (read Events) Commit(ctx context.Context, id entropy.JobID, version uint64) (jobs.JobEvent, error) {
	e, err := read.FindCommit(ctx, id, version)
	if err == nil && e.Type == "" {
		err = entropy.Errorf(entropy.CodeInternal, "event %d of job %s is missing from the journal", version, id)
	}
	return e, err
}

// FindCommit is like Commit, but returns the zero event if a repair of the journal has lost the commit.
func (read Events) FindCommit(ctx context.Context, id entropy.JobID, version uint64) (jobs.JobEvent, error) {
	events, err := read(ctx, id, version, version)
	if err != nil || len(events) == 0 || events[0].Type != jobs.JobTurnsCommitted {
		return jobs.JobEvent{}, err
	}
	return jobs.DecodeJobEvent(events[0])
}

// Box caches the first waiting messages and the state of a named actor. While the actor keeps up with its messages, the
// box reads nothing from the journal. It is not safe for concurrent use.
type Box struct {
	job   *entropy.Job
	read  Events
	floor uint64 // see jobs.PutMail.Floor

	waiting []message       // the first waiting messages, in order
	state   json.RawMessage // nil if there is none, or if it is not cached
	lent    bool            // a runner is working off the mailbox
	askers  map[uint64][]*Asker
}

// message is a waiting message and the version of its event.
type message struct {
	*jobs.MailAttrs
	version uint64
	lost    bool // a repair of the journal has lost the event; the version is that of an earlier one
}

func (m message) origin() turnlog.Origin {
	if m.Turn == nil || m.Turn.Origin == nil {
		return turnlog.Origin{}
	}
	return *m.Turn.Origin
}

// New returns an empty cache for a job. New messages get numbers above floor.
func New(j *entropy.Job, read Events, floor uint64) *Box {
	return &Box{job: j, read: read, floor: floor}
}

// Job returns the state of the job that the box reflects.
func (b *Box) Job() *entropy.Job { return b.job }

// Follow advances the box to j, which is the result of applying events to its job.
func (b *Box) Follow(j *entropy.Job, events []jobs.JobEvent) {
	done, gaps := b.job.Mail().Done, j.ActorRecord().Gaps
	for i := range events {
		switch m := events[i].Attrs.Mail; events[i].Type {
		case jobs.JobMessageReceived:
			next := gaps.Count(m.Number)-gaps.Count(done) == uint64(len(b.waiting))+1
			if next && len(b.waiting) < 4*batchMessages && j.Mail().Bytes <= batchBytes {
				b.waiting = append(b.waiting, message{MailAttrs: m, version: b.job.Version + uint64(i) + 1})
			}
		case jobs.JobTurnsCommitted:
			for done = m.Number; len(b.waiting) > 0 && b.waiting[0].Number <= done; {
				b.waiting[0], b.waiting = message{}, b.waiting[1:]
			}
			for _, r := range m.Turn.Commit.Replies {
				delete(b.askers, r.Number)
			}
			if m.Body != nil || m.Turn.Commit.Result != nil {
				b.state = m.Body
			}
		}
	}
	b.job, b.lent = j, b.lent && j.State == entropy.Scheduled && Waiting(j) > 0
	if !b.lent && j.Mail().Bytes > cachedBytes {
		b.waiting = nil
	}
	if !b.lent && len(b.state) > cachedBytes {
		b.state = nil
	}
}

// Waiting returns the number of messages in a named actor's mailbox.
func Waiting(j *entropy.Job) int {
	gaps := j.ActorRecord().Gaps
	return int(gaps.Count(j.Mail().Last) - gaps.Count(j.Mail().Done))
}

// at returns the waiting message with index i, which must exist.
func (b *Box) at(i int) (message, error) {
	if i < len(b.waiting) {
		return b.waiting[i], nil
	}
	a := b.job.ActorRecord()
	number, version := a.Gaps.Next(b.job.Mail().Done), a.TurnRecord().Inbox-1
	if n := len(b.waiting); n > 0 {
		number, version = a.Gaps.Next(b.waiting[n-1].Number), b.waiting[n-1].version
	}
	lostBefore := func(found uint64) {
		for ; number < found; number = a.Gaps.Next(number) {
			b.waiting = append(b.waiting, message{&jobs.MailAttrs{Number: number}, version, true})
		}
	}
	for first := version + 1; i >= len(b.waiting) && first <= b.job.Version; first += Piece {
		last := min(first+Piece-1, b.job.Version)
		if err := b.read.Each(context.Background(), b.job.ID, jobs.JobMessageReceived, first, last, func(v uint64, m *jobs.MailAttrs) {
			lostBefore(m.Number)
			b.waiting, number, version = append(b.waiting, message{m, v, false}), a.Gaps.Next(number), v
		}); err != nil {
			return message{}, err
		}
	}
	if i >= len(b.waiting) {
		lostBefore(b.job.Mail().Last + 1)
	}
	return b.waiting[i], nil
}

// Change is a request that may add events to a named actor's job.
type Change interface {
	// Decide returns the events for the box's job. It does not apply them.
	Decide(b *Box, now time.Time) (Decision, error)
}

// Decision is the result of a [Change].
type Decision struct {
	jobs.Decision
	Operation *core.OperationRecord // must be stored in the same transaction as the events
	Answer    any                   // the answer to send once they are durable
}

func (d *Decision) add(typ string, now time.Time, a entropy.JobAttrs) {
	d.Events = append(d.Events, jobs.JobEvent{Type: typ, TS: now, Attrs: a})
}

// Peek asks the actor of any job for its *[entropy.Job], after any append that is under way. The State is "" if the job
// does not exist.
type Peek struct{}

// Await asks for the reply to a message. The answer is the [turnlog.Reply] if the message is handled during the wait, and
// otherwise the *[entropy.Job].
type Await struct {
	Number  uint64
	Created int64 // see Receipt; 0 means any
	Wait    bool
	Asker   *Asker // nil unless the message's sender is the one who waits
}

// Asker is the sender of a message, waiting for its reply. Only such a caller can be told that the turn has failed.
type Asker struct {
	Waiting context.Context //nolint:containedctx // it ends with the wait
	Key     core.OperationRecord
}

// Expect notes that a sender waits for the reply to a message. The asker may be nil.
func (b *Box) Expect(number uint64, a *Asker) {
	if a == nil {
		return
	}
	if b.askers == nil {
		b.askers = map[uint64][]*Asker{}
	}
	b.askers[number] = append(slices.DeleteFunc(b.askers[number], (*Asker).gone), a)
}

func (a *Asker) gone() bool { return a.Waiting.Err() != nil }

// asker returns a sender who is waiting for the reply to a message, or nil.
func (b *Box) asker(number uint64) *Asker {
	for _, a := range b.askers[number] {
		if !a.gone() {
			return a
		}
	}
	return nil
}

// Pending reports whether the message is waiting in j's mailbox.
func (w Await) Pending(j *entropy.Job) bool { return w.Exists(j) && w.Number > j.Mail().Done }

// Exists reports whether j has ever received the message.
func (w Await) Exists(j *entropy.Job) bool {
	return (w.Created == 0 || w.Created == j.CreatedAt.UnixMilli()) &&
		w.Number > 0 && w.Number <= j.Mail().Last && j.ActorRecord().Gaps.Next(w.Number-1) == w.Number
}
