package notices

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// outbox is a fake service that records the notifications that are requested.
type outbox struct {
	entropy.Service
	ids  map[entropy.ActionID]bool
	args []string
	job  entropy.Job // returned for every job ID
}

func (o *outbox) Action(_ context.Context, id entropy.ActionID) (info entropy.ActionInfo, err error) {
	if !o.ids[id] {
		return info, entropy.Errorf(entropy.CodeNotFound, "not found")
	}
	info.CreatedAt = noon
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

// alarmNotifier returns a notifier with the one target "ops", and its outbox.
func alarmNotifier() (*Notifier, *outbox) {
	o := &outbox{ids: make(map[entropy.ActionID]bool)}
	n := newNotifier(map[string]notify.Target{"ops": {Alarms: true}})
	n.conf.Service = o
	return n, o
}

func (o *outbox) Job(context.Context, entropy.JobID) (*entropy.Job, error) {
	return &o.job, nil
}

// sent feeds the events to a new notifier, and returns the JSON arguments of each notification that it requests.
func sent(t *testing.T, events ...entropy.Event) []string {
	l := newTimeline(t, false)
	l.happen(events...)
	l.pass(relapse)
	return l.args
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
		events[len(events)-1].Tags = nil // an outside source has no worker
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

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func poll(t *testing.T, n *Notifier, now time.Time, all ...entropy.Alarm) {
	t.Helper()
	var st entropy.Status
	alarms.Add(&st, all...)
	if err := n.sendStatus(t.Context(), &st, now); err != nil {
		t.Fatal(err)
	}
}

func TestRewordingAnAlarmSendsNothingNew(t *testing.T) {
	n, o := alarmNotifier()
	poll(t, n, noon, alarms.New(alarms.SinkBehind, "bus", "the bus is behind"), alarms.New(alarms.Stuck, "j", "job j is stuck: for 1h"))
	reworded := []entropy.Alarm{alarms.New(alarms.SinkBehind, "bus", "events wait for NATS"), alarms.New(alarms.Stuck, "j", "j hangs")}
	if poll(t, n, noon, reworded...); len(o.args) != 1 || !strings.Contains(o.args[0], "Alarm: the bus is behind") {
		t.Fatalf("on one day: %v", o.args)
	}
	if poll(t, n, noon, alarms.New(alarms.SinkBehind, "ledger", "the bus is behind")); len(o.args) != 2 {
		t.Fatalf("with another subject: %v", o.args)
	}
	if poll(t, n, noon.AddDate(0, 0, 1), reworded...); len(o.args) != 3 {
		t.Errorf("on the next day: %v", o.args)
	}
}

func TestAnUpgradeSendsNoAlarmAgain(t *testing.T) {
	n, o := alarmNotifier()
	// Pretend that release fcf6d0ad has already sent this alarm. It derived the action's ID from the day and the
	// alarm's text, with quantities such as "3m0s" removed.
	o.ids[(&message{command: CommandAlarm, cause: "ops\x002026-03-01the bus is  behind the journal; start it"}).id()] = true
	a := entropy.Alarm{Kind: alarms.SinkBehind, Subject: "bus", Text: "the bus is 3m0s behind the journal", Hint: "start it"}
	if poll(t, n, noon, a); len(o.args) != 0 {
		t.Fatalf("on the day of the upgrade: %v", o.args)
	}
	if poll(t, n, noon.AddDate(0, 0, 1), a); len(o.args) != 1 {
		t.Errorf("on the next day: %v", o.args)
	}
}

func TestEachLossOfTheStandbyIsSent(t *testing.T) {
	n, o := alarmNotifier()
	missing := alarms.New(alarms.Failover, "", "a failover would not work now")
	for losses := 1; losses <= 3; losses++ {
		now := noon.Add(time.Duration(losses) * time.Hour)
		poll(t, n, now, missing)
		poll(t, n, now.Add(pollInterval), missing)
		if err := n.sendStatus(t.Context(), &entropy.Status{Failover: &entropy.FailoverStatus{Ready: true}}, now); err != nil || len(o.args) != losses {
			t.Fatalf("after %d losses: %v, %v", losses, o.args, err)
		}
	}
}

func TestAPairThatIsFormingSendsNothing(t *testing.T) {
	n, o := alarmNotifier()
	poll(t, n, noon, alarms.New(alarms.Failover, "", "the witness does not answer"))
	if poll(t, n, noon.Add(pollInterval)); len(o.args) > 0 {
		t.Errorf("sent %q", o.args)
	}
}

func TestALastingOutageIsSentWithoutTheJournal(t *testing.T) {
	var calls atomic.Int32
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) }))
	defer hook.Close()
	t.Setenv("HOOK", hook.URL)
	targets := map[string]notify.Target{"ops": {Kind: notify.Webhook, URL: "env:HOOK", Alarms: true},
		"lab": {Kind: notify.Webhook, URL: "env:HOOK", Alarms: true, Tenants: []string{"lab"}}}
	sender, err := notify.NewSender(notify.Config{Private: true, Targets: targets})
	if err != nil {
		t.Fatal(err)
	}
	n, o := &Notifier{conf: Config{Logger: slog.Default()}, targets: targets, sender: sender}, new(outage)
	down := entropy.Errorf(entropy.CodeUnavailable, "the standby is gone")
	want := []int32{0, 0, 0, 1, 1, 1, 1, 2}
	for i, cause := range []error{down, nil, down, down, down, nil, down, down} {
		if n.reportOutage(t.Context(), o, cause); calls.Load() != want[i] {
			t.Fatalf("%d messages after poll %d, want %d", calls.Load(), i, want[i])
		}
	}
}

func TestOneFailingWorkerIsOneIncident(t *testing.T) {
	var raised, ends []entropy.Event
	for _, tenant := range []string{"a", "b", "c"} {
		e := deviation("worker:w", "attempt", entropy.ChannelFailing)
		e.CorrelationID, e.Tags["tenant"], e.Tags["outcome"] = tenant, tenant, "check the jobs of "+tenant
		raised = append(raised, e, deviation("worker:w", tenant, "outcome"), e)
		e.Type = entropy.EntropyRecovered
		ends = append(ends, ended(deviation("worker:w", tenant, "outcome"), "normal"), e)
	}
	if got := sent(t, append(raised, ends[:4]...)...); len(got) != 1 {
		t.Errorf("while one alarm is open: %v", got)
	}
	if got := sent(t, append(raised, ends...)...); len(got) != 2 ||
		!strings.Contains(got[1], "(tenants a, b, c): [a] check the jobs of a | [b] check the jobs of b | [c] check the jobs of c") {
		t.Errorf("after the last: %v", got)
	}
}

func TestEachFaultOfAWorkerIsSentOnce(t *testing.T) {
	n, o := alarmNotifier()
	for _, reason := range []string{"full", "", "full", "", "no mount at tmp.Xa", "no mount at tmp.Qb"} {
		if reason == "" {
			poll(t, n, noon)
		} else {
			poll(t, n, noon, alarms.New(alarms.Unfit, "w", "worker w is unfit: %s", reason))
		}
	}
	if len(o.args) != 2 || !strings.Contains(o.args[1], "no mount") {
		t.Errorf("sent %v", o.args)
	}
}
