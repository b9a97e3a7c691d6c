// Command account serves accounts that keep their balance, pay daily interest, and sleep when
// they have nothing to do.
package main

import (
	"context"
	"log"
	"time"

	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/job"
)

type order struct {
	Deposit  int64
	Interest bool
}

func account(ctx context.Context, _ any) (any, error) {
	tomorrow := func() error { return job.Current(ctx).Self().Send(ctx, order{Interest: true}, job.Delay(24*time.Hour)) }
	cents, err := job.Load[*int64](ctx)
	if err == nil && cents == nil {
		cents, err = new(int64), tomorrow()
	}
	if err != nil {
		return nil, err
	}
	for m, err := range job.Receive[order](ctx, job.Idle(0)) {
		if *cents += m.Body.Deposit; err == nil && m.Body.Interest {
			*cents, err = *cents+*cents/10_000, tomorrow()
		}
		if err == nil {
			err = m.Reply(ctx, cents)
		}
		if err == nil {
			err = job.Save(ctx, cents)
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, job.Sleep(ctx, cents)
}

func main() {
	log.Fatal(fabric.Serve(context.Background(), fabric.WorkerConfig{}, job.Define[any, any]("account", job.Actor()).Handle(account)))
}
