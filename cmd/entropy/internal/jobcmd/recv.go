package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
)

const recvLong = `Print the next message of the actor that this command runs in, as one line of JSON. It
waits until there is one. -o json also prints the message's number and sender.

Each attempt starts after the last message that entropy state --save has covered, and each call
continues after the last. To resume from a checkpoint, save the number and pass it to --after.
With --ends, a child's end is printed as {"ended":"STATE","job":"ID"}.

A mailbox holds 10,000 messages. --done makes room: it gives up messages for good, and
receives nothing. See docs/reference/actors.md.`

func recvCommand(a *cli.App) *cobra.Command {
	var q jobs.MailQuery
	var after, done uint64
	var ends bool
	var timeout time.Duration
	c := &cobra.Command{Use: "recv", Short: "Receive the next message, inside an actor", Long: recvLong, Args: cli.Argument(0, 0, "")}
	s := c.Flags()
	s.Uint64Var(&after, "after", 0, "continue after the message with this `NUMBER`")
	s.Uint64Var(&done, "done", 0, "give up the messages through this `NUMBER`, instead of receiving one")
	s.BoolVar(&ends, "ends", false, "also receive the ends of children, in one order with the messages")
	s.BoolVar(&q.WhileChildren, "while-children", false, "exit with 3 when all children have ended and all messages are read")
	cli.DurationVar(s, &timeout, "timeout", 0, "stop waiting after `DURATION` and exit with 8 (default: no limit)")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		service, self, err := ownMailbox(a, "recv")
		switch {
		case err != nil:
			return err
		case timeout < 0:
			return cli.Usagef("--timeout must not be negative")
		case s.Changed("done") && (s.Changed("after") || s.Changed("timeout") || q.WhileChildren || ends):
			return cli.Usagef("--done cannot be combined with other flags")
		case s.Changed("done"):
			return finishMail(ctx, a, service, self, done)
		}
		if q.JobID, q.Limit = self, 1; s.Changed("after") {
			q.After = &after
		}
		if ends {
			q.Ends = new(uint64)
			if err := submit.ChangeCounter(a, endsCounter, func(last *uint64) (uint64, error) { return value(last), nil }); err != nil {
				return err
			}
		}
		return receiveNext(ctx, a, service, q, timeout)
	})
}

// finishMail marks the messages up to and including the given number as done, and advances the read position past them.
func finishMail(ctx context.Context, a *cli.App, s jobs.ActorService, self entropy.JobID, through uint64) error {
	err := submit.ChangeCounter(a, receivedCounter, func(last *uint64) (uint64, error) {
		if err := s.DoneWithMail(ctx, self, jobs.MailDone{Through: through}); err != nil {
			return 0, err
		}
		if last == nil { // without a position, recv already skips the done messages
			return 0, errUnchanged
		}
		return max(*last, through), nil
	})
	if errors.Is(err, errUnchanged) {
		return nil
	}
	return err
}

var errUnchanged = errors.New("the counter stays as it is")

// receiveNext waits for the next message, prints it, and advances the attempt's read position. It does not hold the
// position's lock while it waits, because "entropy reply" needs that lock too. Another command may therefore move the
// position meanwhile, in which case receiveNext starts over.
func receiveNext(ctx context.Context, a *cli.App, s jobs.ActorService, q jobs.MailQuery, timeout time.Duration) error {
	chosen, end := q.After != nil, time.Now().Add(timeout)
	var confirmed bool // the control plane has recorded the timeout
	try := func(ctx context.Context, wait time.Duration) (bool, error) {
		for q.Wait = wait; ; q.Wait = 0 {
			if err := readPositions(a, &q, chosen); err != nil {
				return false, err
			}
			if timeout > 0 {
				q.Timeout, q.Final = &timeout, time.Until(end) <= q.Wait
			}
			page, err := s.Receive(ctx, q)
			if err != nil || len(page.Messages) == 0 {
				confirmed = err == nil && (q.Final || page.TimedOut)
				return false, cmp.Or(err, endOfWait(&q, &page))
			}
			if err = takeMail(ctx, a, s, &q, &page.Messages[0], chosen); !errors.Is(err, errUnchanged) {
				return true, err
			}
		}
	}
	err := poll(ctx, a, timeout, try)
	if errors.Is(err, errPollTimeout) && !confirmed { // a request retried after a restart can outlast the timeout
		err = poll(ctx, a, time.Nanosecond, try)
	}
	switch {
	case errors.Is(err, errPollTimeout):
		return cli.Outcome{Code: cli.ExitTimedOut, Message: fmt.Sprintf("no message arrived within %s", timeout)}
	case errors.Is(err, errNoMoreMail):
		return cli.Outcome{Code: cli.ExitNotFound}
	}
	return err
}

// readPositions copies the attempt's read positions into q. If the "chosen" argument is set, it keeps the user's q.After.
func readPositions(a *cli.App, q *jobs.MailQuery, chosen bool) (err error) {
	if !chosen {
		q.After, err = position(a, receivedCounter)
	}
	if q.Ends != nil && err == nil {
		q.Ends, err = position(a, endsCounter)
	}
	return err
}

// endOfWait returns the error with which to stop waiting after an empty page of mail, or nil to keep waiting.
func endOfWait(q *jobs.MailQuery, page *jobs.MailPage) error {
	switch {
	case page.TimedOut:
		return errPollTimeout
	case q.WhileChildren && page.Children == 0:
		return errNoMoreMail
	}
	return nil
}

// takeMail prints m and advances the read position to it. If another command has moved the position since q was sent,
// it prints nothing and returns errUnchanged. That check is skipped for a position that the user chose with --after.
func takeMail(ctx context.Context, a *cli.App, s jobs.ActorService, q *jobs.MailQuery, m *jobs.Mail, chosen bool) error {
	counter, from, to, body := receivedCounter, q.After, m.Number, m.Body
	if m.Ended != "" {
		counter, from, to, body, chosen = endsCounter, q.Ends, m.Seq, fmt.Appendf(nil, `{"ended":%q,"job":%q}`, m.Ended, m.From), false
	}
	err := submit.ChangeCounter(a, counter, func(last *uint64) (uint64, error) {
		if !chosen && value(last) != value(from) {
			return 0, errUnchanged
		}
		return to, a.One(m, func() error { return printBody(a, body) })
	})
	if err == nil && m.Ended == "" { // acknowledge the message; if this fails, it may be reported as unread
		_, _ = s.Receive(ctx, jobs.MailQuery{JobID: q.JobID, After: &to, Confirm: true})
	}
	return err
}

var errNoMoreMail = errors.New("all children have ended, and all messages are read")

// position returns the mailbox read position stored in the named counter, or nil if this attempt has not set it.
func position(a *cli.App, counter string) (last *uint64, err error) {
	err = submit.ChangeCounter(a, counter, func(old *uint64) (uint64, error) {
		last = old
		return 0, errUnchanged
	})
	if errors.Is(err, errUnchanged) {
		err = nil
	}
	return last, err
}
