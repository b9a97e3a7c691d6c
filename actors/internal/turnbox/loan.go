package turnbox

import (
	"context"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/actorid"
)

// Position identifies what a loan was made from. It is the fence of the loan's commit, because an actor's state changes only
// when it handles a message.
type Position struct {
	Job     entropy.JobID
	Created int64 // see Receipt
	Done    uint64
}

// PositionOf returns a named actor's position.
func PositionOf(j *entropy.Job) Position {
	return Position{j.ID, j.CreatedAt.UnixMilli(), j.Mail().Done}
}

// String returns the ID of a loan at the position. That is also the ID of the message that was handled last.
func (p Position) String() string {
	return string(p.Job) + "." + strconv.FormatInt(p.Created, 36) + "." + strconv.FormatUint(p.Done, 10)
}

// ParsePosition is the inverse of [Position.String].
func ParsePosition(loan string) (Position, error) {
	id, rest, _ := strings.Cut(loan, ".")
	created, done, _ := strings.Cut(rest, ".")
	at, badTime := strconv.ParseInt(created, 36, 64)
	number, badNumber := strconv.ParseUint(done, 10, 64)
	if badTime != nil || badNumber != nil || !actorid.Reserved(entropy.JobID(id)) {
		return Position{}, entropy.Errorf(entropy.CodeInvalid, "%.100q is not the ID of a loan", loan)
	}
	return Position{entropy.JobID(id), at, number}, nil
}

// LastOfLoan returns the number of the last message that a loan of the actor can have.
func LastOfLoan(j *entropy.Job) uint64 {
	gaps := j.ActorRecord().Gaps
	return min(j.Mail().Last, gaps.Number(gaps.Count(j.Mail().Done)+batchMessages))
}

// LoanSize estimates the bytes of a loan of the actor.
func LoanSize(j *entropy.Job) int64 {
	return min(j.Mail().Bytes, batchBytes) + j.ActorRecord().TurnRecord().StateBytes
}

// Lend asks for the actor's state and its first waiting messages. The answer is a [jobs.Loan], which has no messages if the
// actor must not run.
type Lend struct{ One bool }

// Lend answers [Lend]. A timer's message can only be the first, because an earlier turn may replace that timer.
func (b *Box) Lend(q Lend) (loan jobs.Loan, err error) {
	j, limit := b.job, batchMessages
	if j.State != entropy.Scheduled || j.Held {
		return loan, nil
	}
	if q.One || j.ActorRecord().LastError != "" {
		limit = 1
	}
	loan, b.lent = jobs.Loan{ID: PositionOf(j).String(), JobID: j.ID, Name: j.Spec.Named.Name}, true
	if loan.State, err = b.savedState(); err != nil {
		return loan, err
	}
	for i, size, n := 0, int64(0), min(limit, Waiting(j)); i < n && size < batchBytes; i++ {
		m, err := b.at(i)
		if err != nil || i > 0 && (m.lost || m.origin().Timer != "") {
			return loan, err
		}
		input, err := b.input(m)
		if err != nil {
			return loan, err
		}
		loan.Messages, size = append(loan.Messages, input), size+m.Bytes
	}
	return loan, nil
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

// input converts a message to the input of its turn.
func (b *Box) input(m message) (t jobs.TurnMessage, err error) {
	o := m.origin()
	t = jobs.TurnMessage{Number: m.Number, From: jobs.ActorName{Kind: o.Kind, Name: o.Name}, Timer: o.Timer,
		ID: Position{b.job.ID, b.job.CreatedAt.UnixMilli(), m.Number}.String()}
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
		t.Body = m.Body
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
