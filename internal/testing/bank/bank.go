package bank

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

var seed = flag.Uint64("seed", 1, "chooses the transfers and when the faults happen")

// Message is a transfer if To is set, else a credit if From is set, and else a request for the state.
type Message struct {
	ID       int // of a transfer; of a credit, its number among those from the same account
	From, To string
	Cents    int
	Key      string `json:",omitempty"` // of the ask, if the teller may have to repeat it
}

// receipt is the reply to a transfer: its ID, a random code, and the balance after it.
type receipt [3]int

type account struct {
	Cents      int
	Receipts   []receipt
	Out, In    map[string]int // the number of credits, by the other account
	OutOfOrder int
}

// transfer is a request and its reply, which is nil if it was rejected.
type transfer struct {
	Message
	reply *receipt
}

// AccountName returns the name of the account with a number.
func AccountName(i int) string { return fmt.Sprintf("Zoë/%d@example.org", i) }

// Trial is a run of the bank on a cluster whose kind "account" is defined.
type Trial struct {
	Accounts, Transfers, Tellers int

	NewTeller func() Teller
	Prepare   func() // if not nil, it is called before each fault's share of the transfers
	Faults    []func()
}

// Run makes random transfers from concurrent tellers, injects each fault among its share of them, and audits the result.
func (tr Trial) Run(t *testing.T) {
	t.Logf("seed %d", *seed)
	random, transfers := rand.New(rand.NewPCG(*seed, 0)), make([]transfer, tr.Transfers) //nolint:gosec // a seed must repeat the run
	for i := range transfers {
		transfers[i].Message = Message{i, AccountName(random.IntN(tr.Accounts)), AccountName(random.IntN(tr.Accounts)), 1 + random.IntN(100), entropy.NewID()}
	}
	queue, done := make(chan *transfer, tr.Transfers), make(chan error, tr.Transfers)
	var group sync.WaitGroup
	t.Cleanup(func() { close(queue); group.Wait() })
	for range tr.Tellers {
		ask := tr.NewTeller()
		group.Go(func() {
			for next := range queue {
				done <- next.pay(ask)
			}
		})
	}
	for i, fault := range tr.Faults {
		if tr.Prepare != nil {
			tr.Prepare()
		}
		start, share := time.Now(), transfers[i*tr.Transfers/len(tr.Faults):(i+1)*tr.Transfers/len(tr.Faults)]
		for j := range share {
			queue <- &share[j]
		}
		at := random.IntN(len(share) / 2)
		for j := range share {
			if check(t, await.Value(t, "the reply to a transfer", done)); j == at {
				fault()
			}
		}
		t.Logf("round %d took %v", i+1, time.Since(start).Round(time.Millisecond))
	}
	tr.audit(t, slices.DeleteFunc(transfers, func(t transfer) bool { return t.reply == nil }))
}

// pay makes a transfer. A lack of funds is no error.
func (t *transfer) pay(ask Teller) error {
	rejected, err := ask(t.From, t.Message, &t.reply)
	if rejected != "" {
		t.reply = nil // a restore may have undone an earlier reply
	}
	if rejected == "" || strings.Contains(rejected, "insufficient funds") {
		return err
	}
	return fmt.Errorf("transfer %d: %s", t.ID, rejected)
}

// audit compares each account with the replies to the accepted transfers.
func (tr Trial) audit(t *testing.T, accepted []transfer) {
	cents, credits, replies := map[string]int{}, map[string]int{}, map[string][]receipt{}
	for _, a := range accepted {
		cents[a.From] -= a.Cents
		cents[a.To] += a.Cents
		credits[a.To]++
		replies[a.From] = append(replies[a.From], *a.reply)
	}
	total, ask := 0, tr.NewTeller()
	for i := range tr.Accounts {
		name := AccountName(i)
		a := settled(t, ask, name, credits[name])
		slices.SortFunc(a.Receipts, func(x, y receipt) int { return x[0] - y[0] })
		if total += a.Cents; a.Cents != cents[name] || a.OutOfOrder > 0 {
			t.Errorf("%s has %d cents, want %d; %d credits came out of order", name, a.Cents, cents[name], a.OutOfOrder)
		}
		if !slices.Equal(a.Receipts, replies[name]) {
			t.Errorf("%s has the receipts %v, but replied %v", name, a.Receipts, replies[name])
		}
	}
	if t.Logf("%d transfers were accepted, and the total is %d", len(accepted), total); total != 0 || len(accepted) == 0 {
		t.Fail()
	}
}

// settled returns an account's state once it has received a number of credits.
func settled(t *testing.T, ask Teller, name string, credits int) (a account) {
	await.Until(t, "the credits of "+name, func() bool {
		rejected, err := ask(name, Message{}, &a)
		if check(t, err); rejected != "" {
			t.Fatal(rejected)
		}
		received := 0
		for _, n := range a.In {
			received += n
		}
		return received >= credits
	})
	return a
}

func check(t *testing.T, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}
