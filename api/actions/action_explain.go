package actions

import (
	"cmp"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// ActionExplanation describes why an action is in its current state and how to unblock it.
type ActionExplanation struct {
	ActionID ActionID      `json:"action_id"`
	State    ActionState   `json:"state"`
	Summary  string        `json:"summary"` // one line
	Causes   []jobs.Hurdle `json:"causes"`  // blocking causes, most important first; empty if there are none
}

// The [jobs.Hurdle] codes specific to actions. Actions also use [jobs.HurdleBackoff], [jobs.HurdleCancel],
// [jobs.HurdleFailed] and [jobs.HurdleCanceled].
const (
	HurdleApproval   = "approval"    // waiting for approval
	HurdleEntity     = "entity"      // queued behind another action on the same entity
	HurdleCircuit    = "circuit"     // the command's circuit breaker is open
	HurdleRate       = "rate"        // the command is rate-limited
	HurdleNoBus      = "no_bus"      // there is no bus to publish orders on
	HurdleNoExecutor = "no_executor" // no executor accepts the order
)

// Explain reports why the action has not run, based only on its own state. The caller adds the causes that lie
// elsewhere: the dispatcher knows why an action is queued, and the message bus knows why no executor accepts it.
func (a *ActionInfo) Explain(now time.Time) ActionExplanation {
	x := ActionExplanation{ActionID: a.ID, State: a.State, Causes: []jobs.Hurdle{}}
	add := func(code, fix, format string, args ...any) {
		x.Causes = append(x.Causes, jobs.Hurdle{Code: code, Text: fmt.Sprintf(format, args...), Fix: fix})
	}
	live := a.Live()
	if a.CancelRequested && live != nil {
		add(jobs.HurdleCancel, "", "%s was asked to cancel it; it becomes canceled when the executor confirms or the attempt times out",
			cmp.Or(live.Executor, "its executor"))
	}
	if t := a.LateSuccess(); t != nil && a.State != ActionSucceeded {
		add(HurdleLateSuccess, "", "%s, so the work was done although the action is %s", t.lateText(), a.State)
	}
	switch {
	case a.State == ActionAwaiting:
		add(HurdleApproval, "entropy actions approve "+string(a.ID), "someone other than the requester must approve it before %s", plain.Stamp(a.Deadline))
	case a.State == ActionFailed:
		add(jobs.HurdleFailed, "", "it failed with reason %s%s", a.Reason, plain.Detail(a.Message))
	case a.State == ActionCanceled:
		add(jobs.HurdleCanceled, "", "it was canceled%s", plain.Because(a.Message))
	case a.Delayed(now):
		add(jobs.HurdleNotBefore, "", "it is scheduled for %s, in %s", plain.Stamp(*a.RetryAt), a.RetryAt.Sub(now).Round(time.Second))
	case live == nil && a.RetryAt != nil && a.RetryAt.After(now):
		last := &a.Attempts[len(a.Attempts)-1]
		add(jobs.HurdleBackoff, "", "attempt %d %s%s; the next may begin in %s",
			last.Number, last.Outcome, plain.Detail(last.Error), a.RetryAt.Sub(now).Round(100*time.Millisecond))
	}
	switch {
	case len(x.Causes) > 0:
		x.Summary = x.Causes[0].Text
	case a.State == ActionSucceeded:
		x.Summary = "it succeeded"
	case live == nil:
		x.Summary = "nothing blocks it: its order is about to be sent"
	case live.Executor == "":
		x.Summary = fmt.Sprintf("its order was sent %s ago and no executor has accepted it; it fails at %s if none does",
			plain.Ago(live.IssuedAt, now), plain.Stamp(a.Deadline))
	default:
		x.Summary = fmt.Sprintf("%s has been running it for %s, attempt %d%s",
			live.Executor, plain.Ago(cmp.Or(plain.Value(live.StartedAt), plain.Value(live.AcceptedAt)), now), live.Number, a.progressText())
	}
	return x
}

// progressText formats the most recent progress report.
func (a *ActionInfo) progressText() string {
	p := a.Progress
	if p == nil {
		return ""
	}
	text := ""
	if p.Percent != nil {
		text = fmt.Sprintf(", %g %%", *p.Percent)
	}
	return text + plain.Detail(p.Message)
}
