package job

import (
	"cmp"
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/claims"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// loadClaims builds a.claims from the job's events, unless it is cached. The table lists the children and delayed
// messages that a retry of the job would reuse. The job must be loaded.
func (a *Actor) loadClaims() error {
	if a.claims != nil {
		return nil
	}
	table := claims.New()
	for first := a.job.ActorRecord().Claims; first > 0 && first <= a.job.Version; first += mailPiece {
		events, err := a.cfg.Events(context.Background(), a.id, first, min(first+mailPiece-1, a.job.Version))
		if err != nil {
			return err
		}
		for _, raw := range events {
			e, err := jobs.DecodeJobEvent(raw)
			if err != nil {
				return err
			}
			table.Apply(&e)
		}
	}
	a.claims = table
	return nil
}

// prepareClaims loads the job and its claims for an attempt that holds the lease.
func (a *Actor) prepareClaims(c *es.Context, attempt entropy.AssignmentID) error {
	if err := a.reload(c); err != nil {
		return err
	}
	if err := a.job.CheckAttempt(attempt); err != nil {
		return err
	}
	return a.loadClaims()
}

func (a *Actor) onClaim(c *es.Context, m *claims.Claim) {
	if err := a.prepareClaims(c, m.Assignment); err != nil {
		c.Reply(nil, err)
		return
	}
	if m.Replays, m.Unsaved = a.delivered != nil, a.unsaved; a.timeouts != nil {
		m.Timeouts = *a.timeouts
	}
	names, cmd := a.claims.Claim(a.job, m, *cmp.Or(a.delivered, new(a.job.Mail().Last)))
	a.execute(c, step{cmd: cmd, noRetry: true, then: func(c *es.Context, _ *Outcome, err error) {
		if err != nil {
			a.claims = nil
		}
		c.Reply(names, err)
	}})
}

func (a *Actor) onReceived(c *es.Context, m claims.Received) {
	if a.prepareClaims(c, m.Assignment) != nil {
		return
	}
	a.unsaved = a.unsaved || len(m.Messages) > 0
	a.timeouts = cmp.Or(a.timeouts, new(claims.Timeouts))
	if a.timeouts.Add(m); a.claims.Outdates(m.Messages) {
		a.onClaim(c, &claims.Claim{Assignment: m.Assignment, Refused: []string{claims.AllTimeouts}})
	}
}

func (a *Actor) onReplay(c *es.Context, m *claims.Replay) (claims.Replayed, error) {
	if err := a.prepareClaims(c, m.Assignment); err != nil {
		return claims.Replayed{}, err
	}
	return a.claims.Replay(m), nil
}

// enrichSave fills in the fields of a save that depend on the mail index and the claims.
func (a *Actor) enrichSave(save claims.Save) jobs.SaveState {
	m, box := save.SaveState, a.job.Mail()
	m.Through = max(cmp.Or(a.surviving(m.Through), a.job.ActorRecord().Through), box.Done)
	for a.mail.messages[a.nextMail(m.Through)].rejected { // a rejected message is never delivered, so it must not wake the actor
		m.Through = a.nextMail(m.Through)
	}
	m.Done = jobs.FinishMail{AssignmentID: m.AssignmentID, Through: m.Through}
	if m.WakeAfter == nil && m.Through > 0 { // do not mark the last message as done: the job may still reply to it
		m.Done.Through--
	}
	m.Done = a.enrichDone(m.Done)
	caughtUp := m.WakeAfter != nil && m.Through == box.Last && !save.UnreadEnds // nothing is left to replay
	m.Spare = a.claims.Spare(m.AssignmentID, m.Through) && !caughtUp
	return m
}
