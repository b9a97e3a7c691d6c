package missing

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/presence"
)

const day = 24 * time.Hour

// machine is a worker whose history a test writes through its events.
type machine struct {
	entropy.WorkerInfo
	Machines
	t   *testing.T
	now time.Time
}

func newMachine(t *testing.T, gpus ...jobs.Device) *machine {
	m := &machine{t: t, now: time.Date(2027, 1, 4, 9, 0, 0, 0, time.UTC)}
	m.ID = "w"
	m.boot(gpus...)
	return m
}

func (m *machine) apply(events []jobs.WorkerEvent) {
	if err := m.Apply(events[0]); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) boot(gpus ...jobs.Device) {
	events, _, err := m.Register(jobs.Registration{Nonce: entropy.NewID(), KeyHash: "k", BootID: "b", SpoolID: "s", Slots: 1, Devices: gpus}, m.now)
	if err != nil {
		m.t.Fatal(err)
	}
	m.apply(events)
}

func (m *machine) mark(event string) { m.apply(m.Mark(event, "", entropy.Operation{}, m.now)) }

// after lets time pass, and checks the text of the alarms.
func (m *machine) after(d time.Duration, want string) {
	m.t.Helper()
	m.now = m.now.Add(d)
	var got []string
	for _, a := range m.Machines.Alarms([]entropy.WorkerInfo{m.WorkerInfo}, nil, m.now) {
		got = append(got, a.Text)
	}
	if strings.Join(got, "\n") != want {
		m.t.Errorf("alarms %q, want %q", got, want)
	}
}

func TestALostWorkerIsMissingUntilItIsRemoved(t *testing.T) {
	m := newMachine(t)
	m.mark(jobs.WorkerWentLost)
	m.after(time.Hour, "")
	m.after(day, "worker w has been missing since 2027-01-04")
	m.after(400*day, "worker w has been missing since 2027-01-04")
	m.EnrollmentChanged(&auth.Enrollment{ID: "w", Revoked: true, Freed: true})
	m.after(0, "")
	if w := m.MarkRemoved([]entropy.WorkerInfo{m.WorkerInfo})[0]; w.State != jobs.WorkerLeft {
		t.Errorf("a removed worker is %s", w.State)
	}
}

func TestAStoppedWorkerIsMissingAfterAWeek(t *testing.T) {
	m := newMachine(t)
	m.mark(jobs.WorkerDeparted)
	m.after(6*day, "")
	m.after(day, "worker w has been missing since 2027-01-04")
	if got := m.Machines.Alarms([]entropy.WorkerInfo{m.WorkerInfo}, map[entropy.WorkerID]time.Time{"w": m.now.Add(-day)}, m.now); got != nil {
		t.Errorf("despite a heartbeat yesterday: %v", got)
	}
	m.Labels = map[string]string{presence.LabelTemporary: "yes"}
	m.after(400*day, "")
}

func TestALaptopComesAndGoes(t *testing.T) {
	m := newMachine(t)
	const night = 16 * time.Hour
	for i, away := range []time.Duration{time.Minute, night, night, night, 3 * day} {
		if m.mark(jobs.WorkerWentLost); presence.LossExpected(&m.Worker) != (i > 2) {
			t.Errorf("loss %d is misjudged after the returns %v", i, m.Returns)
		}
		if m.after(away, ""); i == 1 {
			m.boot()
		} else {
			m.mark(jobs.WorkerReturned)
		}
	}
	m.mark(jobs.WorkerWentLost)
	m.after(7*day, "worker w has been missing since 2027-01-09")
	m.boot()
	m.after(14*day, "")
	if m.mark(jobs.WorkerWentLost); presence.LossExpected(&m.Worker) {
		t.Error("a loss is expected after two steady weeks")
	}
}

func TestMissingGPUs(t *testing.T) {
	a, b := jobs.Device{UUID: "a"}, jobs.Device{Index: 1, UUID: "b"}
	m := newMachine(t, a, jobs.Device{Index: 2, UUID: "mig1", Parent: "b"}, jobs.Device{Index: 3, UUID: "mig2", Parent: "b"})
	m.boot(a, b)
	m.after(0, "")
	m.Devices[0].Aside = "broken fan"
	m.boot()
	m.boot()
	m.after(0, "worker w is missing GPU 0, GPU 1")
	b.UUID = "replacement"
	m.boot(b)
	m.after(0, "worker w is missing GPU 0")
	m.boot(a, b)
	if m.after(0, ""); m.Devices[0].Aside == "" {
		t.Error("a drained GPU has returned to service")
	}
}
