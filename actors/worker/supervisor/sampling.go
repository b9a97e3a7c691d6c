package supervisor

import (
	"cmp"
	"context"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/meter"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// measured is a running program: a job's command, or its setup. It implements [meter.Job], and never changes.
type measured struct {
	meter    *meter.Meter
	tree     *tree
	as       *runas.Account
	report   report
	out, err *pipe
}

// AsOwner implements [meter.Job].
func (m *measured) AsOwner(f func() error) error { return m.as.Do(f) }

// Output implements [meter.Job].
func (m *measured) Output() int64 {
	if m.out == m.err {
		return m.out.moved.Load()
	}
	return m.out.moved.Load() + m.err.moved.Load()
}

// Report implements [meter.Job].
func (m *measured) Report() string {
	text := strings.TrimSpace(m.report.tail())
	return text[strings.LastIndexAny(text, "\r\n")+1:]
}

// begin registers a program that has just started.
func (m *measured) begin(e *Engine, a *jobs.Assignment) {
	m.meter.Attach(m, a.GPUs, m.tree.began)
	e.programs.Store(m.tree.id, m)
}

// end is called when the program's processes have ended.
func (m *measured) end(e *Engine) {
	if time.Since(m.tree.began) >= meter.MinAge && !e.children.noOrphans() {
		e.children.orphans() // reap the orphans that have exited
	}
	e.programs.Delete(m.tree.id)
	m.meter.Detach()
}

// addSample adds a running program's progress and latest resource sample to h.
func (e *Engine) addSample(h *entropy.Held) {
	r, ok := e.processOwner(h.AssignmentID)
	if !ok {
		return
	}
	if v, ok := e.programs.Load(r.item.Assignment.AssignmentID); ok {
		m, now := v.(*measured), time.Now()
		text := m.Report()
		m.meter.SeeReport(text, now)
		h.Progress, h.Sample = jobs.ParseProgress(text), m.meter.Sample(now)
	}
}

// sample measures the runs until the engine closes, and sleeps while there are none. Nothing waits for it, because
// reading /proc can block if the process being read is hung.
func (e *Engine) sample() {
	var next <-chan time.Time
	for begun := e.begun; ; {
		pause := meter.MinAge
		select {
		case <-e.closing:
			return
		case <-begun:
		case <-next:
			pause = e.sampleOnce()
		}
		if begun, next = nil, time.After(pause); e.Running() == 0 {
			begun, next = e.begun, nil
		}
	}
}

func (e *Engine) sampleOnce() (pause time.Duration) {
	var meters []*meter.Meter
	for _, r := range e.runs.Range {
		meters = append(meters, cmp.Or(r.(*run).call.host.Load(), r.(*run)).meter)
	}
	leaders, containers := map[int]*meter.Meter{}, map[entropy.AssignmentID]*meter.Meter{}
	for _, v := range e.programs.Range {
		if m := v.(*measured); m.tree.client {
			containers[m.tree.id] = m.meter
		} else {
			leaders[m.tree.leader] = m.meter
		}
	}
	self := os.Getpid()
	return e.sampler.Round(meters, func(pid, parent int) *meter.Meter {
		switch {
		case leaders[pid] != nil:
			return leaders[pid]
		case len(containers) > 0 && firstInside(pid):
			return containers[assignmentOf(pid, e.children.spool)]
		case parent == self && !e.children.leads(pid):
			return e.meterOfOrphan(pid)
		}
		return nil
	}, time.Now())
}

// meterOfOrphan returns the meter of the job that an orphaned process belongs to, or nil. The process has been
// reparented to the supervisor, and may already have exited.
func (e *Engine) meterOfOrphan(pid int) *meter.Meter {
	if m := e.sampler.Owner(pid); m != nil {
		return m
	}
	group, _ := unix.Getpgid(pid) // errors are ignored here and below: a failed lookup matches no run
	session, _ := unix.Getsid(pid)
	cgroups, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cgroup")
	_, cgroup, _ := strings.Cut(strings.TrimSpace(string(cgroups)), "0::")
	id, user := assignmentOf(pid, e.children.spool), userOf(pid)
	for _, v := range e.programs.Range {
		switch t := v.(*measured).tree; {
		case t.client:
		case t.leader == group, t.leader == session, t.id == id, t.user != 0 && t.user == user,
			t.cgroup != nil && cgroup != "" && strings.HasSuffix(t.cgroup.path, cgroup):
			return v.(*measured).meter
		}
	}
	return nil
}

// SeeGPUs adds the readings from one query of the host's GPUs, keyed by UUID, to the samples of the running jobs.
func (c *Client) SeeGPUs(ctx context.Context, readings map[string]jobs.GPUSample) error {
	return c.call(ctx, opGPUs, readings, nil)
}

func (e *Engine) seeGPUs(readings map[string]jobs.GPUSample) (any, error) {
	for _, v := range e.programs.Range {
		v.(*measured).meter.SeeGPUs(readings, time.Now())
	}
	return nil, nil
}
