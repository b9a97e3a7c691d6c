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

// firstAskWait is how long an ask waits before it reports what keeps the actor from replying. The wait then doubles.
const firstAskWait = 2 * time.Second

// sendNamed is sendMail for a named actor. Its first request is short, so that a timeout leaves no doubt that the message is stored.
func sendNamed(ctx context.Context, a *cli.App, client cli.Client, to apijobs.ActorName, out apijobs.Outgoing, timeout time.Duration) error {
	if out.Delay > 0 {
		return cli.Usagef("--delay does not work for a named actor; its turns can set timers")
	}
	m := apijobs.NamedMessage{To: to, Body: out.Body, Key: out.Key}
	began := time.Now()
	m.Wait = entropy.Duration(min(timeout, firstAskWait))
	answer, err := cli.Patiently(ctx, a, func() (apijobs.NamedReceipt, error) { return client.SendNamed(ctx, m) })
	if err == nil && timeout == 0 {
		return a.One(answer, func() error { return a.Printf("%d\n", answer.Number) })
	}
	answered := func() bool { return answer.Reply != nil || answer.Rejected != "" }
	if step, noted := firstAskWait, false; err == nil && !answered() {
		err = poll(ctx, a, max(timeout-time.Since(began), time.Millisecond), func(ctx context.Context, wait time.Duration) (bool, error) {
			if answer.Obstacle != "" && !noted {
				noted = true
				a.Notef("still waiting for actor %q: %s", to, cli.Printable(answer.Obstacle))
			}
			step = min(2*step, service.MaxWait)
			m.Wait = entropy.Duration(max(min(wait, step), time.Millisecond))
			next, err := client.SendNamed(ctx, m)
			if err == nil {
				answer = next
			}
			return answered(), err
		})
	}
	switch {
	case errors.Is(err, errPollTimeout):
		return cli.Outcome{Code: cli.ExitTimedOut, Message: fmt.Sprintf(
			"actor %q has not replied to message %d within %s; it stays in the mailbox (see: entropy explain %s)", to, answer.Number, timeout, answer.JobID)}
	case err != nil:
		return sendError(err, m.Key)
	case answer.Rejected != "":
		return entropy.Errorf(entropy.CodeConflict, "actor %q rejected message %d: %s", to, answer.Number, cli.Printable(answer.Rejected))
	}
	return printBody(a, answer.Reply)
}
