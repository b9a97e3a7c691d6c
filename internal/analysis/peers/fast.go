package peers

import (
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/fisher"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/joblabel"
	"github.com/entropy-fabric/entropy/internal/format/shell"
)

// haste is the evidence that a tenant's jobs succeed implausibly fast on a worker. Its exported fields are saved.
type haste struct {
	Works []hastyWork
	Runs  int       // number of runs that the newest alarm covers
	Since time.Time // when the first of those runs started

	unsaved bool
}

// hastyWork describes a group of similar jobs whose runs on one worker were implausibly short. It is kept after its
// alarm ends, so that those runs are not learned as normal when they are read from the journal again.
type hastyWork struct {
	Work          Work
	Takes, Others time.Duration // how long the jobs take on this worker, and at least how long on others
	Last          time.Time
	Over          bool // the worker is no longer under suspicion for this work
	Unconfirmed   bool // the suspicion rests only on older runs; no other worker has run these jobs since
}

const maxHastyWorks = 64

func (h *haste) find(k Work) *hastyWork {
	if i := slices.IndexFunc(h.Works, func(x hastyWork) bool { return x.Work == k }); i >= 0 {
		return &h.Works[i]
	}
	return nil
}

// foundHasty adds the job group k to its worker's alarm about implausibly fast runs, and raises the alarm if it is new.
func (m *Monitor) foundHasty(s *seat, k Work, p *pace, others time.Duration, peers int, now time.Time) {
	h, since := &s.haste, time.Unix(0, p.since)
	h.Works = slices.DeleteFunc(h.Works, func(x hastyWork) bool { return x.Work == k })
	h.Works = append(h.Works[max(0, len(h.Works)-maxHastyWorks+1):], hastyWork{Work: k, Takes: p.longest(), Others: others, Last: now})
	if s.fast == nil {
		h.Runs = 0
	}
	if h.Runs == 0 || since.Before(h.Since) {
		h.Since = since
	}
	if h.Runs, h.unsaved = h.Runs+p.streak, true; s.fast != nil {
		return
	}
	chance := fisher.Exact(leastRuns, leastRuns, 0, peers)
	s.fast = &alarm{Channel: analysis.ChannelFast, Tenant: k.Tenant, Worker: s.worker, from: now, p: chance, limit: chance, n: p.streak,
		examples: []string{"job/" + string(p.job)}}
	s.fast.Why = fmt.Sprintf("jobs such as %s succeed on it within %s, while the same work has taken at least %s on other workers",
		joblabel.Of(string(p.job), p.number, k.Name), p.longest().Round(time.Millisecond), rounded(others))
	m.raise(s.fast, now)
}

// paced checks a successful run on a worker that may have been flagged as implausibly fast. On a flagged worker,
// another short run is added to the alarm's count, and a normal run ends the alarm. paced reports whether the run may
// be used as a sample of normal durations.
func (m *Monitor) paced(s *seat, k Work, w *work, x *sample, j *entropy.Job, now time.Time) bool {
	p := w.paces[x.worker]
	if p == nil {
		return true
	}
	if p.job, p.number = j.ID, j.Number; !p.hasty {
		return true
	}
	others, runs := w.othersTake(x.worker, nil)
	normal := runs > 0 && !implausible(x.took, others)
	if h := s.haste.find(k); h != nil {
		normal = normal || runs == 0 && x.took >= h.Others/slowFactor
		h.Last, h.Over, s.haste.unsaved = now, normal, true
	}
	if normal {
		*p = pace{job: j.ID, number: j.Number}
		p.add(x)
		m.end(&s.fast, endedNormal, "its jobs take as long as on other workers; "+s.fastAdvice(), now)
	} else if s.fast != nil {
		s.fast.raised = now
		s.haste.Runs++
	}
	return normal
}

// fastAdvice says how many results are in doubt, and how to find them.
func (s *seat) fastAdvice() string {
	h := &s.haste
	if h.Since.IsZero() { // the start time is unknown after a failover
		return "check all of its recent results"
	}
	// Suggest sacct because, unlike "entropy jobs", it filters by worker and lists array members. TZ is set because
	// sacct parses times in the local zone. The command lists all tenants' jobs, because an admin is not notified of
	// other tenants' alarms about this worker until the incident ends.
	return fmt.Sprintf("%s may have done nothing so far; check the results of all that this lists: TZ=UTC %s", human.Count(h.Runs, "job"),
		shell.Words("entropy", "sacct", "-aX", "-N", string(s.worker), "-s", "CD",
			"-S", h.Since.UTC().Format("2006-01-02T15:04:05"), "-E", "now", "-o", "JobID%20,JobName,Account,User,Elapsed"))
}

// wasHasty reports whether an earlier run is one of the implausibly short runs that raised an alarm.
func (m *Monitor) wasHasty(k Work, x *sample) bool {
	t := m.tenants[k.Tenant]
	if t == nil || t.seats[x.worker] == nil {
		return false
	}
	h := t.seats[x.worker].haste.find(k)
	return h != nil && x.took < h.Others/slowFactor
}

// loadHaste restores a worker's timing state for the job groups that were still implausibly fast when the state was saved.
func (m *Monitor) loadHaste(s *seat, saved haste) {
	s.haste = saved
	for _, h := range saved.Works {
		if h.Over {
			continue
		}
		w, p := m.works.get(h.Work), &pace{hasty: true}
		if p.add(&sample{took: h.Takes}); w.paces == nil {
			w.paces = make(map[entropy.WorkerID]*pace)
		}
		if w.paces[s.worker] = p; h.Unconfirmed {
			w.unconfirmed = s.worker
		}
		m.works.recurring.put(h.Work, w)
	}
}

// forgetHaste discards the timings that caused a worker's "fast" alarm, so that further short runs raise a new alarm.
func (m *Monitor) forgetHaste(s *seat) {
	for i := range s.haste.Works {
		if h := &s.haste.Works[i]; !h.Over && !slices.Contains(s.adopted.Fast, h.Work) {
			h.Over, s.haste.unsaved = true, true
			delete(m.works.get(h.Work).paces, s.worker)
		}
	}
}

// doubtful reports whether a trial job succeeded too fast to show that its worker is repaired. It compares the job with
// similar ones on other workers. If there are none, it uses their runs of all the job groups that are throttled on this
// worker.
func (m *Monitor) doubtful(r *record, trial *outcome, now time.Time) bool {
	if !r.accused() {
		return false
	}
	scope := r.scope()
	if !scope.Has(trial.Work) || !trial.on(r.gpus()) {
		return false
	}
	var same, covered []time.Duration
	for _, p := range m.peersOf(r, now) {
		for _, o := range p.attempts {
			switch {
			case p.suspect || o.failed() || o.Verdict == underWay && o.Took < leastReal:
			case o.Work == trial.Work:
				same = append(same, o.Took)
			case scope.Has(o.Work):
				covered = append(covered, o.Took)
			}
		}
	}
	if len(same) > 0 {
		return implausible(trial.Took, slices.Min(same))
	}
	slices.Sort(covered)
	return len(covered) > 0 && implausible(trial.Took, covered[len(covered)/2])
}
