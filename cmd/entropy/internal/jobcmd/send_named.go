package jobcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	apijobs "github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// firstAskWait is how long an ask waits before it checks whether the actor is failing. The wait doubles after each check.
const firstAskWait = 2 * time.Second

// sendNamed is sendMail for a named actor. It stores the message before it waits, so that a timeout leaves no doubt.
func sendNamed(ctx context.Context, a *cli.App, client cli.Client, to apijobs.ActorName, out apijobs.Outgoing, timeout time.Duration) error {
	if out.Delay > 0 {
		return cli.Usagef("--delay does not work for a named actor; its turns can set timers")
	}
	m := apijobs.NamedMessage{To: to, Body: out.Body, Key: out.Key}
	m.Wait = entropy.Duration(min(timeout, time.Millisecond)) // any wait marks the message as an ask
	sent, err := cli.Patiently(ctx, a, func() (apijobs.NamedReceipt, error) { return client.SendNamed(ctx, m) })
	if err != nil {
		return sendError(err, m.Key)
	}
	if timeout == 0 {
		return a.One(sent, func() error { return a.Printf("%d\n", sent.Number) })
	}
	var answer apijobs.NamedReceipt
	step, noted := firstAskWait, false
	err = poll(ctx, a, timeout, func(ctx context.Context, wait time.Duration) (_ bool, err error) {
		m.Wait, step = entropy.Duration(max(min(wait, step), 0)), min(2*step, service.MaxWait)
		answer, err = client.SendNamed(ctx, m)
		done := answer.Reply != nil || answer.Rejected != ""
		if err == nil && !done && !noted {
			noted = noteLastError(ctx, a, client, to, sent.JobID)
		}
		return done, err
	})
	switch {
	case errors.Is(err, errPollTimeout):
		return cli.Outcome{Code: cli.ExitTimedOut, Message: fmt.Sprintf(
			"actor %q has not replied to message %d within %s; it stays in the mailbox (see: entropy explain %s)", to, sent.Number, timeout, sent.JobID)}
	case err != nil:
		return sendError(err, m.Key)
	case answer.Rejected != "":
		return entropy.Errorf(entropy.CodeConflict, "actor %q rejected message %d: %s", to, answer.Number, cli.Printable(answer.Rejected))
	}
	return printBody(a, answer.Reply)
}

// noteLastError prints the last error of an actor that is failing, and reports whether it did.
func noteLastError(ctx context.Context, a *cli.App, client cli.Client, name apijobs.ActorName, id entropy.JobID) bool {
	v, err := client.InspectActor(ctx, id)
	if err != nil || v.LastError == "" {
		return false
	}
	a.Notef("actor %q has failed, and will be retried: %s (see: entropy logs --stderr %s)", name, cli.Printable(v.LastError), id)
	return true
}
