package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// doctorLine is one element of the output of entropy doctor -o json.
type doctorLine struct{ Subject, Level, Finding, Advice string }

// proves I-4, H-12, H-3: doctor reports each problem with its severity and advice. The exit code shows whether any check failed.
func TestDoctor(t *testing.T) {
	well := entropy.Status{Version: programVersion(), Epoch: 1, Seq: 7, StartedAt: noon}
	ready := entropy.WorkerInfo{ID: "w1", State: jobs.WorkerAlive, AgentVersion: programVersion()}
	for name, c := range map[string]struct {
		change func(s *entropy.Status, f *fakeService)
		code   int
		want   []string // level, subject, finding and advice of one line
	}{
		"well": {func(*entropy.Status, *fakeService) {}, 0, []string{"ok", "its clock", "settled"}},
		"clock set": {func(s *entropy.Status, _ *fakeService) {
			s.ClockUnsettled = true
			alarms.Add(s, alarms.New(alarms.ClockUnsettled, "", "the wall clock was set forward by 2h0m0s"))
		}, 1, []string{"fail", "its clock", "unsettled: the wall clock was set forward by 2h0m0s", "timedatectl"}},
		"reworded alarms of the clock": {func(s *entropy.Status, _ *fakeService) {
			s.ClockUnsettled = true
			alarms.Add(s, alarms.New(alarms.ClockUnsettled, "", "time has jumped"), alarms.New(alarms.ClockJumped, "", "the clock jumped"))
		}, 1, []string{"fail", "its clock", "unsettled: time has jumped", "timedatectl"}},
		"reworded alarm of ClickHouse": {func(s *entropy.Status, _ *fakeService) {
			alarms.Add(s, alarms.New(alarms.ClickHouseDown, "", "the mirror is down"))
		}, 0, []string{"warn", "ClickHouse", "the mirror is down", "--clickhouse"}},
		"disk full": {func(s *entropy.Status, _ *fakeService) { s.ReadOnly = true }, 1, []string{"fail", "its journal", "read-only", "free disk space"}},
		"no bus": {func(s *entropy.Status, _ *fakeService) {
			s.Bus = &service.BusStatus{Address: "nats://hub:4222", Since: noon, Problem: "there is no connection"}
		}, 1, []string{"fail", "bus", "no action has reached an executor since 2", "--nats"}},
		"full bus": {func(s *entropy.Status, _ *fakeService) {
			s.Bus = &service.BusStatus{Embedded: true, Connected: true, Problem: "it has no room"}
		}, 1, []string{"fail", "bus", "not delivering messages: it has no room", "free disk space"}},
		"no worker": {func(_ *entropy.Status, f *fakeService) { f.workers = nil }, 0, []string{"warn", "workers", "no worker is accepting jobs", "entropy worker"}},
		"lost worker": {func(_ *entropy.Status, f *fakeService) {
			f.workers = append(f.workers, entropy.WorkerInfo{ID: "w2", State: jobs.WorkerLost})
		}, 0, []string{"warn", "workers", "1 lost", "entropy net check"}},
		"other version": {func(s *entropy.Status, _ *fakeService) { s.Version = "v9" }, 0, []string{"warn", "versions", "the control plane is v9", "upgrade"}},
		"unreachable": {func(_ *entropy.Status, f *fakeService) {
			f.errs = []error{entropy.Errorf(entropy.CodeUnavailable, "no answer").WithHint("entropy up starts one")}
		}, 1, []string{"fail", "control plane", "no answer", "entropy up starts one"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			b.service.workers = []entropy.WorkerInfo{ready}
			b.service.status = well
			c.change(&b.service.status, b.service)
			if code := b.run("doctor", "-o", "json", "--data", t.TempDir()); code != c.code {
				t.Errorf("exit %d, want %d: %s", code, c.code, b.stdout.String())
			}
			var all []doctorLine
			if err := json.Unmarshal(b.stdout.Bytes(), &all); err != nil {
				t.Fatal(err)
			}
			for _, f := range all {
				if f.Level == c.want[0] && f.Subject == c.want[1] && strings.Contains(f.Finding, c.want[2]) && (len(c.want) < 4 || strings.Contains(f.Advice, c.want[3])) {
					return
				}
			}
			t.Errorf("no line says %q: %s", c.want, b.stdout.String())
		})
	}
}
