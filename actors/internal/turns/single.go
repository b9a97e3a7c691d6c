package turns

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/lender"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// This file serves the programs that know only one actor, such as the kinds that were stored with an earlier Python client.
// They get the actor's state once and keep it, and their commits name no loan.

// singleLoan is what such a program has.
type singleLoan struct {
	at    turnbox.Position
	state json.RawMessage
}

// CommitTurns implements [jobs.ActorService]. A runner whose loan the control plane has forgotten gets no messages, so it
// exits, and its turns run again.
func (s *Service) CommitTurns(ctx context.Context, runner entropy.JobID, c jobs.TurnCommit) (batch jobs.TurnBatch, _ error) {
	r, first := jobs.LoanRequest{Want: 1, Single: true}, len(c.Turns) == 0 && c.Error == "" && c.State == nil
	has, known := s.singles.loan(runner)
	if !first {
		if known && (len(c.Turns) == 0 || c.Turns[0].Number > has.at.Done) { // otherwise the call is repeated
			r.Commits = []jobs.LoanCommit{{Loan: has.at.String(), Commit: c}}
			has.state = stateAfter(has.state, &c)
		}
		if c.Error != "" || !known {
			r.Want = 0
		}
	}
	reply, err := s.exchange(ctx, runner, &r)
	if first {
		batch.Actor.Kind, batch.Tenant = reply.Kind, reply.Tenant
	}
	if err != nil || len(reply.Loans) == 0 || !first && !bytes.Equal(has.state, reply.Loans[0].State) {
		return batch, err
	}
	loan := &reply.Loans[0]
	if first {
		batch.Actor.Name, batch.State = loan.Name, loan.State
	}
	at, err := turnbox.ParsePosition(loan.ID)
	s.singles.note(runner, lender.Kind{Tenant: reply.Tenant, Name: reply.Kind}, singleLoan{at, loan.State}, s.cfg.Now())
	batch.Messages = loan.Messages
	return batch, err
}

// stateAfter returns the stored form of the state that a program has after a commit.
func stateAfter(before json.RawMessage, c *jobs.TurnCommit) json.RawMessage {
	if n := len(c.Turns); n > 0 && c.Turns[n-1].Finish != nil {
		return nil
	}
	if state, err := jobs.CompactMail(c.State); c.State != nil && err == nil {
		return state
	}
	return before
}

// singles tracks the runners that use CommitTurns, and their kinds. It is safe for concurrent use.
type singles struct {
	mu    sync.Mutex
	loans map[entropy.JobID]singleLoan
	kinds map[lender.Kind]singleUse
}

type singleUse struct {
	actor entropy.JobID
	since time.Time
}

func (s *singles) loan(runner entropy.JobID) (singleLoan, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l, ok := s.loans[runner]
	return l, ok
}

func (s *singles) note(runner entropy.JobID, k lender.Kind, l singleLoan, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.loans == nil {
		s.loans, s.kinds = map[entropy.JobID]singleLoan{}, map[lender.Kind]singleUse{}
	}
	if s.loans[runner] = l; s.kinds[k].actor == "" {
		s.kinds[k] = singleUse{l.at.Job, now}
	}
}

func (s *singles) forgetRunner(id entropy.JobID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.loans, id)
}

func (s *singles) forgetKind(k lender.Kind) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.kinds, k)
}

// SlowStarts returns a concern for each kind whose program starts once for each actor, because its client is old.
func (s *Service) SlowStarts() (all []service.Concern) {
	kinds, _ := s.cfg.Kinds.Kinds(context.Background(), "") // without a principal, it cannot fail
	for i := range kinds {
		k := &kinds[i]
		s.singles.mu.Lock()
		use, found := s.singles.kinds[lender.Kind{Tenant: k.Tenant, Name: k.Name}]
		if s.singles.mu.Unlock(); !found {
			continue
		}
		j, err := s.cfg.Jobs.Journal.Job(context.Background(), use.actor)
		if err != nil {
			continue
		}
		detail := "define the kind again with this release's Python client"
		if k.Spec.Handler != "" {
			detail = "rebuild its workers with this release"
		}
		all = append(all, service.Concern{Kind: service.ConcernStarting, Key: "starting:" + k.Tenant + "/" + k.Name, Dismissible: true,
			Job: j.Summary(), Count: 1, At: &use.since, Detail: detail,
			Title: fmt.Sprintf("kind %s is slow, because its program starts again for each actor", k.Name)})
	}
	return all
}
