package notices

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func call(entity string, at time.Time, failed bool) entropy.Event {
	return entropy.Event{ID: fmt.Sprint(entity, at.Unix()), TS: at, Type: "call", EntityID: entity, Source: entropy.Source{System: "shop"},
		Tags: map[string]string{"step": "charge", "outcome": map[bool]string{true: "failed", false: "succeeded"}[failed]}}
}

// importEvents imports a file, which replaces an earlier import unless that is 0. It returns the import's ID.
func (l *lab) importEvents(replaces int64, events ...entropy.Event) int64 {
	l.t.Helper()
	ctx, store := l.t.Context(), l.ledger.Imports(time.Now, l.watch.Relearn)
	begun, err := store.BeginImport(ctx, analysis.ImportSpec{File: "export.jsonl", Replaces: replaces})
	l.must(err)
	for part := range slices.Chunk(events, entropy.MaxIngest) {
		var obs []analysis.Observation
		for _, e := range part {
			body, err := json.Marshal(&e)
			l.must(err)
			obs = append(obs, analysis.Observation{Event: e, Body: body, Origin: "http:admin"})
		}
		_, _, err = store.RecordImport(ctx, begun.ID, time.Now(), obs, nil)
		l.must(err)
	}
	change, err := store.FinishImport(ctx, begun.ID)
	l.must(err)
	return change.ID
}

// armCrash lets the next request be recorded, but none return. The function that it returns restarts the lab with the
// file as it was at that request: all that is left after a crash, or that a standby has after a failover.
func (l *lab) armCrash() (crash func()) {
	var file []byte
	l.change(func() {
		l.requested = func() error {
			if file == nil {
				file, _ = os.ReadFile(l.file()) // without the file, the test fails on a repeated message
			}
			return errors.New("crashed")
		}
	})
	return func() {
		l.stop()
		if l.requested = nil; file != nil {
			l.must(os.WriteFile(l.file(), file, 0o600))
		}
		l.start()
	}
}

// story is a random sequence of what users and faults do to a lab.
type story struct {
	*lab
	rand     *rand.Rand
	exported time.Time       // the newest event's time
	failing  map[string]bool // by entity
	last     []entropy.Event // the latest import
	lastID   int64
	mutes    []string
	repeats  bool // a failover may have repeated a line in a larger message
}

var services = []string{"api:a", "api:b", "api:c"}

// export imports the calls and the orders since the last export. Some of the latest orders are never confirmed.
func (s *story) export() {
	s.last = nil
	for ; time.Since(s.exported) > time.Minute; s.exported = s.exported.Add(time.Minute) {
		at, recent := s.exported, time.Since(s.exported) < time.Hour
		for _, entity := range services {
			s.last = append(s.last, call(entity, at, recent && s.failing[entity]))
		}
		for i, step := range []string{"placed", "confirmed"} {
			if i == 0 || at.Before(noon) || s.rand.IntN(40) > 0 {
				s.last = append(s.last, entropy.Event{ID: fmt.Sprint(step, at.Unix()), TS: at.Add(time.Duration(i*(20+s.rand.IntN(20))) * time.Second),
					Type: "step.done", EntityID: "supplier:acme", CorrelationID: fmt.Sprint("order:", at.Unix()), Source: entropy.Source{System: "shop"},
					Tags: map[string]string{"step": step}})
			}
		}
	}
	if len(s.last) > 0 {
		s.lastID = s.importEvents(0, s.last...)
	}
}

// correct replaces the latest import with one in which a service's latest calls have the opposite outcome.
func (s *story) correct(entity string) {
	for i, e := range s.last {
		if e.EntityID == entity && s.exported.Sub(e.TS) < 20*time.Minute {
			s.last[i] = call(entity, e.TS, e.Tags["outcome"] != "failed")
		}
	}
	if len(s.last) > 0 {
		s.lastID = s.importEvents(s.lastID, s.last...)
	}
}

func (s *story) step() {
	ctx, entity, choice := s.t.Context(), services[s.rand.IntN(len(services))], s.rand.IntN(12)
	s.t.Log(time.Now().UTC().Format(time.TimeOnly), "step", choice, entity)
	switch choice {
	case 0, 1:
		s.correct(entity)
	case 2:
		m, err := s.watch.Mute(ctx, analysis.EntropyMute{Entity: entity, From: time.Now(), Until: time.Now().Add(time.Duration(1+s.rand.IntN(90)) * time.Minute)})
		s.must(err)
		s.mutes = append(s.mutes, m.ID)
	case 3:
		for ; len(s.mutes) > 0; s.mutes = s.mutes[1:] {
			s.must(s.watch.Unmute(ctx, s.mutes[0]))
		}
	case 4:
		s.skip(time.Duration(s.rand.IntN(600)) * time.Second)
	case 5:
		failover := s.armCrash()
		s.export()
		s.pass(lookInterval)
		s.repeats = true
		failover()
	case 6:
		s.targets[fmt.Sprint("new", len(s.targets)%4)] = notify.Target{Alarms: true, Remind: entropy.Duration(20 * time.Minute)}
		s.start()
	case 7:
		s.setWorker([]jobs.WorkerState{jobs.WorkerLost, jobs.WorkerAlive}[s.rand.IntN(2)])
		s.setStatus([]service.Alarm{alarms.New(alarms.DiskLow, "", "little space")}[:s.rand.IntN(2)]...)
	default:
		s.failing[entity] = !s.failing[entity]
		s.export()
	}
	s.pass(time.Duration(1+s.rand.IntN([]int{5, 90, 900}[s.rand.IntN(3)])) * time.Second)
}

// name identifies an anomaly as a reader would.
func name(entity, step, channel, id string) string {
	for fault, channels := range map[string]string{"missing": "late stalled", "run": "location shape spread tail"} {
		if slices.Contains(strings.Fields(channels), channel) {
			channel = fault
		}
	}
	return strings.Join([]string{entity, step, channel, id}, " ")
}

var messageLine = regexp.MustCompile(`^(Alarm|Worse|Resolved|Closed|Still open)[^:]*: (?:anomaly in (\S+), step (\S+) \((\w+)\)(?:, case (\S+))?:|(worker w|little space))`)

// believed adds up a target's messages. It leaves out the alarms that have no end.
func (s *story) believed(target string) map[string]bool {
	open := make(map[string]bool)
	for _, m := range s.messages() {
		for line := range strings.Lines(m.Text) {
			x := messageLine.FindStringSubmatch(line)
			if m.To != target || strings.HasPrefix(line, "More") || x != nil && slices.Contains([]string{"sequence", "transition", "unseen"}, x[4]) {
				continue
			}
			if x == nil {
				s.t.Fatalf("cannot read %q", line)
			}
			key := cmp.Or(x[6], name(x[2], x[3], x[4], x[5]))
			if (x[1] == "Alarm") == open[key] && !s.repeats {
				s.t.Errorf("%s believed that %s is open: %t, and got at %v: %s", target, key, open[key], m.at, line)
			}
			if open[key] = true; x[1] == "Resolved" || x[1] == "Closed" {
				delete(open, key)
			}
		}
	}
	return open
}

// open returns for each open problem whether a mute postpones it. It reads neither the list nor the notifier's tables.
func (s *story) open() map[string]bool {
	all, err := s.watch.Deviations(s.t.Context(), entropy.DeviationFilter{Open: true, Limit: 1000})
	s.must(err)
	mutes, err := s.watch.Mutes(s.t.Context())
	s.must(err)
	open := make(map[string]bool)
	for _, d := range all {
		if key := name(d.EntityID, d.Step, d.Channel, d.CaseID()); d.Bounded {
			muted := d.Muted || slices.ContainsFunc(mutes, func(m analysis.EntropyMute) bool { return m.Covers(d.EntityID, d.Step, time.Now()) })
			before, listed := open[key]
			open[key] = muted && (before || !listed)
		}
	}
	if len(s.workers) > 0 && s.workers[0].State == jobs.WorkerLost {
		open["worker w"] = false
	}
	if len(s.status) > 0 {
		open["little space"] = false
	}
	return open
}

// check waits until the open problems have not changed for longer than any message waits, and compares them with the messages.
func (s *story) check() (compared int) {
	open := s.open()
	for calm := time.Duration(0); calm < caseInterval+afterEnd; calm += time.Minute {
		s.pass(time.Minute)
		limited := slices.ContainsFunc(s.messages(), func(m sent) bool {
			return m.Fields["kind"] == "limit" && time.Since(m.at) < time.Hour && !strings.Contains(m.Text, "open incidents")
		})
		if now := s.open(); limited || !maps.Equal(now, open) {
			open, calm = now, 0
		}
	}
	for target := range s.targets {
		believed := s.believed(target)
		for key, postponed := range open {
			if !postponed && !believed[key] {
				s.t.Errorf("%s was not told of %s", target, key)
			}
		}
		for key := range believed {
			if _, is := open[key]; !is {
				s.t.Errorf("%s was not told of the end of %s", target, key)
			}
		}
		compared += len(believed)
	}
	return compared
}

// After any order of imports, corrections, mutes, restarts, failovers and new targets, each target's messages add up to
// the open problems, apart from the postponed ones.
func TestMessagesAddUpToTheOpenList(t *testing.T) {
	t.Parallel()
	compared := 0
	for seed := range testenv.Count[uint64](2, 200) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inLab(t, func(l *lab) {
				s := &story{lab: l, rand: rand.New(rand.NewPCG(seed, 0)), exported: noon.Add(-20 * time.Hour), failing: map[string]bool{"api:a": seed%2 == 0}}
				s.start()
				s.export()
				for range 2 {
					for range 15 {
						s.step()
					}
					compared += s.check()
				}
				for _, m := range s.messages() {
					l.t.Log(m.at.UTC().Format(time.TimeOnly), m.To, m.Text)
				}
			})
		})
	}
	if compared == 0 {
		t.Error("no target was told of anything")
	}
}
