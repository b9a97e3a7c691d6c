package notices

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
)

// burst queues 400 notifications for one target at once. The first is canceled, and the last reports a failed job. It
// returns the texts of the messages that are sent, each of which may combine several notifications.
func burst(t *testing.T, target notify.Target, alarms bool, outcome error) (texts []string) {
	synctest.Test(t, func(t *testing.T) {
		n := newNotifier(map[string]notify.Target{"ops": target})
		defer n.stopMail()
		var mu sync.Mutex
		n.mail.wanted = func(_ context.Context, task *executor.Task) bool { return task.ActionID() != "0" }
		n.mail.send = func(_ context.Context, _ *executor.Task, _ address, text string, _ map[string]any) (any, error) {
			mu.Lock()
			defer mu.Unlock()
			texts = append(texts, text)
			return nil, outcome
		}
		var all sync.WaitGroup
		for i := range 400 {
			l := &letter{task: &executor.Task{Order: actions.ActionOrder{ActionID: entropy.ActionID(fmt.Sprint(i))}}, state: "succeeded", summary: fmt.Sprintf("Job %d has ended", i),
				compose: func(context.Context) (string, map[string]any, error) { return "its output", nil, nil }}
			if i == 399 {
				l.state = "failed"
			}
			all.Go(func() {
				if _, err := n.mail.post(t.Context(), address{target: "ops", alarms: alarms}, l); i > 0 && !errors.Is(err, outcome) || i == 0 && err == nil {
					t.Errorf("letter %d: %v", i, err)
				}
			})
		}
		all.Wait()
	})
	return texts
}

func TestBurstsAreMergedForPeople(t *testing.T) {
	const head = "399 jobs: 1 failed, 398 succeeded\n\nJob 399 "
	if got := burst(t, notify.Target{Kind: notify.Email}, false, nil); len(got) != 1 || !strings.HasPrefix(got[0], head) || strings.Count(got[0], "its output") != 399 {
		t.Errorf("e-mail: %.200q", got)
	}
	got := burst(t, notify.Target{Kind: notify.Webhook, Merge: true}, false, errors.New("down"))
	if len(got) != 1 || !strings.HasPrefix(got[0], head) || len(got[0]) > notify.MaxText ||
		!strings.Contains(got[0], fmt.Sprintf("Not listed: %d succeeded", 399-strings.Count(got[0], "has ended"))) {
		t.Errorf("a webhook that merges: %q", got)
	}
	if got := burst(t, notify.Target{Kind: notify.Webhook}, false, nil); len(got) != 399 {
		t.Errorf("a plain webhook got %d calls", len(got))
	}
	if got := burst(t, notify.Target{Kind: notify.Slack}, true, nil); len(got) != 3 || strings.Count(strings.Join(got, ""), "has ended") != 399 {
		t.Errorf("alarms: %d messages", len(got))
	}
}
