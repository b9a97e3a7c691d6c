package entropytest

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
)

var _ entropy.ActorService = (*Memory)(nil)

// storedMail is a message with what the mailbox knows about it.
type storedMail struct {
	entropy.Mail
	key   string
	reply []byte
}

// lineage returns the lineage of the jobs that a call submits. The caller holds the lock.
func (m *Memory) lineage(ctx context.Context) *entropy.Lineage {
	by := entropy.SpawnerFrom(ctx)
	parent := m.jobs[by.JobID]
	switch {
	case parent == nil || !parent.Holds(by.AssignmentID):
		return nil
	case !parent.Spec.Actor:
		return &entropy.Lineage{Parent: parent.ID}
	}
	return &entropy.Lineage{Parent: parent.ID, Ancestors: append(slices.Clone(parent.Ancestors()), parent.ID)}
}

// cancelOrphans cancels the jobs below an actor that was canceled or has failed. The caller holds the lock.
func (m *Memory) cancelOrphans(changed *entropy.Job) {
	if !changed.EndsDescendants() && len(changed.Ancestors()) == 0 {
		return
	}
	ended := func(id entropy.JobID) bool { return m.jobs[id].EndsDescendants() }
	candidates := []entropy.JobID{changed.ID}
	if changed.EndsDescendants() {
		candidates = m.order
	}
	for _, id := range candidates {
		if j := m.jobs[id]; !j.State.Terminal() && !j.CancelRequested && slices.ContainsFunc(j.Ancestors(), ended) {
			_, _ = m.decide(j, entropy.Cancel{Message: "an ancestor was canceled or failed"}) // an unfinished job accepts it
		}
	}
}

// mailbox returns an actor. The caller holds the lock.
func (m *Memory) mailbox(id entropy.JobID) (*entropy.Job, error) {
	j := cmp.Or(m.jobs[id], &entropy.Job{ID: id})
	return j, j.CheckMailbox()
}

// Send implements [entropy.ActorService].
func (m *Memory) Send(ctx context.Context, to entropy.JobID, out entropy.Outgoing) (entropy.Sent, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	body, invalid := entropy.CompactMail(out.Body)
	j, err := m.mailbox(to)
	if err := cmp.Or(invalid, err); err != nil {
		return entropy.Sent{}, err
	}
	mail := entropy.Mail{Number: j.Mail().Last + 1, Body: body, From: entropy.SpawnerFrom(ctx).JobID, Sender: entropy.PrincipalFrom(ctx).String(), SentAt: time.Now().UTC()}
	for _, old := range m.mail[to] {
		switch {
		case out.Key == "" || old.key != out.Key || old.Sender != mail.Sender:
		case bytes.Equal(old.Body, body):
			return entropy.Sent{Number: old.Number}, nil
		default:
			return entropy.Sent{}, entropy.Errorf(entropy.CodeConflict, "the key %.80q was already used for another body", out.Key)
		}
	}
	if _, err := m.decide(j, entropy.PutMail{Body: body, From: mail.From, Principal: mail.Sender}); err != nil {
		return entropy.Sent{}, err
	}
	m.mail[to] = append(m.mail[to], &storedMail{Mail: mail, key: out.Key})
	return entropy.Sent{Number: mail.Number, Created: true}, nil
}

// Receive implements [entropy.ActorService].
func (m *Memory) Receive(ctx context.Context, q entropy.MailQuery) (page entropy.MailPage, err error) {
	waited := m.until(ctx, q.Wait, func() bool {
		var j *entropy.Job
		if j, err = m.mailbox(q.JobID); err != nil {
			return true
		}
		box := j.Mail()
		after := *cmp.Or(q.After, &box.Done)
		if after < box.Done || after > box.Last {
			err = entropy.Errorf(entropy.CodeConflict, "job %s cannot continue after message %d", j.ID, after)
			return true
		}
		page = entropy.MailPage{Children: m.unfinishedChildren(j.ID)}
		for _, mail := range m.mail[j.ID][after:min(box.Last, after+uint64(cmp.Or(max(q.Limit, 0), 100)))] {
			page.Messages = append(page.Messages, mail.Mail)
		}
		return len(page.Messages) > 0 || j.State.Terminal() || q.WhileChildren && page.Children == 0
	})
	return page, cmp.Or(err, waited)
}

func (m *Memory) unfinishedChildren(id entropy.JobID) (n int) {
	for _, j := range m.jobs {
		if j.Parent() == id && !j.State.Terminal() {
			n++
		}
	}
	return n
}

// Reply implements [entropy.ActorService].
func (m *Memory) Reply(ctx context.Context, id entropy.JobID, number uint64, r entropy.MailReply) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	body, invalid := entropy.CompactMail(r.Body)
	j, err := m.mailbox(id)
	if err := cmp.Or(invalid, err); err != nil {
		return err
	}
	if number == 0 || number > j.Mail().Last {
		return entropy.Errorf(entropy.CodeNotFound, "job %s has no message %d", id, number)
	}
	mail := m.mail[id][number-1]
	d, err := m.decide(j, entropy.ReplyToMail{AssignmentID: entropy.SpawnerFrom(ctx).AssignmentID, Number: number, Body: body, Replied: mail.reply != nil})
	if err == nil && !d.Repeat {
		mail.reply = body
	}
	return err
}

// AwaitReply implements [entropy.ActorService].
func (m *Memory) AwaitReply(ctx context.Context, id entropy.JobID, number uint64, wait time.Duration) (reply entropy.MailReply, err error) {
	waited := m.until(ctx, wait, func() bool {
		var j *entropy.Job
		switch j, err = m.mailbox(id); {
		case err != nil:
		case number == 0 || number > j.Mail().Last:
			err = entropy.Errorf(entropy.CodeNotFound, "job %s has no message %d", id, number)
		case m.mail[id][number-1].reply != nil:
			reply.Body = m.mail[id][number-1].reply
		case j.State.Terminal() || number <= j.Mail().Done:
			err = entropy.Errorf(entropy.CodeConflict, "job %s will not reply to message %d", id, number)
		}
		return err != nil || reply.Body != nil
	})
	return reply, cmp.Or(err, waited)
}

// DoneWithMail implements [entropy.ActorService].
func (m *Memory) DoneWithMail(ctx context.Context, id entropy.JobID, d entropy.MailDone) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	j, err := m.mailbox(id)
	if err != nil {
		return err
	}
	cmd := entropy.FinishMail{AssignmentID: entropy.SpawnerFrom(ctx).AssignmentID, Through: d.Through}
	for _, mail := range m.mail[id][j.Mail().Done:] {
		if mail.Number <= d.Through {
			cmd.Bytes += int64(len(mail.Body))
		}
	}
	_, err = m.decide(j, cmd)
	return err
}

// Signal implements [entropy.ActorService]. It always fails: a Memory runs no commands.
func (m *Memory) Signal(_ context.Context, id entropy.JobID, _ entropy.SignalRequest) error {
	return entropy.Errorf(entropy.CodeInvalid, "job %s has no process to signal", id)
}

// actorLab is a Memory as one attempt of an actor sees it. Unlike a token, it reaches every job.
type actorLab struct {
	*Memory
	who entropy.Principal
}

// Submit implements [entropy.Service].
func (l actorLab) Submit(ctx context.Context, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	return l.Memory.Submit(entropy.WithPrincipal(ctx, l.who), subs)
}

// Send implements [entropy.ActorService].
func (l actorLab) Send(ctx context.Context, to entropy.JobID, m entropy.Outgoing) (entropy.Sent, error) {
	return l.Memory.Send(entropy.WithPrincipal(ctx, l.who), to, m)
}

// Reply implements [entropy.ActorService].
func (l actorLab) Reply(ctx context.Context, id entropy.JobID, number uint64, r entropy.MailReply) error {
	return l.Memory.Reply(entropy.WithPrincipal(ctx, l.who), id, number, r)
}

// DoneWithMail implements [entropy.ActorService].
func (l actorLab) DoneWithMail(ctx context.Context, id entropy.JobID, d entropy.MailDone) error {
	return l.Memory.DoneWithMail(entropy.WithPrincipal(ctx, l.who), id, d)
}
