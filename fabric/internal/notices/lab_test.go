package notices

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/fabric/internal/problems"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

var noon = time.Date(2027, 1, 5, 12, 0, 0, 0, time.UTC)

const day = 24 * time.Hour

// sent is a message that the notifier has requested.
type sent struct {
	To, Text string
	Fields   map[string]string
	Notice   *jobs.JobNotice
	at       time.Time
}

// lab runs the real ledger, analyzer, list and notifier in virtual time. It stands in for the journal and its actors.
type lab struct {
	entropy.Service
	t       *testing.T
	dir     string
	targets map[string]notify.Target
	ledger  *sqlite.Ledger
	watch   *live.Watcher
	n       *Notifier
	stop    func()

	mu        sync.Mutex
	status    []service.Alarm
	workers   []entropy.WorkerInfo
	job       entropy.Job // the only job
	never     bool        // it can never run
	dismissed bool        // all problems are
	actions   map[entropy.ActionID]time.Time
	sent      []sent
	requested func() error // if set, it is the result of a request that was recorded
}

// inLab runs a test with the target "ops". Its lab is not started yet.
func inLab(t *testing.T, test func(l *lab)) {
	t.Helper()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l := &lab{t: t, dir: dir, targets: map[string]notify.Target{"ops": {Alarms: true}}, actions: map[entropy.ActionID]time.Time{}, stop: func() {}}
		l.pass(time.Until(noon))
		var err error
		l.ledger, err = sqlite.Open(t.Context(), filepath.Join(dir, "ledger.db"))
		l.must(err)
		defer func() {
			l.stop()
			l.must(l.ledger.Close())
		}()
		test(l)
	})
}

// inRunningLab runs a test twice: once as it is, and once with a restart whenever time passes.
func inRunningLab(t *testing.T, test func(l *lab, pass func(time.Duration))) {
	t.Helper()
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restarts=", restarts), func(t *testing.T) {
			inLab(t, func(l *lab) {
				l.start()
				l.pass(time.Minute)
				test(l, func(d time.Duration) {
					if restarts {
						l.start()
					}
					l.pass(d)
				})
			})
		})
	}
}

func (l *lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *lab) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// skip lets much time pass quickly, while the control plane is down.
func (l *lab) skip(d time.Duration) {
	l.stop()
	l.pass(d)
	l.start()
	l.pass(time.Minute)
}

func (l *lab) file() string { return filepath.Join(l.dir, "incidents.json") }

// start starts the analyzer and the notifier, after stopping the earlier ones.
func (l *lab) start() {
	l.stop()
	ctx, cancel := context.WithCancel(l.t.Context())
	watch, err := live.Open(ctx, live.Config{Ledger: l.ledger, Memory: live.LeastMemory, Predict: live.PredictNone})
	l.must(err)
	started := time.Now()
	list := problems.New(problems.Config{Workers: l.Workers, Waiting: l.waiting, Alarms: watch.OpenAlarms,
		Status: func(context.Context) (entropy.Status, error) {
			st := entropy.Status{StartedAt: started}
			l.change(func() { alarms.Add(&st, l.status...) })
			return st, nil
		},
		Muted: func(ctx context.Context, entities []string) map[string]bool {
			muted, _ := watch.Muted(ctx, []entropy.Event{{ID: entities[0], EntityID: entities[0], TS: time.Now()}})
			return muted
		}})
	n := newNotifier(maps.Clone(l.targets))
	l.watch, l.n, n.sender = watch, n, new(notify.Sender)
	l.must(n.Connect(ctx, Config{Service: l, Ledger: l.ledger, IncidentsFile: l.file(), Ready: func() error { return nil }, Problems: list.Cached,
		Console: "http://console", Logger: slog.New(slog.DiscardHandler), Dismissed: func(*problems.Problem) (is bool) {
			l.change(func() { is = l.dismissed })
			return is
		}}))
	var running sync.WaitGroup
	for _, run := range []func(context.Context){watch.Run, n.watchAlarms, n.watchQueue} {
		running.Go(func() { run(ctx) })
	}
	l.stop = func() {
		cancel()
		running.Wait()
	}
	synctest.Wait()
}

// change calls f, which may use the state that the notifier reads.
func (l *lab) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func (l *lab) setStatus(all ...service.Alarm) { l.change(func() { l.status = all }) }

func (l *lab) setWorker(state jobs.WorkerState, returns ...time.Time) {
	l.change(func() {
		l.workers = []entropy.WorkerInfo{{ID: "w", State: state, LostAt: new(time.Now()), Returns: returns}}
	})
}

func (l *lab) Workers(context.Context) (all []entropy.WorkerInfo, _ error) {
	l.change(func() { all = l.workers })
	return all, nil
}

func (l *lab) waiting(context.Context) (all []jobs.Waiting, _ error) {
	l.change(func() { all = []jobs.Waiting{{Never: l.never, Job: l.job.ID, Jobs: 1}} })
	return all, nil
}

func (l *lab) Job(context.Context, entropy.JobID) (j *entropy.Job, _ error) {
	l.change(func() { j = new(l.job) })
	return j, nil
}

func (l *lab) Jobs(ctx context.Context, _ entropy.JobFilter) (entropy.JobPage, error) {
	j, err := l.Job(ctx, "")
	return entropy.JobPage{Jobs: []*entropy.Job{j}}, err
}

func (l *lab) Explain(context.Context, entropy.JobID) (x entropy.Explanation, _ error) {
	l.change(func() { x = entropy.Explanation{Never: l.never, Summary: "no worker has a GPU"} })
	return x, nil
}

func (l *lab) Action(_ context.Context, id entropy.ActionID) (info entropy.ActionInfo, err error) {
	if l.change(func() { info.CreatedAt = l.actions[id] }); info.CreatedAt.IsZero() {
		err = entropy.Errorf(entropy.CodeNotFound, "not found")
	}
	return info, err
}

func (l *lab) RequestAction(_ context.Context, r entropy.ActionRequest) (result entropy.ActionResult, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var e struct {
		ID    entropy.ActionID
		Attrs struct{ Args sent }
	}
	err = json.Unmarshal(r.Envelope, &e)
	m := e.Attrs.Args
	if m.at = time.Now(); m.Notice != nil {
		m.Text = m.Notice.Kind + ": " + m.Notice.Text
	}
	if l.actions[e.ID], l.sent = m.at, append(l.sent, m); l.requested != nil {
		err = l.requested()
	}
	return result, err
}

func (l *lab) messages() (all []sent) {
	l.change(func() { all = slices.Clone(l.sent) })
	return all
}

// want checks all messages so far.
func (l *lab) want(patterns ...string) {
	l.t.Helper()
	var got []string
	for _, m := range l.messages() {
		got = append(got, fmt.Sprintf("%s %s %s", m.To, m.Fields["kind"], m.Text))
	}
	if len(got) != len(patterns) {
		l.t.Fatalf("sent %q, want %q", got, patterns)
	}
	for i, p := range patterns {
		if !regexp.MustCompile("(?s)" + p).MatchString(got[i]) {
			l.t.Errorf("%q does not match %s", got[i], p)
		}
	}
}

// finding is an alarm that a test records in the analyzer's name.
type finding struct {
	entity, step, channel, direction, id string
	tags                                 map[string]string
	size                                 float64
	age                                  time.Duration
}

// peer returns an alarm about worker w, or about job j on it.
func peer(channel, tenant string) finding {
	f := finding{entity: "worker:w", step: "attempt@" + tenant, channel: channel, tags: map[string]string{"tenant": tenant, "worker": "w", "channel": channel}}
	if channel == analysis.ChannelStuck {
		f.entity = "job:j"
	}
	return f
}

// ofJobs returns an anomaly of the jobs with a name.
func ofJobs(name, channel string) finding {
	return finding{entity: "jobs:" + name, step: "attempt", channel: channel, tags: map[string]string{"tenant": "a"}}
}

func (l *lab) record(all []finding, typ string, attrs func(finding) any) {
	l.t.Helper()
	var events []entropy.Event
	for _, f := range all {
		text, err := json.Marshal(attrs(f))
		l.must(err)
		events = append(events, entropy.Event{ID: entropy.NewID(), TS: time.Now().Add(-f.age), Type: typ, EntityID: f.entity,
			CorrelationID: cmp.Or(f.id, "win:1"), Source: entropy.Source{System: "entropy"}, Tags: f.tags, Attrs: text})
	}
	l.must(l.watch.Raise(l.t.Context(), events)) // in one transaction, so that the notifier sees all or none
	synctest.Wait()
}

func (l *lab) raise(all ...finding) {
	l.t.Helper()
	l.record(all, analysis.EntropyDeviation, func(f finding) any {
		return analysis.DeviationAttrs{Step: cmp.Or(f.step, "delivery"), Channel: f.channel, Direction: f.direction, Bounded: true,
			At: time.Now().Add(-f.age), Window: analysis.TimeWindow{From: noon.Add(-f.age)}, Size: f.size, Why: []string{fmt.Sprint("size ", f.size)}}
	})
}

func (l *lab) end(how string, all ...finding) {
	l.t.Helper()
	l.record(all, analysis.EntropyRecovered, func(f finding) any {
		return analysis.RecoveredAttrs{Step: cmp.Or(f.step, "delivery"), Channel: f.channel, At: time.Now(), From: noon.Add(-f.age), How: how}
	})
}
