package meter

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/internal/host/system"
)

// The sampling interval grows with the cost of a round, which keeps sampling well below 1 % of a core.
const (
	minInterval    = time.Second
	maxInterval    = 30 * time.Second
	perProcess     = 25 * time.Millisecond
	perHostProcess = 300 * time.Microsecond
	perMiB         = 5 * time.Millisecond // pause between two readings of shared memory, per MiB of mappings
	maxMemoryPause = 5 * time.Minute

	// A process that belongs to no job is rechecked in its first few rounds, because it may still become a container's
	// first process. After that it is checked rarely, in case its PID was reused.
	firstRounds   = 3
	recheckRounds = 30
)

// Sampler reads the processes of all jobs of a supervisor. The zero value is ready. One goroutine
// calls Round; Owner is safe for concurrent use.
type Sampler struct {
	owners sync.Map // *Meter by pid

	fs      procFS
	foreign map[int]int // by pid: for how many rounds a process has belonged to no job
	walked  int64       // see family.readMemory
}

// Roots finds the job of a process whose parent belongs to no job, such as a job's first process. It returns the job's
// meter, or nil.
type Roots func(pid, parent int) *Meter

// Owner returns the meter of the job that a process belonged to in the last sampling round, or nil.
func (s *Sampler) Owner(pid int) *Meter {
	v, _ := s.owners.Load(pid)
	m, _ := v.(*Meter)
	return m
}

// Round samples the meters that are due, and returns the pause before the next round.
func (s *Sampler) Round(meters []*Meter, roots Roots, now time.Time) time.Duration {
	s.forgetOthers(meters)
	if !slices.ContainsFunc(meters, func(m *Meter) bool { job, _ := m.due(now); return job != nil }) {
		s.foreign = nil
		return minInterval
	}
	s.discover(roots)
	interval := minInterval + time.Duration(len(s.foreign))*perHostProcess
	pause := min(time.Duration(s.walked>>20)*perMiB, maxMemoryPause)
	s.walked = 0
	for _, m := range meters {
		s.sample(m, now, pause)
		interval += time.Duration(len(m.family.processes)) * perProcess
	}
	return min(interval, maxInterval) + rand.N(minInterval/4) // add jitter, so that samples do not align with a job's own loop
}

func (s *Sampler) sample(m *Meter, now time.Time, pause time.Duration) {
	job, reaped := m.due(now) // call this before reading the processes, so that none is counted twice
	if job == nil {
		return
	}
	m.SeeReport(job.Report(), now)
	r, ended := m.family.read(&s.fs, job)
	for _, pid := range ended {
		s.owners.Delete(pid)
	}
	if len(m.family.processes) == 0 {
		return
	}
	memory, walked := m.family.readMemory(&s.fs, job, now, pause)
	r.memory, s.walked = memory, s.walked+walked
	r.add(reaped)
	m.record(job, r, now)
}

// forgetOthers drops the processes of jobs that have ended.
func (s *Sampler) forgetOthers(meters []*Meter) {
	running := make(map[any]bool, len(meters))
	for _, m := range meters {
		running[m] = true
	}
	for pid, m := range s.owners.Range {
		if !running[m] {
			s.owners.Delete(pid)
		}
	}
}

// discover adds the host's new processes to their jobs.
func (s *Sampler) discover(roots Roots) {
	foreign := make(map[int]int, len(s.foreign))
	var find func(pid int) *Meter
	find = func(pid int) *Meter {
		if m := s.Owner(pid); m != nil || foreign[pid] > 0 {
			return m
		}
		rounds := s.foreign[pid]
		if foreign[pid] = rounds + 1; rounds >= firstRounds && (rounds+pid)%recheckRounds != 0 {
			return nil
		}
		p, ok := s.fs.stat(pid)
		if !ok {
			return nil
		}
		m := find(p.parent)
		if m == nil {
			m = roots(pid, p.parent)
		}
		if m != nil {
			delete(foreign, pid)
			s.owners.Store(pid, m)
			m.family.processes = append(m.family.processes, process{pid: pid, parent: p.parent, started: p.started})
		}
		return m
	}
	for _, pid := range system.Processes() {
		find(pid)
	}
	s.foreign = foreign
}
