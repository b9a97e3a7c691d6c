package peers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// loss is a job that failed permanently on a failing worker.
type loss struct {
	Job  entropy.JobID
	Name string
	// Manual excludes the job from the suggested retry command. It is set for an actor, which would spawn its jobs
	// again, and for a scheduled run, which may be outdated or overlap another. It is also set for a job without a
	// number, because the command lists jobs by number.
	Manual bool `json:",omitempty"`
}

const (
	maxLosses = entropy.MaxBatch
	maxNamed  = 20
)

func lossOf(j *entropy.Job) *loss {
	return &loss{j.ID, nameOf(j), j.Spec.Actor || j.Spec.Labels[schedules.LabelSchedule] != "" || j.Number == 0}
}

// nameOf returns the shortest name that commands accept for a job.
func nameOf(j *entropy.Job) string {
	if j.Number == 0 {
		return string(j.ID)
	}
	return fmt.Sprint(j.Number)
}

func (r *record) lose(o *outcome) {
	if s := r.seat; o.Lost != nil && len(s.lost) < maxLosses && !slices.ContainsFunc(s.lost, func(l loss) bool { return l.Job == o.Job }) {
		s.lost = append(s.lost, *o.Lost)
	}
}

// loseAll adds r's permanently failed jobs to the list that the worker's alarm shows. Besides the failures that count
// against the worker (r.Strikes), it adds those from the same arrays that were excused at first.
func (r *record) loseAll() {
	for i := range r.outcomes {
		if o := &r.outcomes[i]; o.Verdict != broken && o.Array != "" && slices.ContainsFunc(r.Strikes, func(x outcome) bool { return x.Array == o.Array }) {
			r.lose(o)
		}
	}
	for i := range r.Strikes {
		r.lose(&r.Strikes[i])
	}
}

// noteRetry records that the given job has been retried as a new job.
func (m *Monitor) noteRetry(old entropy.JobID) {
	if m.retried.add(old); len(m.braked) > 0 {
		m.brakes = nil // a new brake set prompts the caller to save the state
	}
}

func (m *Monitor) unretried(s *seat) []loss {
	s.lost = slices.DeleteFunc(s.lost, func(l loss) bool { return m.retried.has(l.Job) })
	return s.lost
}

// advice says which jobs an alarm has affected and what to do about them, or returns "".
func (m *Monitor) advice(a *Alarm) string {
	if a.Channel != entropy.ChannelFailing && a.Channel != analysis.ChannelFast {
		return ""
	}
	s := m.tenants[a.Tenant].seats[a.Worker]
	if a.Channel == analysis.ChannelFast {
		return "it gets more jobs until you drain it; " + s.fastAdvice()
	}
	return m.failingAdvice(s, "repair or drain it, then run")
}

// failingAdvice returns the advice for a failing worker. The argument run is the text that introduces the retry command.
func (m *Monitor) failingAdvice(s *seat, run string) string {
	var parts []string
	for _, r := range s.records {
		if len(r.Doubtful) > 0 {
			parts = append(parts, fmt.Sprintf("check the results of %s that succeeded implausibly fast (%s)",
				human.Count(len(r.Doubtful), "trial job"), human.Some(r.Doubtful, maxNamed)))
		}
	}
	return strings.Join(append(parts, m.cost(s, run)...), "; ")
}

// cost describes the jobs that failed permanently on a failing worker and have not been retried. The suggested retry
// command lists them by number, so that it cannot select other jobs.
func (m *Monitor) cost(s *seat, run string) (parts []string) {
	var numbers, manual []string
	for _, l := range m.unretried(s) {
		if l.Manual {
			manual = append(manual, l.Name)
		} else {
			numbers = append(numbers, l.Name)
		}
	}
	if len(s.lost) == maxLosses {
		parts = append(parts, fmt.Sprintf("only the first %d failed jobs are listed", maxLosses))
	}
	if len(manual) > 0 {
		parts = append(parts, fmt.Sprintf("%s of actors or schedules failed there, to retry singly if still needed (%s)",
			human.Count(len(manual), "run"), human.Some(manual, maxNamed)))
	}
	if len(numbers) > 0 {
		slices.SortFunc(numbers, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
		parts = append(parts, fmt.Sprintf("it has cost %s; %s them again with: entropy retry --failed %s --dependents --yes",
			human.Count(len(numbers), "job"), run, slurm.JoinRanges(numbers)))
	}
	return parts
}

// jobSet holds at least the newest maxOpen jobs that were added.
type jobSet struct{ now, old map[entropy.JobID]bool }

func (s *jobSet) add(id entropy.JobID) {
	if s.now == nil || len(s.now) >= maxOpen {
		s.now, s.old = make(map[entropy.JobID]bool), s.now
	}
	s.now[id] = true
}

func (s *jobSet) has(id entropy.JobID) bool { return s.now[id] || s.old[id] }
