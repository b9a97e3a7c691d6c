package actions

import (
	"cmp"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// ActionExplanation says in words why an action is where it is, and what would change
// that.
type ActionExplanation struct {
	ActionID ActionID      `json:"action_id"`
	State    ActionState   `json:"state"`
	Summary  string        `json:"summary"` // one line
	Causes   []jobs.Hurdle `json:"causes"`  // what stands in its way, the most decisive first; none: nothing does
}

// The codes of a [jobs.Hurdle] of an action, beside those that a job's share: [jobs.HurdleBackoff],
// [jobs.HurdleCancel], [jobs.HurdleFailed] and [jobs.HurdleCanceled].
const (
	HurdleApproval   = "approval"    // somebody is to approve it
	HurdleEntity     = "entity"      // another action of its entity goes first
	HurdleCircuit    = "circuit"     // too many of its command failed
	HurdleRate       = "rate"        // its command is issued at a rate
	HurdleNoBus      = "no_bus"      // there is nothing by which orders go out
	HurdleNoExecutor = "no_executor" // nobody takes its order
)

// Explain says what the action's own state has to say about why it has not been carried
// out. Of one that waits for its turn the rest is the dispatcher's, and of one that waits
// for an executor the bus's. Now is used for the words only.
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
			live.Executor, plain.Ago(cmp.Or(plain.Value(live.StartedAt), plain.Value(live.AcceptedAt)), now), live.Number, a.word())
	}
	return x
}

// word is the last that was heard of how far it is.
func (a *ActionInfo) word() string {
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
