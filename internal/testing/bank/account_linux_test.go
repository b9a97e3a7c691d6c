package bank

import (
	"context"
	"errors"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/job"
)

// TestMain runs the accounts' worker instead of the tests if BANK_WORKER names one.
func TestMain(m *testing.M) {
	if name := os.Getenv("BANK_WORKER"); name != "" {
		conf := fabric.WorkerConfig{DataDir: name, Name: entropy.WorkerID(name), TokenFile: "a/worker.token", Slots: 1, ActorSlots: -1}
		log.Fatal(fabric.Serve(context.Background(), conf, accounts.Handle(handle)))
	}
	os.Exit(leftovers.Run(m))
}

// overdraft is how far an account, which starts at 0, may be in debt. testdata/bank.py has the same accounts.
const overdraft = 300

var accounts = job.DefineActor[account, Message]("account")

// handle changes the state and sends before it fails or rejects, so that any leak shows in the balances.
func handle(t *job.Turn, a *account, m Message) (reply any, err error) {
	if strings.HasPrefix(t.Name(), visitor) {
		return nil, linger(t.Context())
	}
	if a.In == nil {
		a.In, a.Out = map[string]int{}, map[string]int{}
	}
	switch {
	case m.To != "":
		a.Cents -= m.Cents
		a.Out[m.To]++
		t.Send(accounts.Named(m.To), Message{ID: a.Out[m.To], From: t.Name(), Cents: m.Cents})
		r := receipt{m.ID, rand.IntN(1e9), a.Cents}
		a.Receipts, reply = append(a.Receipts, r), r
	case m.From != "":
		a.Cents += m.Cents
		if a.In[m.From]++; a.In[m.From] != m.ID {
			a.OutOfOrder++
		}
	default:
		reply = a
	}
	if os.Getenv("BANK_RELEASE") == "bad" {
		panic("bad release")
	}
	if _, err := os.Stat("outage"); err == nil {
		return nil, errors.New("database is down")
	}
	if a.Cents < -overdraft {
		return nil, job.Permanent(errors.New("insufficient funds"))
	}
	return reply, nil
}

// linger occupies a runner while there is a crowd.
func linger(ctx context.Context) error {
	for _, err := os.Stat("crowd"); err == nil && ctx.Err() == nil; _, err = os.Stat("crowd") {
		await.Elapse(100 * time.Millisecond)
	}
	return ctx.Err()
}
