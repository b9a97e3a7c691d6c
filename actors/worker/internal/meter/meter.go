// Package meter measures the resource use and activity of running jobs. It reads /proc, and needs
// neither root nor cgroups. Jobs younger than [MinAge] are not sampled.
package meter

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Job is the program that a [Meter] measures. Its methods may be called from any goroutine.
type Job interface {
	// AsOwner calls f with the rights of the job's account.
	AsOwner(f func() error) error
	// Output returns how many bytes the program has written to standard output and error.
	Output() int64
	// Report returns the text of the program's latest progress report, or "".
	Report() string
}

const (
	// MinAge is how long a job runs before its first sample.
	MinAge = time.Second
	// staleAfter is the age at which a sample no longer describes a job.
	staleAfter = 2 * time.Minute
)

// A job is active if it exceeds one of these rates. Light polling stays below them.
const (
	activeCPU     = 0.03      // cores
	activeRead    = 128 << 10 // bytes per second; each start of a program reads several KiB
	activeWritten = 256       // bytes per second
	// burst tolerates short spikes. A job counts as active only once its use beyond a rate adds up to more than this
	// many seconds of use at that rate.
	burst = 2
)

// threshold is a leaky bucket that detects when resource use exceeds a rate. CPU time advances in coarse ticks, so
// comparing each sample with the rate would mistake light polling for activity.
type threshold float64

func (t *threshold) exceeded(used, rate float64, elapsed time.Duration) bool {
	if *t = max(0, *t+threshold(used/rate-elapsed.Seconds())); *t <= burst {
		return false
	}
	*t = 0
	return true
}

// Meter holds the measurements of one assignment. The zero value is ready. It is safe for
// concurrent use, and no method waits for /proc.
type Meter struct {
	family family

	mu       sync.Mutex
	job      Job // nil while no program runs
	attached time.Time
	reaped   counters // CPU time of the processes that the supervisor has reaped
	gpus     []gpu

	at            time.Time // time of the newest sample; zero before the first
	last          reading
	total         counters
	cpus          float64
	peak          int64
	output        int64
	earlierOutput int64 // bytes of output from the job's setup
	report        string
	reports       int64

	active                      time.Time
	computing, reading, writing threshold
}

// Attach starts measuring a program: the job's setup, or its command. The start counts as activity.
func (m *Meter) Attach(job Job, shares []jobs.GPUShare, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.job, m.attached, m.active = job, now, now
	for _, share := range shares[len(m.gpus):] {
		m.gpus = append(m.gpus, gpu{share: share, since: now})
	}
}

// Detach ends the measurement of the attached program.
func (m *Meter) Detach() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.output = m.earlierOutput + m.job.Output()
	m.job, m.earlierOutput = nil, m.output
}

// Reaped adds the CPU time of a process that the supervisor has reaped.
func (m *Meter) Reaped(u *unix.Rusage) {
	m.AddCPU(time.Duration(u.Utime.Nano()), time.Duration(u.Stime.Nano()))
}

// AddCPU adds CPU time that no sample includes.
func (m *Meter) AddCPU(user, system time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reaped.add(counters{user: user, system: system})
}

// due returns the attached program and the CPU time of its reaped processes, or nil if the program is younger than [MinAge].
func (m *Meter) due(now time.Time) (Job, counters) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now.Sub(m.attached) < MinAge {
		return nil, counters{}
	}
	return m.job, m.reaped
}

// SeeReport counts a progress report if it differs from the previous one. An empty report is ignored, because it means
// that the job is rewriting the file.
func (m *Meter) SeeReport(text string, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if text != "" && text != m.report {
		m.report, m.active = text, now
		m.reports++
	}
}

func (m *Meter) record(job Job, r reading, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	elapsed := min(now.Sub(m.at), now.Sub(m.attached))
	if job != m.job || elapsed <= 0 {
		return
	}
	before, output := m.total, m.earlierOutput+job.Output()
	m.total.raise(r.counters)
	computes := m.computing.exceeded((r.cpu() - m.last.cpu() - r.helpers.cpu()).Seconds(), activeCPU, elapsed)
	reads := m.reading.exceeded(float64(r.read-m.last.read-r.helpers.read), activeRead, elapsed)
	writes := m.writing.exceeded(float64(r.written-m.last.written-r.helpers.written), activeWritten, elapsed)
	if computes || reads || writes || output > m.output || m.usesGPU(now) {
		m.active = now
	}
	m.cpus = (m.total.cpu() - before.cpu()).Seconds() / elapsed.Seconds()
	m.at, m.last, m.peak, m.output = now, r, max(m.peak, r.memory), output
}

// Sample returns the newest measurements, or nil if no program has run for [MinAge].
func (m *Meter) Sample(now time.Time) *jobs.Sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.job == nil || now.Sub(m.attached) < MinAge {
		return nil
	}
	s := &jobs.Sample{Output: new(m.earlierOutput + m.job.Output()), Reports: m.reports}
	for i := range m.gpus {
		s.GPUs = append(s.GPUs, m.gpus[i].sample(now))
	}
	if m.at.After(m.attached) && now.Sub(m.at) < staleAfter {
		s.CPUs, s.CPUTime = new(float64(int64(m.cpus*1000))/1000), new(entropy.Duration(m.total.cpu()))
		s.Quiet = new(entropy.Duration(max(0, m.at.Sub(m.active)).Truncate(time.Millisecond)))
		m.addSizes(s, m.last.memory)
	}
	return s
}

func (m *Meter) addSizes(s *jobs.Sample, memory int64) {
	if memory > 0 {
		s.Memory = &memory
	}
	if m.last.hasIO {
		s.Read, s.Written = new(m.total.read), new(m.total.written)
	}
}

// Summarize sets the CPU time of an assignment that has ended, and the summary of its samples.
func (m *Meter) Summarize(u *jobs.Usage, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	used := m.reaped
	used.add(m.last.dropped)
	if m.total.cpu() > used.cpu() { // this happens for a container, whose processes the supervisor does not reap
		used = m.total
	}
	u.UserCPU, u.SystemCPU = entropy.Duration(used.user), entropy.Duration(used.system)
	if m.at.IsZero() && len(m.gpus) == 0 {
		return
	}
	u.Sampled = &jobs.Sample{Output: new(m.output)}
	m.addSizes(u.Sampled, m.peak)
	for i := range m.gpus {
		u.Sampled.GPUs = append(u.Sampled.GPUs, m.gpus[i].summary(now))
	}
}
