package notices

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
)

// outbox keeps the requested messages.
type outbox struct {
	entropy.Service
	ids  map[entropy.ActionID]bool
	args []string
}

func (o *outbox) Action(_ context.Context, id entropy.ActionID) (info entropy.ActionInfo, err error) {
	if !o.ids[id] {
		return info, entropy.Errorf(entropy.CodeNotFound, "not found")
	}
	return info, nil
}

func (o *outbox) RequestAction(_ context.Context, r entropy.ActionRequest) (result entropy.ActionResult, err error) {
	var e struct {
		ID    entropy.ActionID
		Attrs struct{ Args json.RawMessage }
	}
	err = json.Unmarshal(r.Envelope, &e)
	o.ids[e.ID], o.args = true, append(o.args, string(e.Attrs.Args))
	return result, err
}

// sent returns the arguments of the messages about some events.
func sent(t *testing.T, events ...entropy.Event) []string {
	o := &outbox{ids: make(map[entropy.ActionID]bool)}
	n := &Notifier{conf: Config{Service: o}, targets: map[string]notify.Target{"ops": {Alarms: true}}, recent: make(map[string][]time.Time)}
	for i := range events {
		if a := describe(&events[i]); a != nil {
			if err := n.alarm(t.Context(), a); err != nil {
				t.Fatal(err)
			}
		}
	}
	return o.args
}

func deviation(entity, step, channel string) entropy.Event {
	return entropy.Event{ID: entropy.NewID(), Type: entropy.EntropyDeviation, EntityID: entity, CorrelationID: entity,
		Tags:  map[string]string{"channel": channel, "tenant": "a", "worker": "w"},
		Attrs: fmt.Appendf(nil, `{"step":%q,"channel":%q,"bounded":true}`, step, channel)}
}

func TestRepeatedAnomaliesAndSuccessesAreNotSent(t *testing.T) {
	late := func() entropy.Event { return deviation("jobs:s", "started", "missing") }
	if got := sent(t, late(), late(), deviation("jobs:s", "succeeded", "sequence")); len(got) != 1 || !strings.Contains(got[0], `"entity":"jobs:s"`) {
		t.Errorf("sent %v", got)
	}
}

func TestManyAlarmsOfOneSortHideNoOther(t *testing.T) {
	var events []entropy.Event
	for i := range 2 * alarmsPerHour {
		events = append(events, deviation(fmt.Sprint("job:", i), "attempt", entropy.ChannelStuck), deviation(fmt.Sprint("feed:", i), "send", "missing"))
	}
	got := sent(t, append(events, deviation("worker:w", "attempt", entropy.ChannelFailing))...)
	if len(got) != 2*(alarmsPerHour+1)+1 || !strings.Contains(got[len(got)-1], `"fields":{"kind":"failing","tenant":"a","worker":"w"}`) {
		t.Errorf("sent %v", got)
	}
}

func TestTheEndOfAnAlarmFollowsTheAlarm(t *testing.T) {
	stuck, end := deviation("job:j", "attempt", entropy.ChannelStuck), deviation("job:j", "attempt", entropy.ChannelStuck)
	end.Type, end.Tags["outcome"] = entropy.EntropyRecovered, "it was stopped"
	if got := sent(t, end); len(got) > 0 {
		t.Errorf("without the alarm: %v", got)
	}
	if got := sent(t, stuck, stuck, end); len(got) != 2 || !strings.Contains(got[1], "Resolved: job j was stuck (tenant a): it was stopped") {
		t.Errorf("sent %v", got)
	}
}
