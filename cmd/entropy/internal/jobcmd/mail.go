package jobcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	apijobs "github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// Names of the per-attempt counters that hold an actor's read position in its mailbox.
const (
	receivedCounter = "received" // number of the last message received
	endsCounter     = "ends"     // sequence number of the last child completion received; unset without --ends
)

// ownMailbox returns a client and the ID of the actor that this command runs in. It fails outside an actor.
func ownMailbox(a *cli.App, command string) (cli.Client, entropy.JobID, error) {
	if !submit.InActor(a) {
		return nil, "", cli.Usagef("entropy %s works only inside a job that was submitted with --actor", command)
	}
	client, err := a.Connect()
	return client, a.Finder().Spawner().JobID, err
}

// mailBody reads the body of a message: JSON, @FILE, or - for standard input.
func mailBody(a *cli.App, arg string) (json.RawMessage, error) {
	text, err := []byte(arg), error(nil)
	if name, ok := strings.CutPrefix(arg, "@"); ok {
		text, err = textfile.ReadFile(name, service.MaxRequest)
	} else if arg == "-" {
		in, unreadable := textfile.NewReader(a.Stdin, textfile.Options{})
		if err = unreadable; err == nil {
			text, err = textfile.ReadAll(in, service.MaxRequest)
		}
	}
	if err != nil {
		return nil, cli.Usagef("cannot read the message: %s", entropy.AsError(err).Message)
	}
	if !json.Valid(text) {
		return nil, cli.Usagef("the message is not valid JSON").WithHint(`quote it for the shell, as in '{"n": 3}'; text needs both kinds of quotes, as in '"stop"'`)
	}
	return apijobs.CompactMail(text)
}

// printBody prints the body of a message or a reply as one line.
func printBody(a *cli.App, body json.RawMessage) error {
	if plain, err := apijobs.CompactMail(body); err == nil { // remove JSON escapes that were added in transit
		body = plain
	}
	return a.Printf("%s\n", body)
}

const sendLong = `Send a message to an actor: a job submitted with --actor, or KIND/NAME, which its first
message creates. The message is JSON, @FILE, or - for standard input. It is stored before
send returns, even if the job has not started yet. send prints its number.

--ask waits for the job's reply, and prints that instead. If it times out, the exit code is 8
and the message stays in the mailbox. Inside an actor, $ENTROPY_PARENT_ID names its parent.
See docs/jobs/actors.md.` + cli.RefsHelp

// sendArguments validates the arguments of send. It allows a "--" before the message, which the flag parser leaves in
// place.
func sendArguments(c *cobra.Command, args []string) error {
	if len(args) == 3 && args[1] == "--" {
		return nil
	}
	return cli.Argument(2, 2, "a job and a message")(c, args)
}

func sendCommand(a *cli.App) *cobra.Command {
	var m apijobs.Outgoing
	var ask bool
	var timeout, delay time.Duration
	c := &cobra.Command{Use: "send [--ask] JOB JSON", Short: "Send a message to an actor", Long: sendLong, Args: sendArguments,
		Example: "  entropy send cv '[1,2,3]'\n  entropy send --ask --timeout 5m sums '[7,8]'"}
	s := c.Flags()
	s.SetInterspersed(false) // a message may be a negative number
	s.StringVar(&m.Key, "idempotency-key", "", "`KEY` that makes the message safe to repeat: the job gets it once")
	cli.DurationVar(s, &delay, "delay", 0, "deliver the message after `DURATION`; it has no number until then")
	s.BoolVar(&ask, "ask", false, "wait for the reply and print it")
	cli.DurationVar(s, &timeout, "timeout", time.Minute, "with --ask, stop waiting after `DURATION` and exit with 8")
	return a.Command(c, func(ctx context.Context, args []string) (err error) {
		if s.Changed("timeout") && !ask || timeout <= 0 {
			return cli.Usagef("--timeout requires --ask, and must be greater than 0")
		}
		if s.Changed("delay") {
			m.Delay = entropy.Duration(max(delay, 1))
		}
		if ask && m.Delay > 0 {
			return cli.Usagef("--ask cannot be combined with --delay")
		}
		if m.Body, err = mailBody(a, args[len(args)-1]); err != nil {
			return err
		}
		if !ask {
			timeout = 0
		}
		return sendMail(ctx, a, args[0], m, timeout)
	})
}

// sendMail sends a message, and waits for the reply unless timeout is 0.
func sendMail(ctx context.Context, a *cli.App, ref string, m apijobs.Outgoing, timeout time.Duration) error {
	client, err := a.Connect()
	if err != nil {
		return err
	}
	if m.Key == "" {
		m.Key = entropy.NewID()
	}
	if to, err := cli.Patiently(ctx, a, func() (*apijobs.ActorName, error) { return cli.NamedRecipient(ctx, client, ref) }); err != nil {
		return err
	} else if to != nil {
		return sendNamed(ctx, a, client, *to, m, timeout)
	}
	ids, err := a.ResolveJobs(ctx, client, []string{ref})
	if err != nil {
		return err
	}
	id := ids[0]
	sent, err := cli.Patiently(ctx, a, func() (apijobs.Sent, error) { return client.Send(ctx, id, m) })
	switch {
	case err != nil:
		return sendError(err, m.Key)
	case m.Delay > 0:
		return a.One(sent, func() error { return nil })
	case timeout == 0:
		return a.One(sent, func() error { return a.Printf("%d\n", sent.Number) })
	}
	var reply apijobs.MailReply
	err = poll(ctx, a, timeout, func(ctx context.Context, wait time.Duration) (_ bool, err error) {
		reply, err = client.AwaitReply(ctx, id, sent.Number, wait)
		return reply.Body != nil, cmp.Or(err, reply.CheckKey(m.Key))
	})
	if errors.Is(err, errPollTimeout) {
		return cli.Outcome{Code: cli.ExitTimedOut, Message: fmt.Sprintf("job %s has not replied to message %d within %s", id, sent.Number, timeout)}
	}
	return errOr(err, func() error { return printBody(a, reply.Body) })
}

// sendError explains how to repeat a send whose outcome is unknown. It returns other errors unchanged.
func sendError(err error, key string) error {
	if entropy.ErrorCode(err) != entropy.CodeUnknown {
		return err
	}
	return entropy.Errorf(entropy.CodeUnknown, "the message may or may not have been stored: %s", entropy.AsError(err).Message).
		WithHint("repeat the command with --idempotency-key %s; the job cannot get it twice", cli.ShellWords([]string{key}))
}

var errPollTimeout = errors.New("timed out")

// pollGrace is how long the last request of a poll may take beyond the timeout.
const pollGrace = 5 * time.Second

// poll repeats a long-poll request, the try callback, until it returns true or the timeout expires. It makes at least
// one request. A timeout of 0 means no limit.
func poll(ctx context.Context, a *cli.App, timeout time.Duration, try func(ctx context.Context, wait time.Duration) (bool, error)) error {
	end, limited := time.Now().Add(timeout), ctx
	if timeout > 0 {
		var cancel func()
		limited, cancel = context.WithTimeout(ctx, timeout+pollGrace)
		defer cancel()
	}
	for p := a.NewPatience(cli.WatchPatience); ; {
		var done bool
		err := p.Do(limited, func() (err error) {
			wait := service.MaxWait / 2
			if timeout > 0 {
				wait = min(wait, time.Until(end))
			}
			done, err = try(limited, wait)
			return err
		})
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case limited.Err() != nil && !done, err == nil && !done && timeout > 0 && !time.Now().Before(end):
			return errPollTimeout
		case err != nil || done:
			return err
		}
	}
}

func replyCommand(a *cli.App) *cobra.Command {
	var number uint64
	c := &cobra.Command{Use: "reply JSON", Short: "Reply to a message, inside an actor", Args: cli.Argument(1, 1, "a reply"),
		Long: "Reply to the message that entropy recv printed last. The reply is JSON, @FILE, or - for\nstandard input. " +
			"The first reply to a message counts, and later ones are ignored."}
	c.Flags().Uint64Var(&number, "to", 0, "reply to the message with this `NUMBER` instead")
	return a.Command(c, func(ctx context.Context, args []string) error {
		service, self, err := ownMailbox(a, "reply")
		if err != nil {
			return err
		}
		body, err := mailBody(a, args[0])
		if err == nil && number == 0 {
			err = submit.ChangeCounter(a, receivedCounter, func(last *uint64) (uint64, error) {
				if number = value(last); number == 0 {
					return 0, cli.Usagef("this attempt has not received a message yet")
				}
				return number, nil
			})
		}
		return errOr(err, func() error { return service.Reply(ctx, self, number, apijobs.MailReply{Body: body}) })
	})
}

const signalLong = `Send a signal, such as USR1 or HUP, to the first process of a running command. The job
need not be an actor. The signal is sent at most once, and never queued: the command fails
if the job is not running. To end a job, use entropy cancel.` + cli.RefsHelp

func signalCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "signal JOB SIGNAL", Short: "Send a signal to a running job", Long: signalLong,
		Example: "  entropy signal 17 USR1", Args: cli.Argument(2, 2, "a job and a signal")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		name, err := apijobs.ParseSignal(args[1])
		if err != nil {
			return err
		}
		service, id, err := cli.ConnectJob(ctx, a, args[0])
		if err != nil {
			return err
		}
		return service.Signal(ctx, id, apijobs.SignalRequest{Signal: name})
	})
}

const snoozeLong = `End the attempt that this command runs in, and run the job again after DURATION, at most
a day. That spends no attempt, and frees the slot meanwhile.

snooze exits with 75, and the job must exit with that code too, so call it with exec:
  test -e /data/ready || exec entropy snooze 10m`

func snoozeCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "snooze DURATION", Short: "Run the job again later, inside a job", Long: snoozeLong, Args: cli.Argument(1, 1, "a duration")}
	return a.Command(c, func(_ context.Context, args []string) error {
		d, err := core.ParseDuration(args[0])
		switch {
		case err != nil:
			return err
		case d < 0 || d > apijobs.MaxSnooze:
			return cli.Usagef("the duration must be between 0 and 24h, not %s", d)
		case a.Env("ENTROPY_PROGRESS") == "":
			return cli.Usagef("snooze works only inside a job")
		}
		return snooze(a, d)
	})
}

// snooze writes the delay to the job's progress file for the worker, and returns the snooze exit code.
func snooze(a *cli.App, d time.Duration) error {
	f, err := os.OpenFile(a.Env("ENTROPY_PROGRESS"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "\nsnooze %s\n", d)
	return errOr(errors.Join(err, f.Close()), func() error { return cli.Outcome{Code: apijobs.ExitSnooze} })
}

// errOr returns err if it is not nil, and otherwise the result of do.
func errOr(err error, do func() error) error {
	if err != nil {
		return err
	}
	return do()
}
