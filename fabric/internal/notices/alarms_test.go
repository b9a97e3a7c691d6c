package notices

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// afterEnd is long enough for the message about an end.
const afterEnd = relapse + time.Minute

// raiseKind makes a problem of a kind open, for tenant a if it has one.
func (l *lab) raiseKind(kind string) {
	switch {
	case kind == alarms.Lost:
		l.setWorker(jobs.WorkerLost)
	case kind == alarms.Never:
		l.change(func() { l.never, l.job = true, entropy.Job{ID: "j", Spec: entropy.JobSpec{Notify: "ops"}} })
	case kind == alarms.Anomaly:
		l.raise(finding{entity: "supplier:a", channel: "run"})
	case kind == alarms.SourceSilent:
		l.raise(finding{entity: "source:nas", step: incident.SilentStep, channel: incident.Silent})
	case alarms.TraitsOf(kind).Analyzed:
		l.raise(peer(kind, "a"))
		fallthrough // the status has it too
	default:
		l.setStatus(alarms.New(kind, "w/a/1", "a problem"))
	}
}

// TestEveryKindIsShown in package fabric covers the other readers of the list.
func TestEveryKindReachesItsAudience(t *testing.T) {
	t.Parallel()
	for _, kind := range alarms.Kinds() {
		inLab(t, func(l *lab) {
			l.targets["own"], l.targets["other"] = notify.Target{Alarms: true, Tenants: []string{"a"}}, notify.Target{Alarms: true, Tenants: []string{"b"}}
			l.start()
			l.raiseKind(kind)
			traits, got := alarms.TraitsOf(kind), map[string]int{}
			l.pass(traits.Grace + time.Minute)
			for _, m := range l.messages() {
				if got[m.To]++; m.Notice == nil && (!strings.HasPrefix(m.Text, "Alarm: ") || !strings.Contains(m.Text, "\nMore: http://console/")) {
					t.Errorf("%s: %q", kind, m.Text)
				}
			}
			want := map[alarms.Audience]map[string]int{alarms.Operators: {"ops": 1}, alarms.Tenant: {"ops": 1, "own": 1}, alarms.Owner: {"": 1}}[traits.Audience]
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("%s: sent %v, want %v", kind, got, want)
			}
		})
	}
}

func TestABrokenWorkerSendsTwoMessages(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		for range 3 {
			for _, tenant := range []string{"a", "b", "c"} {
				symptom, failing := ofJobs(tenant, "outcome"), peer(entropy.ChannelFailing, tenant)
				symptom.tags["worker"], failing.tags["outcome"] = "w", "check the jobs of "+tenant
				l.raise(symptom, ofJobs(tenant, "sequence"))
				pass(15 * time.Second)
				l.raise(failing)
				l.setStatus(alarms.New(alarms.Refusing, "w", "it refuses jobs"), alarms.New(alarms.Braked, "w/d", "3 jobs failed"))
				l.pass(16 * time.Second)
				l.setStatus()
				if l.end("normal", failing); tenant != "c" {
					l.end("normal", symptom)
				}
			}
		}
		pass(2 * afterEnd)
		l.want("failing Alarm: worker w is failing", `resolved Resolved: worker w was failing \(tenants .*\[c\] check the jobs of c.*\nStill open: anomaly in jobs:c`)
	})
}

func TestAWorkerThatFailsForSeveralTenants(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		a, b := peer(entropy.ChannelFailing, "a"), peer(entropy.ChannelFailing, "b")
		a.tags["outcome"], b.tags["outcome"], b.tags["manual"] = "check a", "check b", "true"
		l.raise(a, b)
		l.setStatus(alarms.New(alarms.Braked, "w/bob", "12 jobs failed"), alarms.New(alarms.Braked, "other/cy", "3 jobs failed"))
		pass(time.Minute)
		l.end("normal", a)
		pass(afterEnd)
		l.want("Alarm")
		l.end("normal", b)
		pass(10 * time.Second) // a person has resumed it
		l.want("Alarm", `\(tenants a, b, bob\): \[a\] check a \| \[b\] check b \| \[bob\] its jobs kept failing on it too\n`)
	})
}

func TestAWorkerThatComesAndGoesSendsTwoMessages(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		for _, name := range []string{"a", "b", "c"} {
			late := ofJobs(name, "missing")
			late.tags["worker"] = "w"
			l.raise(late)
			l.setWorker(jobs.WorkerLost)
			pass(2 * time.Minute)
			l.setWorker(jobs.WorkerAlive)
			l.end("came", late)
			pass(2 * time.Minute)
		}
		pass(2 * afterEnd)
		l.want("lost Alarm: worker w is lost.*/ui/workers/w$", "Resolved: worker w was lost: it is back\nMore")
	})
}

func TestALostWorkerHidesNoLaterAnomaly(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		l.setWorker(jobs.WorkerLost)
		l.raise(ofJobs("early", "outcome"))
		pass(afterEnd)
		l.raise(ofJobs("a", "outcome"), ofJobs("b", "outcome"))
		pass(2 * time.Minute)
		l.want("is lost", "Alarm: anomaly in jobs:a.*\nAlarm: anomaly in jobs:b")
	})
}

func TestExpectedAndMutedLossesWait(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		l.setWorker(jobs.WorkerLost, noon.AddDate(0, 0, -3), noon) // a laptop
		pass(time.Minute)
		_, err := l.watch.Mute(l.t.Context(), analysis.EntropyMute{Entity: "worker:w", From: noon, Until: noon.Add(2 * day)})
		l.must(err)
		l.setWorker(jobs.WorkerLost)
		pass(time.Minute)
		l.want()
		l.skip(2 * day)
		l.want("Alarm: worker w is lost")
		l.skip(200 * day)
		l.setWorker(jobs.WorkerLeft)
		pass(time.Minute)
		l.want("Alarm", "Resolved: worker w was lost: it has left or was removed")
	})
}

func TestAJobThatHangsInEachAttemptSendsTwoMessages(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		stuck := peer(analysis.ChannelStuck, "a")
		stuck.tags["restart"], stuck.tags["job"], stuck.tags["outcome"] = "true", "7 (train)", "it was stopped"
		for range 3 {
			l.raise(stuck)
			l.end("normal", stuck)
			pass(afterEnd)
		}
		l.change(func() { l.job.State = entropy.Failed })
		pass(time.Minute)
		l.want(`Alarm: job 7 \(train\) is stuck.*/ui/jobs/j$`, "Resolved: .*it has ended as failed")
	})
}

func TestAQuietJobIsNotAlsoReportedAsStuck(t *testing.T) {
	for quiet, want := range map[time.Duration][]string{2 * time.Hour: {"quiet"}, time.Second: {"quiet", "is stuck"}} {
		inLab(t, func(l *lab) {
			l.job = entropy.Job{Spec: entropy.JobSpec{Notify: "ops"}, Lease: &jobs.Lease{AssignmentID: "a"},
				Activity: &jobs.Activity{Total: &jobs.Sample{Quiet: new(entropy.Duration(quiet))}}}
			l.start()
			l.must(l.n.Tell(t.Context(), &l.job, jobs.JobNotice{Kind: noticeQuiet}))
			l.pass(time.Minute)
			l.raise(finding{entity: "jobs:train", step: "started", channel: "missing", id: "job/j"}, peer(analysis.ChannelStuck, "a"))
			l.pass(2 * time.Minute)
			l.want(want...)
		})
	}
}

func TestAJobThatCanNeverRunIsReportedOnce(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		l.raiseKind(alarms.Never)
		pass(14 * time.Second) // as while its worker restarts
		l.change(func() { l.never = false })
		pass(time.Minute)
		l.want()
		l.raiseKind(alarms.Never)
		pass(time.Minute)
		pass(time.Minute)
		l.want("never: it can never run .*no worker has a GPU")
	})
}

func TestAnEntitysChangesShareAMessageAMinute(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		slow, failing := finding{entity: "shop:a", step: "search", channel: "run", size: 10}, finding{entity: "shop:a", step: "pay", channel: "outcome"}
		window := finding{entity: "shop:a", step: "search", channel: "location"}
		l.raise(slow)
		pass(10 * time.Second)
		slow.size = 30
		l.raise(failing, slow, window)
		pass(40 * time.Second)
		l.want("Alarm: anomaly in shop:a, step search")
		pass(20 * time.Second)
		l.end("normal", slow, window)
		pass(time.Minute)
		slow.size = 89
		l.raise(slow) // a relapse
		pass(afterEnd)
		l.end("normal", slow)
		l.end("given_up", failing)
		pass(afterEnd)
		l.want("Alarm", "Worse: .*search.*size 30\nAlarm: .*pay", "Resolved: .*search.*back to normal\nClosed: .*pay.*may not have recovered")
	})
}

func TestFurtherCasesShareAMessage(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		order := func(n int) finding {
			return finding{entity: "supplier:a", channel: "missing", id: fmt.Sprint("order:", n)}
		}
		for n := range 4 {
			l.raise(order(n))
			pass(2 * time.Minute)
		}
		l.end("came", order(2))
		l.want(`case order:0: .*More: http://console/ui/anomalies\?entity=supplier%3Aa&id=[\w-]{36}&step=delivery$`)
		pass(caseInterval - 5*time.Minute)
		l.want("order:0", "case order:1: [^\n]*\n[^\n]*case order:3: [^\n]*\nMore")
	})
}

func TestAlarmsThatAreNeverOpen(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		brief, moment := finding{entity: "supplier:a", channel: "run"}, finding{entity: "supplier:b", channel: "transition", id: "order:1"}
		l.raise(brief)
		l.end("normal", brief)
		pass(time.Minute)
		l.raise(moment, finding{entity: "jobs:s", step: "succeeded", channel: "sequence"}, finding{entity: "executor:fabric", step: CommandJob, channel: "outcome"})
		pass(afterEnd)
		l.raise(moment)
		pass(time.Minute)
		l.want("Alarm: anomaly in supplier:a", "supplier:b.*case order:1", "Resolved: anomaly in supplier:a")
		l.skip(time.Hour)
		l.raise(moment)
		pass(time.Minute)
		l.want("", "", "", "supplier:b")
	})
}

func TestARareStepIsSentOnceForAllItsCases(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		for i, steps := range [][]string{{"refund", "void"}, {"refund"}, {"void"}, {"refund", "fraud"}} {
			for _, step := range steps {
				l.raise(finding{entity: fmt.Sprint("order:", i), step: step, channel: "sequence", direction: "rare"})
			}
			pass(2 * time.Minute)
			l.skip(5 * day)
		}
		l.want("step refund.*step void", "^[^\n]*step fraud[^\n]*\nMore")
	})
}

func TestAnOldAlarmWaitsForAnotherDelivery(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		l.raise(finding{entity: "api:a", channel: "outcome", age: 2 * day}, finding{entity: "api:stopped", channel: "missing", age: 2 * day},
			finding{entity: "shop:a", channel: "outcome", age: 2 * day})
		pass(time.Minute)
		l.want()
		l.importEvents(0, call("api:a", time.Now().Add(-30*time.Hour), true))
		pass(time.Minute)
		l.want("^[^\n]*Alarm: anomaly in api:a[^\n]*\nMore", "^[^\n]*Alarm: anomaly in api:stopped[^\n]*\nMore")
	})
}

func TestALongMessageNamesEveryCase(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		var orders []finding
		for n := range 52 {
			orders = append(orders, finding{entity: fmt.Sprint("supplier:", n%40), channel: "missing", id: fmt.Sprintf("order:PO-%04d", n)})
		}
		l.raise(append(orders, finding{entity: "supplier:stopped", channel: "missing"})...)
		pass(time.Minute)
		if l.want("^[^\n]*supplier:stopped.*Also: "); strings.Count(l.messages()[0].Text, "order:PO-") != len(orders) {
			t.Errorf("the message is %s", l.messages()[0].Text)
		}
	})
}

func TestReminders(t *testing.T) {
	inLab(t, func(l *lab) {
		l.targets["ops"] = notify.Target{Alarms: true, Remind: entropy.Duration(14 * day)}
		l.start()
		l.raise(finding{entity: "supplier:a", channel: "missing", id: "order:1"})
		l.pass(time.Minute)
		for range 4 {
			l.skip(14 * day)
		}
		l.want("Alarm", "reminder Still open after 14 days: .*order:1", "after 28 days")
	})
	inLab(t, func(l *lab) {
		l.targets["ops"], l.dismissed = notify.Target{Alarms: true, Remind: entropy.Duration(time.Minute)}, true
		l.start()
		l.setWorker(jobs.WorkerLost)
		l.pass(afterEnd)
		l.want("Alarm")
	})
}

func TestAlarmsOfTheStatusRepeatAndEnd(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		gpus := []service.Alarm{alarms.New(alarms.GPUMissing, "w", "w lacks a GPU"), alarms.New(alarms.GPUMissing, "x", "x lacks a GPU")}
		l.setStatus(append(gpus, alarms.New(alarms.SinkBehind, "bus", "the bus is behind"))...)
		pass(time.Minute)
		l.setStatus(append(gpus, alarms.New(alarms.SinkBehind, "bus", "events wait"))...)
		l.skip(day)
		l.setStatus(gpus...)
		pass(afterEnd)
		l.skip(6 * day)
		l.want("w lacks a GPU\nAlarm: x lacks", "status Alarm: the bus is behind", "status Still open after .*: events wait", "resolved Resolved: this alarm has ended: .events wait.\n",
			"Still open .*w lacks.*x lacks")
	})
}

func TestAPairThatIsFormingSendsNothing(t *testing.T) {
	inLab(t, func(l *lab) {
		l.setStatus(alarms.New(alarms.Failover, "", "the witness does not answer"))
		l.start()
		l.pass(20 * time.Second)
		l.setStatus()
		l.pass(afterEnd)
		l.want()
	})
}

func TestAFailingTargetIsReportedToTheOthers(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		now := time.Now()
		for _, target := range []string{"ops", "mail", "recovered"} {
			l.n.failing.note(target, now.Add(-time.Minute), now, errors.New("no answer"))
		}
		l.n.failing.note("recovered", now, now, nil)
		l.n.failing.note("brief", now, now, errors.New("busy"))
		l.setStatus(l.n.Alarms(l.t.Context())...)
		pass(time.Minute)
		l.want("^[^\n]*notifications to mail have been failing .*no answer[^\n]*\nMore")
	})
}

func TestTheLimitOnlyPostponesOneSort(t *testing.T) {
	inLab(t, func(l *lab) {
		l.start()
		var want []string
		for i := range alarmsPerHour + maxGroups + 1 {
			l.raise(finding{entity: fmt.Sprint("feed:", i), channel: "outcome"})
			l.pass(lookInterval)
			want = append(want, fmt.Sprintf("feed:%d,", i))
		}
		l.raise(peer(entropy.ChannelSlow, "a"))
		l.pass(time.Minute)
		l.skip(time.Hour)
		l.want(append(want[:alarmsPerHour:alarmsPerHour], "limit More than 30", "w is slow", strings.Join(want[alarmsPerHour:], ".*"))...)
	})
}

func TestARebuildingAnalyzerResolvesNothing(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		l.raise(finding{entity: "supplier:a", channel: "outcome"})
		pass(time.Minute)
		l.must(l.watch.Relearn(l.t.Context(), func() error {
			l.setStatus(alarms.New(alarms.DiskLow, "", "little space"))
			l.pass(2 * afterEnd)
			return nil
		}))
		pass(afterEnd)
		l.want("Alarm: anomaly", "Alarm: little space")
	})
}

func TestACrashAfterARequestRepeatsNothing(t *testing.T) {
	inRunningLab(t, func(l *lab, pass func(time.Duration)) {
		brief := finding{entity: "supplier:a", channel: "outcome"}
		for range 2 {
			crash := l.armCrash()
			l.raise(brief)
			l.pass(lookInterval)
			l.end("normal", brief)
			crash()
			pass(afterEnd)
		}
		l.want("Alarm", "Resolved", "Alarm", "Resolved")
	})
}

func TestTheTablesFollowTheTargetsSettings(t *testing.T) {
	for tenant, want := range map[string][]string{"a": {"Alarm", "Resolved"}, "b": {"Alarm"}} {
		inLab(t, func(l *lab) {
			l.start()
			l.raise(peer(entropy.ChannelFailing, "a"))
			l.pass(time.Minute)
			l.targets["ops"] = notify.Target{Alarms: true, Tenants: []string{tenant}}
			l.start()
			l.end("normal", peer(entropy.ChannelFailing, "a"))
			l.pass(afterEnd)
			l.want(want...)
		})
	}
}

func TestAnUnusableFileCostsOneMessage(t *testing.T) {
	for _, content := range []string{"", `{"Format":1,"Ro`, `{"Format":3}`, `{"Format":2,"Told":{"ops":{}}}`, `{"Format":1,"Targets":{"ops":[{"Sent":true}]}}`} {
		inLab(t, func(l *lab) {
			l.skip(0)
			l.raise(finding{entity: "supplier:a", channel: "outcome"}, finding{entity: "supplier:b", channel: "outcome"})
			l.pass(time.Minute)
			l.stop()
			l.must(os.WriteFile(l.file(), []byte(content), 0o600))
			l.start()
			l.pass(time.Minute)
			l.want("supplier:a", "supplier:b", "supplier:a.*supplier:b")
		})
	}
}

// upgradeFrom restarts the lab with a file that release 0.5.0 wrote, and with alarms that it had handled. The files in
// testdata must not change: later releases have to read them.
func (l *lab) upgradeFrom(file string, open ...finding) {
	content, err := os.ReadFile(file)
	l.must(err)
	targets := l.targets
	l.targets = nil
	l.start()
	l.raise(open...)
	l.stop()
	l.must(os.WriteFile(l.file(), content, 0o600))
	l.targets = targets
	l.start()
	l.pass(2 * afterEnd)
}

func TestAnUpgradeRepeatsNoAlarm(t *testing.T) {
	inLab(t, func(l *lab) {
		runs, window := finding{entity: "supplier:a", channel: "run", size: 500}, finding{entity: "supplier:a", channel: "location"}
		l.upgradeFrom("testdata/incidents-1.json", runs, window)
		l.want()
		l.end("normal", window, runs)
		l.pass(afterEnd)
		l.want(`Resolved: anomaly in supplier:a, step delivery \(\w+\): it is back to normal`)
	})
}

// Release 0.5.0 had sent the order and a slow search, which has ended, but not the payments.
func TestAnUpgradeSendsOneMessage(t *testing.T) {
	inLab(t, func(l *lab) {
		l.setStatus(alarms.New(alarms.DiskLow, "", "little space"), alarms.New(alarms.WorkerMissing, "x", "x is missing"))
		l.upgradeFrom("testdata/incidents-1-cases.json", finding{entity: "supplier:acme", step: "placed", channel: "missing", id: "order:PO-2917"},
			finding{entity: "service:shop", step: "payment", channel: "outcome"}, ofJobs("nightly", "outcome"))
		l.want("^ops \\w+ (Alarm: [^\n]*(payment|nightly|little space|x is missing)[^\n]*\n){4}More")
	})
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
	want := []int32{0, 0, 0, 1, 1, 2, 2, 3}
	for i, cause := range []error{down, nil, down, down, down, nil, down, down} {
		if n.reportOutage(t.Context(), o, cause); calls.Load() != want[i] {
			t.Fatalf("%d messages after poll %d, want %d", calls.Load(), i, want[i])
		}
	}
}
