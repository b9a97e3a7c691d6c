package actors_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
)

// proves H-6: a success that arrives after the timeout is shown, and a replay needs force
func TestSuccessAfterTimeout(t *testing.T) {
	inOffice(t, func(l *lab) {
		ctx := l.t.Context()
		l.asks("a", `,"timeout_sec":30`, "")
		order := l.taken("a")[0]
		l.says(order, "started", "e1", actions.ReportAccepted)
		l.pass(time.Minute)
		attrs := json.RawMessage(`{"action_id":"a","executor":"e1","result":{"receipt":4711}}`)
		_, err := l.sys.ReportAction(ctx, "e1", entropy.Event{ID: entropy.NewID(), Type: actions.ActionSucceededType, Attrs: attrs})
		l.wantCode(err, "")
		l.crash()

		info := l.action("a", actions.ActionFailed)
		if late := info.LateSuccess(); late == nil || string(*late.LateResult) != `{"receipt":4711}` {
			t.Errorf("attempts: %+v", info.Attempts)
		}
		if x := info.Explain(time.Now()); x.Causes[0].Code != actions.HurdleLateSuccess {
			t.Errorf("explanation: %+v", x)
		}
		page, err := l.sys.DeadLetters(ctx, entropy.DeadLetterFilter{})
		if err != nil || len(page.Letters) != 1 || !page.Letters[0].LateSuccess {
			t.Fatalf("dead letters: %+v, %v", page.Letters, err)
		}
		_, err = l.sys.ReplayDeadLetter(ctx, "a", entropy.Operation{})
		l.wantCode(err, entropy.CodeConflict)
		l.taken("")
		again, err := l.sys.ForceReplay(ctx, "a", entropy.Operation{})
		l.wantCode(err, "")
		l.taken(string(again.Action.ID))
	})
}
