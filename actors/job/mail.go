package job

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/claims"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// FindMail asks which of the job's events hold its next messages. The answer is a [*FoundMail].
type FindMail struct {
	After *uint64 // a message number; nil means the last one that is marked done or covered by the saved state
	Limit int
}

// FindReply asks where the reply to a message is stored. The answer is a [*FoundMail].
type FindReply struct{ Number uint64 }

// FoundMail identifies the events of the job that hold the requested messages.
type FoundMail struct {
	Job      *entropy.Job // shared; must not be modified
	Versions []uint64     // ascending
	KeySum   uint32       // for FindReply; see jobs.MailReply
}

// Repeated is the reply to an [jobs.PutMail] with a duplicate key. A PutMail without a body only looks up its
// key.
type Repeated struct{ Number, Version uint64 }

const (
	// mailPage is about how many bytes of messages one answer covers.
	mailPage = 4 << 20
	// mailPiece is how many events are read at once to rebuild the index.
	mailPiece = 256
	// mailJump is how many message numbers a restore skips for each job number up to Config.NumberJump; see mailFloor.
	mailJump = 1000
)

// mailFloor returns the highest message number that the job may have used in events that a restore has lost. A named
// actor that is newer than the restore may have the ID of a job that was lost.
func (a *Actor) mailFloor() uint64 {
	if a.job.Number > a.cfg.NumberJump && a.job.Spec.Named == nil {
		return 0
	}
	return a.cfg.NumberJump * mailJump
}

// surviving returns the given message number, unless that message was lost in a restore. It then returns the number of
// the last earlier message that still exists.
func (a *Actor) surviving(number uint64) uint64 {
	if number <= a.mailFloor() {
		number = min(number, a.job.Mail().Last)
	}
	gaps := a.job.ActorRecord().Gaps
	return gaps.Number(gaps.Count(number))
}

// nextMail returns the number of the message that follows another.
func (a *Actor) nextMail(number uint64) uint64 { return a.job.ActorRecord().Gaps.Next(number) }

// forgottenBy returns the number of the message that drops out of the mailIndex when the message with the given number
// is added, or 0. The index holds at most jobs.MaxMailbox messages, unless a named actor has more waiting.
func (a *Actor) forgottenBy(newest uint64) uint64 {
	gaps := a.job.ActorRecord().Gaps
	return min(a.job.Mail().Done, gaps.Number(max(gaps.Count(newest), jobs.MaxMailbox)-jobs.MaxMailbox))
}

// mailIndex locates a job's newest messages among its events. It covers at least the messages that the job has not
// marked as done. It is extended backward as needed, up to jobs.MaxMailbox messages.
type mailIndex struct {
	version  uint64    // the job version that the index reflects
	unseen   uint64    // the events up to this version were not read
	since    time.Time // timestamp of the oldest event read
	messages map[uint64]mailEntry
	keys     map[string]uint64 // message numbers, by deduplication key
}

type mailEntry struct {
	version, reply uint64 // event versions of the message and its reply, or 0
	bytes          int64
	key            string
	keySum         uint32
	rejected       bool
}

// note adds an event. A reply may be noted before its message.
func (x *mailIndex) note(e *jobs.JobEvent, version uint64) {
	m := e.Attrs.Mail
	if e.Type != jobs.JobMessageReceived && e.Type != jobs.JobMessageReplied {
		return
	}
	entry := x.messages[m.Number]
	if e.Type == jobs.JobMessageReplied {
		entry.reply, entry.rejected = min(version, cmp.Or(entry.reply, version)), entry.rejected || m.Rejected != ""
	} else {
		entry.version, entry.bytes, entry.key, entry.keySum = version, m.Bytes, m.Key, m.KeySum
		if m.Key != "" {
			x.keys[m.Key] = m.Number
		}
	}
	x.messages[m.Number] = entry
}

// followMail applies committed events to the indexes that are loaded.
func (a *Actor) followMail(events []jobs.JobEvent) {
	for i := range events {
		if a.claims != nil {
			a.claims.Apply(&events[i])
		}
		a.unsaved = a.unsaved && events[i].Type != jobs.JobStateSaved
		if a.timeouts != nil {
			a.timeouts.Apply(&events[i])
		}
		if events[i].Type == jobs.JobStarted && a.job.Spec.Actor {
			a.delivered = new(uint64)
		} else if events[i].Type == jobs.JobReattached {
			a.delivered = nil
		}
		if events[i].Type == jobs.JobMessageReceived {
			a.followKeys(events[i].Attrs.Mail)
		}
	}
	x := a.mail
	if x == nil || x.version+uint64(len(events)) != a.job.Version {
		a.mail = nil
		return
	}
	for i := range events {
		x.version++
		x.note(&events[i], x.version)
		if m := events[i].Attrs.Mail; events[i].Type == jobs.JobMessageReceived {
			oldest := a.forgottenBy(m.Number)
			delete(x.keys, x.messages[oldest].key)
			delete(x.messages, oldest)
		}
	}
}

// loadMail loads the job, and as much of its mailIndex as is needed to handle the given request.
func (a *Actor) loadMail(c *es.Context, message any) error {
	a.forgetAbsence()
	if err := a.reload(c); err != nil {
		return err
	}
	if a.job.FilesDeletedAt != nil && a.job.Mailbox != nil {
		return entropy.Errorf(entropy.CodeConflict, "job %s has finished, and its messages were deleted with its files", a.id)
	}
	if err := a.job.CheckMailbox(); err != nil {
		return err
	}
	if v := a.job.Version; a.mail == nil || a.mail.version != v {
		a.mail = &mailIndex{version: v, unseen: v, since: a.cfg.Now(), messages: map[uint64]mailEntry{}, keys: map[string]uint64{}}
	}
	var err error
	first := a.nextMail(a.job.Mail().Done)
	switch m := message.(type) {
	case FindReply:
		first = min(first, m.Number)
	case jobs.ReplyToMail:
		first = min(first, m.Number)
	case jobs.PutMail:
		if m.Key != "" {
			err = a.indexKey(m.Key, m.KeySince)
		}
	case claims.Save:
		err = a.prepareClaims(c, m.AssignmentID)
	}
	return cmp.Or(err, a.extendMail(first, time.Time{}))
}

// extendMail reads older events into the index, until the index reaches back to the given message number or the given time.
func (a *Actor) extendMail(first uint64, since time.Time) error {
	x, newest := a.mail, a.job.Mail().Last
	oldest := a.nextMail(a.forgottenBy(newest))
	for first = max(first, oldest); first <= newest && x.unseen > 0 && x.messages[first].version == 0 && x.since.After(since); {
		rest := x.unseen - min(x.unseen, mailPiece)
		events, err := a.cfg.Events(context.Background(), a.id, rest+1, x.unseen)
		if err != nil {
			return err
		}
		for _, raw := range slices.Backward(events) {
			if x.since = raw.TS; raw.Type != jobs.JobMessageReceived && raw.Type != jobs.JobMessageReplied {
				continue
			}
			e, err := jobs.DecodeJobEvent(raw)
			if err != nil {
				return err
			}
			if e.Attrs.Mail.Number >= oldest {
				x.note(&e, raw.Version)
			}
		}
		x.unseen = rest
	}
	return nil
}

// onMail handles a message that concerns the mailbox.
func (a *Actor) onMail(c *es.Context, message any) {
	if err := a.loadMail(c, message); err != nil {
		c.Reply(nil, err)
		return
	}
	var cmd jobs.JobCommand
	switch m := message.(type) {
	case *FindMail:
		c.Reply(a.findMail(m))
		return
	case FindReply:
		if a.surviving(m.Number) != m.Number {
			c.Reply(nil, entropy.Errorf(entropy.CodeNotFound, "message %d was lost in a restore of the control plane; send it again", m.Number))
			return
		}
		found := &FoundMail{Job: a.job, KeySum: a.mail.messages[m.Number].keySum}
		if v := a.mail.messages[m.Number].reply; v != 0 {
			found.Versions = []uint64{v}
		}
		c.Reply(found, nil)
		return
	case jobs.PutMail:
		if number, known := a.mail.keys[m.Key]; known {
			c.Reply(Repeated{number, a.mail.messages[number].version}, nil)
			return
		}
		for _, t := range a.job.ActorRecord().Timers {
			if t.Key == m.Key && m.Key != "" {
				c.Reply(Repeated{Version: t.Version}, nil)
				return
			}
		}
		if m.Body == nil {
			c.Reply(nil, nil)
			return
		}
		m.Floor = a.mailFloor()
		cmd = m
	case jobs.ReplyToMail:
		cmd = a.enrichReply(m)
	case jobs.FinishMail:
		cmd = a.enrichDone(m)
	case claims.Save:
		cmd = a.enrichSave(m)
	}
	// The command depends on the index, so it must not be decided again after a conflict.
	a.execute(c, step{cmd: cmd, noRetry: true, then: func(c *es.Context, out *Outcome, err error) { c.Reply(out, err) }})
}

// enrichReply marks a reply as redundant if its message was already answered, rejected or lost in a restore. The
// sender of a lost message gets an error instead.
func (a *Actor) enrichReply(m jobs.ReplyToMail) jobs.ReplyToMail {
	entry, number := a.mail.messages[m.Number], a.surviving(m.Number)
	m.Number, m.Replied = number, number != m.Number || entry.rejected || entry.reply != 0 && m.Reject == ""
	return m
}

// enrichDone fills in the total size of the messages that m marks as done.
func (a *Actor) enrichDone(m jobs.FinishMail) jobs.FinishMail {
	box := a.job.Mail()
	m.Through = a.surviving(m.Through)
	for number := a.nextMail(box.Done); number <= min(m.Through, box.Last); number = a.nextMail(number) {
		m.Bytes += a.mail.messages[number].bytes
	}
	return m
}

func (a *Actor) findMail(m *FindMail) (*FoundMail, error) {
	box, found := a.job.Mail(), &FoundMail{Job: a.job}
	after := max(box.Done, a.job.ActorRecord().Through)
	if m.After != nil {
		after = a.surviving(*m.After)
	}
	for after < box.Done && a.mail.messages[a.nextMail(after)].rejected {
		after = a.nextMail(after)
	}
	switch {
	case after < box.Done:
		return nil, entropy.Errorf(entropy.CodeConflict,
			"job %s is done with its messages through %d, so those after %d can no longer be received", a.id, box.Done, after)
	case after > box.Last: // the cursor may be from another job's checkpoint; using it would skip messages
		return nil, entropy.Errorf(entropy.CodeConflict, "job %s cannot continue after message %d, because it has received only %d", a.id, after, box.Last)
	}
	size := int64(0)
	for number := a.nextMail(after); number <= box.Last && len(found.Versions) < m.Limit && size < mailPage; number = a.nextMail(number) {
		entry := a.mail.messages[number]
		if entry.version == 0 {
			return nil, entropy.Errorf(entropy.CodeInternal, "message %d of job %s is missing from the journal", number, a.id)
		}
		if !entry.rejected {
			found.Versions, size = append(found.Versions, entry.version), size+entry.bytes
		}
		if a.delivered != nil {
			*a.delivered = max(*a.delivered, number)
		}
	}
	return found, nil
}
