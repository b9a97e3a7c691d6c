package turns_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/internal/testing/turnlab"
)

// route is the path of messages from one sender to one actor. A client has the name "", and returned sends have a route of their own.
type route struct {
	from, to string
	returned bool
}

// model says what each actor must receive: on each route, the messages in order and once each. Messages are unique numbers.
type model struct {
	*turnlab.Lab
	rand *rand.Rand

	last    int                     // the newest message
	due     map[route][]int         // sent, and not yet handled by a committed turn
	handled map[string]int          // each actor's state: the number of messages that it has accepted
	asks    []ask                   // every message of a client
	answers map[int]jobs.TurnResult // by message
}

type ask struct {
	message jobs.NamedMessage
	receipt jobs.NamedReceipt
}

func (m *model) someActor() string { return string(rune('a' + m.rand.IntN(4))) }

// underFaults repeats an idempotent call while the journal fails some changes, before or after it has written them.
func (m *model) underFaults(call func() error) {
	faults, left := rand.New(rand.NewPCG(m.rand.Uint64(), 0)), m.rand.IntN(4)
	m.SetFault(func(core.Change) (bool, error) {
		if left == 0 || faults.IntN(2) == 0 {
			return true, nil
		}
		if left--; faults.IntN(2) == 0 {
			return true, entropy.Errorf(entropy.CodeUnknown, "the answer was lost")
		}
		return false, entropy.Errorf(entropy.CodeUnavailable, "not written")
	})
	err := call()
	for tries := 0; retry.Transient(err) && tries < 10; tries++ {
		err = call()
	}
	m.Want(err, "")
	if m.rand.IntN(5) == 0 { // with the deliveries that the faults have left half done
		m.Restart()
	}
	m.SetFault(nil)
}

func (m *model) send() {
	m.last++
	a := ask{message: jobs.NamedMessage{To: named(m.someActor()), Body: number(m.last), Key: fmt.Sprint("key", m.last)}}
	m.underFaults(func() (err error) { a.receipt, err = m.SendNamed(m.T.Context(), a.message); return err })
	r := route{to: a.message.To.Name}
	m.due[r], m.asks = append(m.due[r], m.last), append(m.asks, a)
}

// repeat sends a client's message again, and checks that it gets the first receipt and the committed answer.
func (m *model) repeat(a ask) {
	a.message.Wait = entropy.Duration(time.Millisecond)
	got, err := m.SendNamed(m.T.Context(), a.message)
	m.Want(err, "")
	n, _ := strconv.Atoi(string(a.message.Body))
	if want := m.answers[n]; got.JobID != a.receipt.JobID || got.Number != a.receipt.Number || string(got.Reply) != string(want.Reply) || got.Rejected != want.Reject {
		m.T.Fatalf("the repeat of message %d gets %+v; its first receipt was %+v, and its turn %+v", n, got, a.receipt, want)
	}
}

// wake starts the next runner, if one is queued. It serves one actor, and commits some of its turns, or crashes without a commit.
func (m *model) wake(mayCrash bool) bool {
	attempt := m.Start()
	if attempt == nil {
		return false
	}
	reply, err := attempt.Exchange(jobs.LoanRequest{Want: 1})
	if m.Want(err, ""); len(reply.Loans) == 0 {
		attempt.End(0)
		return true
	}
	loan := reply.Loans[0]
	name := loan.Name
	if want := m.handled[name]; string(loan.State) != string(number(want)) && (want > 0 || loan.State != nil) {
		m.T.Fatalf("actor %s has the state %s, want %d", name, loan.State, want)
	}
	if mayCrash && m.rand.IntN(6) == 0 {
		attempt.End(1)
		return true
	}
	var c jobs.TurnCommit
	for _, message := range loan.Messages[:1+m.rand.IntN(len(loan.Messages))] {
		c.Turns = append(c.Turns, m.turn(name, message))
	}
	c.State = number(m.handled[name])
	call := jobs.LoanRequest{Commits: []jobs.LoanCommit{{Loan: loan.ID, Commit: c}}}
	for range 1 + m.rand.IntN(2) {
		m.underFaults(func() error { _, err := attempt.Exchange(call); return err })
	}
	attempt.End(0)
	return true
}

// turn checks that a message is the next on its route, and rejects it or passes new messages on.
func (m *model) turn(name string, message jobs.TurnMessage) jobs.TurnResult {
	r, body := route{from: message.From.Name, to: name}, message.Body
	if back := message.Returned; back != nil {
		r, body = route{from: back.To.Name, to: name, returned: true}, back.Body
	}
	n, _ := strconv.Atoi(string(body))
	if due := m.due[r]; len(due) == 0 || due[0] != n {
		m.T.Fatalf("message %s arrives on %+v, where %v are due", body, r, due)
	}
	m.due[r] = m.due[r][1:]
	result := jobs.TurnResult{Number: message.Number}
	if !r.returned && m.rand.IntN(5) == 0 {
		if result.Reject = "no"; r.from != "" {
			back := route{from: name, to: r.from, returned: true}
			m.due[back] = append(m.due[back], n)
		}
	} else {
		m.handled[name]++
		result.Reply = number(-n)
		for m.rand.IntN(5) < 2 {
			m.last++
			on := route{from: name, to: m.someActor()}
			m.due[on], result.Effects = append(m.due[on], m.last), append(result.Effects, jobs.TurnEffect{To: named(on.to), Body: number(m.last)})
		}
	}
	m.answers[n] = result
	return result
}

func number(n int) json.RawMessage { return []byte(strconv.Itoa(n)) }

// Through crashes of actors and of the control plane, failed writes, lost answers and repeated calls, each message takes effect
// once and in order, and a rejected send returns once.
func TestDeliveryAgainstAModel(t *testing.T) {
	for seed := range testenv.Count[uint64](5, 300) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			withKind(t, func(l *turnlab.Lab) {
				m := &model{Lab: l, rand: rand.New(rand.NewPCG(seed, 0)), due: map[route][]int{}, handled: map[string]int{}, answers: map[int]jobs.TurnResult{}}
				m.send()
				for range 60 {
					switch m.rand.IntN(5) {
					case 0, 1:
						m.send()
					case 2:
						m.repeat(m.asks[m.rand.IntN(len(m.asks))])
					default:
						m.wake(true)
					}
				}
				for busy := true; busy; {
					l.Pass(10 * time.Minute) // for backoffs and stalled deliveries
					for busy = false; m.wake(false); {
						busy = true
					}
				}
				for r, due := range m.due {
					if len(due) > 0 {
						l.T.Errorf("messages %v never arrived on %+v", due, r)
					}
				}
				for _, a := range m.asks {
					m.repeat(a)
				}
			})
		})
	}
}
