package jobs

import (
	"encoding/json"
	"hash/crc32"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/actorlog"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// ResumeActor gives a new actor the saved state and the message numbers of the actor that it retries. It must directly
// follow [Submit].
type ResumeActor struct {
	State   json.RawMessage // nil if none was saved
	Through uint64          // the last message that needs no more handling

	Named turnlog.Inheritance // only for a named actor, which ignores Through and numbers its messages from 1
}

func (c ResumeActor) decide(j *Job, now time.Time) (Decision, error) {
	if err := j.CheckMailbox(); err != nil {
		return Decision{}, err
	}
	if j.Spec.Named != nil {
		return c.resumeNamed(now), nil
	}
	d := one(JobMessagesDone, now, JobAttrs{Mail: &MailAttrs{Number: c.Through}})
	if size := int64(len(c.State)); size > 0 {
		d.Events = append(d.Events, JobEvent{JobStateSaved, now, JobAttrs{Actor: &actorlog.ActorAttrs{Checksum: crc32.ChecksumIEEE(c.State), Size: size},
			Mail: &MailAttrs{Number: c.Through, Bytes: size, Body: c.State}}})
	}
	return d, nil
}

// timersPerCommit bounds the size of the events that give a named actor its timers.
const timersPerCommit = 16

// resumeNamed fills a named actor's job.
func (c ResumeActor) resumeNamed(now time.Time) (d Decision) {
	add := func(typ string, a JobAttrs) { d.Events = append(d.Events, JobEvent{typ, now, a}) }
	commit := func(state json.RawMessage, timers []turnlog.Timer) {
		add(JobTurnsCommitted, JobAttrs{Mail: &MailAttrs{Bytes: int64(len(state)), Body: state, Turn: &turnlog.Attrs{Commit: &turnlog.Commit{Timers: timers}}}})
	}
	if len(c.State) > 0 {
		commit(c.State, nil)
	}
	for timers := range slices.Chunk(c.Named.Timers, timersPerCommit) {
		commit(nil, timers)
	}
	for i, m := range c.Named.Messages {
		add(JobMessageReceived, JobAttrs{Mail: &MailAttrs{Number: uint64(i) + 1, Bytes: int64(len(m.Body)), Body: m.Body, From: core.JobID(m.From),
			Turn: &turnlog.Attrs{Origin: &m.Origin}}})
	}
	return d
}

// ActorResumable reports whether j is a failed or canceled actor with a state or messages from which a retry can resume.
func (j *Job) ActorResumable() bool {
	return (j.State == Failed || j.State == Canceled) && j.Spec.Named == nil && j.FilesDeletedAt == nil &&
		(j.ActorRecord().Saved > 0 || j.Mail().Bytes > 0)
}
