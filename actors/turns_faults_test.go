package actors_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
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

// relayRunner is a running runner of such actors.
type relayRunner struct {
	entropy.Held
	call jobs.LoanRequest // repeated until it is answered
}

// relayRun drives relays, their callers and the faults from one seed.
type relayRun struct {
	*lab
	rand    *rand.Rand
	worker  *node
	runners []*relayRunner
	open    [][3]string               // the actor, peer and key of each call without a reply
	want    map[string]map[string]int // calls, by actor and peer
	replies map[string]bool
	calm    bool // turns no longer fail
}

// Each message takes effect exactly once and in order, although appends fail or have unknown outcomes, answers are lost,
// runners die or stall, actors are lent twice, turns fail, and the control plane restarts.
func TestTurnsUnderFaults(t *testing.T) {
	for seed := range uint64(testenv.Count(4, 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inTurnLab(t, 4, func(l *turnLab) {
				w := l.w
				r := &relayRun{lab: l.lab, worker: w, rand: rand.New(rand.NewPCG(seed, 1)), replies: map[string]bool{},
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
				r.calm = true
				for i := range 150 {
					if r.step(); i%30 == 0 {
						l.pass(10 * time.Minute) // for backoffs and stalled deliveries
					}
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
	if len(r.runners) > 0 && r.rand.IntN(5) == 0 {
		r.worker.complete(r.runners[0].Held, jobs.OutcomeFailed)
		r.runners = r.runners[1:]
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
		r.runners = append(r.runners, &relayRunner{Held: h, call: jobs.LoanRequest{Want: 1}})
	}
	r.runners = slices.DeleteFunc(r.runners, r.advance)
	r.open = slices.DeleteFunc(r.open, func(call [3]string) bool {
		receipt, err := r.askNamed(call[0], call[1], call[2], time.Millisecond)
		if err != nil || receipt.Reply == nil {
			return false
		}
		r.replies[call[0]+" "+string(receipt.Reply)] = true
		return true
	})
}

// advance makes a runner's call and runs the turns of its loans. It reports whether the runner has ended.
func (r *relayRun) advance(x *relayRunner) bool {
	if r.rand.IntN(4) == 0 { // it stalls, so another gets its loans
		r.pass(1100 * time.Millisecond)
		return false
	}
	var waiting sync.WaitGroup // a caller who may be told of a failed turn
	if len(r.open) > 0 {
		call := r.open[r.rand.IntN(len(r.open))]
		waiting.Go(func() { _, _ = r.askNamed(call[0], call[1], call[2], 30*time.Millisecond) })
		synctest.Wait()
	}
	reply, err := r.exchange(x.Held, x.call)
	switch waiting.Wait(); {
	case err != nil || r.rand.IntN(6) == 0:
		return false
	case reply.End:
		r.worker.complete(x.Held, jobs.OutcomeSucceeded)
		return true
	}
	x.call = jobs.LoanRequest{Number: x.call.Number + 1, Want: 1 + r.rand.IntN(4), Queues: true}
	for i := range reply.Loans {
		x.call.Commits = append(x.call.Commits, jobs.LoanCommit{Loan: reply.Loans[i].ID, Commit: r.relay(&reply.Loans[i])})
	}
	return false
}

// relay runs the turns for some of a loan's messages.
func (r *relayRun) relay(loan *jobs.Loan) (c jobs.TurnCommit) {
	state := relayState{Sent: map[string]int{}, Got: map[string]int{}}
	if loan.State != nil {
		r.wantCode(json.Unmarshal(loan.State, &state), "")
	}
	n := r.rand.IntN(len(loan.Messages) + 1)
	if r.calm {
		n = len(loan.Messages)
	} else if n < len(loan.Messages) && r.rand.IntN(3) == 0 {
		c.Error = "injected"
	}
	for _, m := range loan.Messages[:n] {
		turn, body := jobs.TurnResult{Number: m.Number}, string(m.Body)
		if peer := m.From.Name; peer == "" {
			state.Calls++
			state.Sent[body]++
			turn.Reply, turn.Effects = fmt.Append(nil, state.Calls), []jobs.TurnEffect{sendTo(body, fmt.Sprint(state.Sent[body]))}
		} else if state.Got[peer]++; body != fmt.Sprint(state.Got[peer]) {
			r.t.Fatalf("got message %s of actor %s, want %d", body, peer, state.Got[peer])
		}
		c.Turns = append(c.Turns, turn)
	}
	if n > 0 {
		var err error
		c.State, err = json.Marshal(state)
		r.wantCode(err, "")
	}
	return c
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
