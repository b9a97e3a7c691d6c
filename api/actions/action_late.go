package actions

import (
	"fmt"

	"github.com/entropy-fabric/entropy/api/core"
)

// HurdleLateSuccess is the hurdle code for an action whose executor reported success after the action had ended.
const HurdleLateSuccess = "late_success"

// LateSuccess returns an attempt whose executor reported success after the action had
// ended, or nil. The action keeps its outcome, but the work was done.
func (a *Action) LateSuccess() *ActionAttempt {
	for i := range a.Attempts {
		if a.Attempts[i].LateSuccess {
			return &a.Attempts[i]
		}
	}
	return nil
}

func (t *ActionAttempt) lateText() string {
	return fmt.Sprintf("%s reported success for attempt %d after the action had ended", t.Executor, t.Number)
}

// WithOutcome returns a copy of the dead letter that includes any late success of its action.
func (d *DeadLetter) WithOutcome(a *Action) *DeadLetter {
	shown := *d
	if t := a.LateSuccess(); t != nil {
		shown.LateSuccess, shown.Message = true, t.lateText()+"; it had failed with: "+d.Message
	}
	return &shown
}

// CheckReplay returns CodeConflict if a replay would repeat work that an executor has reported as done. The argument a
// is the failed action, or nil if the dead letter holds an unprocessable message.
func (d *DeadLetter) CheckReplay(a *Action) error {
	if a == nil || d.State != DeadLetterOpen || a.LateSuccess() == nil {
		return nil
	}
	return core.Errorf(core.CodeConflict, "a replay of %s would do the work twice: %s", d.ID, a.LateSuccess().lateText()).
		WithHint("discard it with: entropy dlq drop %s; to replay it anyway, add --force", d.ID)
}
