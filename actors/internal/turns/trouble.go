package turns

import (
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// The hurdle codes for an actor that waits because of its own kind's wakes.
const (
	hurdleStalled = "kind_stalled"
	hurdleFailing = "kind_failing"
)

// failures describes the wakes of a kind that have failed since its last commit.
type failures struct {
	count    int
	latest   *entropy.Job
	at       time.Time
	timedOut bool // the latest reached its run timeout
}

// noteEnd notes that a wake has ended. The caller holds s.mu.
func (s *slots) noteEnd(j *entropy.Job, now time.Time) {
	k := kindOf(j)
	if t := j.LastAttempt(); t != nil && t.Counted == jobs.CountFailure {
		s.failing[k] = failures{s.failing[k].count + 1, j, now, t.Reason == entropy.ReasonTimeout}
	} else {
		delete(s.failing, k)
	}
}

// trouble describes how the wakes of j's kind keep it waiting: one is stalled, or the recent ones have failed. It refers to
// such an actor with ref. If neither is the case, the hurdle's Text is "".
func (s *slots) trouble(j *entropy.Job, now time.Time, ref func(*entropy.Job) string) (h jobs.Hurdle, hint string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := kindOf(j)
	var worst *wake
	for _, x := range s.leased {
		if x.Stalled(now) && kindOf(x.job) == k && (worst == nil || x.job.Number < worst.job.Number) {
			worst = x
		}
	}
	if worst != nil {
		n := jobNumber(worst.job)
		hint = fmt.Sprintf("see entropy job %s and entropy logs %[1]s; if a turn or the program's start hangs, remove the cause, "+
			"and restart it with entropy retry %[1]s", n)
		if j.Spec.RunTimeout == 0 {
			hint += "; a run_timeout on the kind ends such turns"
		}
		hint += "; if its turns are only slow, ask an admin for more actor slots"
		return jobs.Hurdle{Code: hurdleStalled, Fix: "entropy logs " + n,
			Text: fmt.Sprintf("the kind's own wakes are stalled: actor %s has committed nothing for over five seconds", ref(worst.job))}, hint
	}
	if f := s.failing[k]; (f.count > 1 || f.timedOut) && now.Sub(f.at) < longWait {
		n := jobNumber(f.latest)
		return jobs.Hurdle{Code: hurdleFailing, Fix: "entropy logs " + n, Text: "the kind's recent wakes have failed, such as that of actor " + ref(f.latest)},
			fmt.Sprintf("see entropy job %s and entropy logs %[1]s, and remove the cause", n)
	}
	return h, ""
}
