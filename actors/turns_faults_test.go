package actors_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// relayState is the state of an actor that forwards each caller's message, with a sequence number, to the actor that it names.
type relayState struct {
	Calls     int
	Sent, Got map[string]int // by peer
}

// relayAttempt is a running attempt of such an actor.
type relayAttempt struct {
	entropy.Held
	state  relayState
	commit jobs.TurnCommit // repeated until it is answered
}

// relayRun drives relays, their callers and the faults from one seed.
type relayRun struct {
	*lab
	rand     *rand.Rand
	worker   *node
	attempts []*relayAttempt
	open     [][3]string               // the actor, peer and key of each call without a reply
	want     map[string]map[string]int // calls, by actor and peer
	replies  map[string]bool
}

// Each message takes effect exactly once and in order, although appends fail or have unknown outcomes, answers are lost,
// attempts die and the control plane restarts.
func TestTurnsUnderFaults(t *testing.T) {
	for seed := range uint64(testenv.Count(4, 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inTurnLab(t, 4, func(l *lab, w *node) {
				r := &relayRun{lab: l, worker: w, rand: rand.New(rand.NewPCG(seed, 1)), replies: map[string]bool{},
					want: map[string]map[string]int{"0": {}, "1": {}, "2": {}, "3": {}}}
				for step := range 40 {
					for i := range r.rand.IntN(5) {
						actor, peer := fmt.Sprint(r.rand.IntN(4)), fmt.Sprint(r.rand.IntN(4))
						r.open = append(r.open, [3]string{actor, peer, fmt.Sprint(step, "-", i)})
						r.want[actor][peer]++
					}
					r.injectFault()
					r.step()
				}
				w.restartControl()
				l.pass(10 * time.Minute)
				for range 120 {
					r.step()
				}
				r.check()
			})
		})
	}
}

func (r *relayRun) injectFault() {
	left, code := r.rand.IntN(12), []entropy.Code{entropy.CodeUnknown, entropy.CodeDiskFull}[r.rand.IntN(2)]
	fault := func(c core.Change) error { // it spares the worker's calls
		if len(c.Events) > 0 && slices.Contains([]string{jobs.JobMessageReceived, jobs.JobTurnsCommitted, jobs.JobEffectsDelivered}, c.Events[0].Type) {
			if left--; left < 0 {
				return entropy.Errorf(code, "injected")
			}
		}
		return nil
	}
	if r.rand.IntN(4) == 0 {
		r.worker.restartControl()
	}
	if len(r.attempts) > 0 && r.rand.IntN(5) == 0 {
		r.worker.complete(r.attempts[0].Held, jobs.OutcomeFailed)
		r.attempts = r.attempts[1:]
	}
	r.journal.mu.Lock()
	defer r.journal.mu.Unlock()
	if r.journal.fail, r.journal.lie = fault, nil; code == entropy.CodeUnknown && r.rand.IntN(3) > 0 {
		r.journal.fail, r.journal.lie = nil, fault
	}
}

func (r *relayRun) step() {
	for _, a := range r.worker.claim(4) {
		h := entropy.Held{JobID: a.JobID, AssignmentID: a.AssignmentID}
		r.wantCode(r.worker.ack(h), "")
		r.attempts = append(r.attempts, &relayAttempt{Held: h, state: relayState{Sent: map[string]int{}, Got: map[string]int{}}})
	}
	r.attempts = slices.DeleteFunc(r.attempts, r.advance)
	r.open = slices.DeleteFunc(r.open, func(call [3]string) bool {
		receipt, err := r.askNamed(call[0], call[1], call[2], time.Millisecond)
		if err != nil || receipt.Reply == nil {
			return false
		}
		r.replies[call[0]+" "+string(receipt.Reply)] = true
		return true
	})
}

// advance sends an attempt's commit and runs the next turns. It reports whether the attempt has ended.
func (r *relayRun) advance(a *relayAttempt) bool {
	batch, err := r.tryTurns(a.Held, a.commit)
	switch {
	case err != nil || r.rand.IntN(6) == 0:
		return false
	case len(batch.Messages) == 0:
		r.worker.complete(a.Held, jobs.OutcomeSucceeded)
		return true
	case batch.State != nil:
		r.wantCode(json.Unmarshal(batch.State, &a.state), "")
	}
	a.commit = jobs.TurnCommit{}
	for _, m := range batch.Messages[:1+r.rand.IntN(len(batch.Messages))] {
		turn, body := jobs.TurnResult{Number: m.Number}, string(m.Body)
		if peer := m.From.Name; peer == "" {
			a.state.Calls++
			a.state.Sent[body]++
			turn.Reply, turn.Effects = fmt.Append(nil, a.state.Calls), []jobs.TurnEffect{sendTo(body, fmt.Sprint(a.state.Sent[body]))}
		} else if a.state.Got[peer]++; body != fmt.Sprint(a.state.Got[peer]) {
			r.t.Fatalf("got message %s of actor %s, want %d", body, peer, a.state.Got[peer])
		}
		a.commit.Turns = append(a.commit.Turns, turn)
	}
	a.commit.State, err = json.Marshal(a.state)
	r.wantCode(err, "")
	return false
}

func (r *relayRun) check() {
	for actor := range r.want {
		j, err := r.sys.NamedActor(context.Background(), "", ofKindK(actor))
		r.wantCode(err, "")
		saved, err := r.sys.LoadState(context.Background(), j.ID)
		r.wantCode(err, "")
		var state relayState
		r.wantCode(json.Unmarshal(saved.Value, &state), "")
		for peer := range r.want {
			if state.Sent[peer] != r.want[actor][peer] || state.Got[peer] != r.want[peer][actor] {
				r.t.Errorf("actor %s has the state %+v after the calls %v", actor, state, r.want)
			}
		}
		for n := 1; n <= state.Calls; n++ {
			if !r.replies[fmt.Sprint(actor, " ", n)] {
				r.t.Errorf("no caller of actor %s got the reply %d", actor, n)
			}
		}
		if live := j.Mail().Bytes + j.Actor.TurnBytes(); live != int64(len(saved.Value)) {
			r.t.Errorf("actor %s counts %d bytes for a state of %d", actor, live, len(saved.Value))
		}
	}
}
