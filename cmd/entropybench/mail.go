package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/job"
)

// echo is an actor that replies to each message whose body is true.
var echo = job.Define[struct{}, struct{}]("echo", job.Actor())

func handleEcho(ctx context.Context, none struct{}) (struct{}, error) {
	for m, err := range job.Receive[bool](ctx) {
		if err == nil && m.Body {
			err = m.Reply(ctx, m.Number)
		}
		if err != nil {
			return none, err
		}
	}
	return none, nil
}

// mail measures the round trip to a running actor, and how many messages reach it in a second.
// The baseline is a submission, which is one request and one commit.
func mail(ctx context.Context, b *bench) error {
	return withProcesses(ctx, filepath.Join(b.dir, "mail"), 4, func(c *entropy.Client) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
		defer cancel()
		call, err := echo.Start(ctx, c, struct{}{})
		if err != nil {
			return err
		}
		actor := entropy.Attach(c, call.ID())
		ask := func() error { return actor.Ask(ctx, true, new(uint64)) }
		submit := func() error {
			_, err := c.Submit(ctx, []entropy.Submission{{ID: entropy.JobID(entropy.NewID()), Spec: entropy.JobSpec{Handler: "nobody"}}})
			return err
		}
		send := func() error { return actor.Send(ctx, false) }
		return errors.Join(
			timeEach("message to a running actor until its reply", ask), timeEach("baseline: submit until acknowledged", submit),
			rateOf("messages to one actor, 1 sender", 1, send, ask), rateOf("messages to one actor, 16 senders", 16, send, ask),
			rateOf("baseline: submissions, 1 sender", 1, submit, submit))
	})
}

func timeEach(name string, call func() error) error {
	var took []time.Duration
	for range 500 {
		began := time.Now()
		if err := call(); err != nil {
			return err
		}
		took = append(took, time.Since(began))
	}
	report(name, took[20:])
	return nil
}

// rateOf prints the calls per second of concurrent callers. The measured time includes a final call to the function
// passed as "last".
func rateOf(name string, callers int, call, last func() error) error {
	const calls = 3200 // few enough that the messages of two measurements fit into the actor's mailbox
	began, errs := time.Now(), make([]error, callers)
	var running sync.WaitGroup
	for i := range callers {
		running.Go(func() {
			for n := 0; n < calls/callers && errs[i] == nil; n++ {
				errs[i] = call()
			}
		})
	}
	running.Wait()
	if err := errors.Join(errors.Join(errs...), last()); err != nil {
		return err
	}
	fmt.Printf("%-52s %9.0f /s\n", name, calls/time.Since(began).Seconds())
	return nil
}
