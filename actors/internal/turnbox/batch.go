package turnbox

import (
	"context"
	"encoding/json"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Next asks for an attempt's next messages, without waiting. The answer is a [jobs.TurnBatch].
type Next struct {
	Assignment entropy.AssignmentID
	First      bool // the attempt needs the actor's name and state
}

// CheckAttempt returns an error unless an attempt may run the turns of j.
func CheckAttempt(j *entropy.Job, id entropy.AssignmentID) error {
	switch err := j.CheckAttempt(id); {
	case err != nil:
		return err
	case j.State != entropy.Running:
		return entropy.Errorf(entropy.CodeConflict, "job %s is %s, not running", j.ID, j.State)
	case j.ActorRecord().Stale:
		return entropy.Errorf(entropy.CodeSuperseded, "job %s is being restarted, because a restore or a skip may have removed this attempt's messages", j.ID)
	}
	return nil
}

// Batch returns the first waiting messages. A timer's message can only be the first, because an earlier turn may replace
// that timer.
func (b *Box) Batch(q Next) (batch jobs.TurnBatch, err error) {
	if err := CheckAttempt(b.job, q.Assignment); err != nil {
		return batch, err
	}
	a, limit := b.job.ActorRecord(), batchMessages
	if q.First {
		batch.Actor, batch.Tenant = *b.job.Spec.Named, b.job.TenantName()
		if batch.State, err = b.savedState(); err != nil {
			return batch, err
		}
	}
	if a.LastError != "" || a.Through < a.TurnRecord().Singly {
		limit = 1
	}
	for i, size, n := 0, int64(0), min(limit, Waiting(b.job)); i < n && size < batchBytes; i++ {
		m, err := b.at(i)
		if err != nil || i > 0 && (m.lost || m.origin().Timer != "") {
			return batch, err
		}
		input, err := b.input(m)
		if err != nil {
			return batch, err
		}
		batch.Messages, size = append(batch.Messages, input), size+m.Bytes
	}
	return batch, nil
}

func (b *Box) savedState() (json.RawMessage, error) {
	version := b.job.ActorRecord().Saved
	if b.state != nil || version == 0 {
		return b.state, nil
	}
	e, err := b.read.Commit(context.Background(), b.job.ID, version)
	if err != nil {
		return nil, err
	}
	b.state = e.Attrs.Mail.Body
	return b.state, nil
}

// input converts a message to the input of its turn. The ID includes the job's creation time, because a job's ID can be
// used again after a prune or a restore.
func (b *Box) input(m message) (t jobs.TurnMessage, err error) {
	o := m.origin()
	t = jobs.TurnMessage{Number: m.Number, From: jobs.ActorName{Kind: o.Kind, Name: o.Name}, Timer: o.Timer,
		ID: string(b.job.ID) + "." + strconv.FormatInt(b.job.CreatedAt.UnixMilli(), 36) + "." + strconv.FormatUint(m.Number, 10)}
	switch {
	case m.lost:
		err = entropy.Errorf(entropy.CodeInternal, "message %d of job %s is missing from the journal; skip it to continue", m.Number, b.job.ID)
	case o.Timer != "":
		t.Body, err = b.read.TimerBody(context.Background(), b.job, o.Timer)
	case o.Child != "":
		err = json.Unmarshal(m.Body, &t.Ended)
	case o.Returned:
		err = json.Unmarshal(m.Body, &t.Returned)
	default:
		t.Body, t.Asked = m.Body, m.Turn != nil && m.Turn.Asked
	}
	return t, err
}

// TimerBody returns the body of a named timer, fired or not, or nil if j has no such timer.
func (read Events) TimerBody(ctx context.Context, j *entropy.Job, name string) (json.RawMessage, error) {
	version, found := timerVersions(j)[name]
	if !found {
		return nil, nil
	}
	e, err := read.Commit(ctx, j.ID, version)
	if err != nil {
		return nil, err
	}
	return timerBody(e.Attrs.Mail, name), nil
}

// timerBody returns the body of a timer that a commit sets, or nil.
func timerBody(commit *jobs.MailAttrs, name string) json.RawMessage {
	for _, t := range commit.Turn.Commit.Timers {
		if t.Name == name {
			return t.Body
		}
	}
	return nil
}

// timerVersions returns, by name, the versions of the commits that set j's timers.
func timerVersions(j *entropy.Job) map[string]uint64 {
	a, versions := j.ActorRecord(), map[string]uint64{}
	for _, t := range a.Timers {
		versions[t.Name] = t.Version
	}
	for _, t := range a.TurnRecord().Fired {
		versions[t.Name] = t.Version
	}
	return versions
}
