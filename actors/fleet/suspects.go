package fleet

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Suspects distinguishes faulty GPUs from faulty jobs. A GPU is suspected when its last
// suspectAfter jobs have failed, and jobs of the same kinds have succeeded on other GPUs
// and failed on none. Suspects remembers the last maxRuns runs that used a GPU, in memory
// only, and is safe for concurrent use.
//
// Deprecated: the control plane no longer uses it. Instead, it restricts a GPU only for the user whose jobs fail on it.
type Suspects struct {
	mu   sync.Mutex
	runs []deviceRun // oldest first
}

// deviceRun is how an attempt ended on one GPU.
type deviceRun struct {
	device Suspect
	job    entropy.JobID
	kind   string // the job's kind; see kindOf
	failed bool
}

// Suspect is a GPU of a worker.
type Suspect struct {
	Worker entropy.WorkerID
	UUID   string
}

const (
	suspectAfter = 3
	maxRuns      = 1000
)

// Ended records the outcome of a job's attempt on its GPUs. If a GPU should now be taken out of service, it returns
// that GPU and the reason.
func (s *Suspects) Ended(j *entropy.Job, lease *jobs.Lease, failed bool) (found Suspect, why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	kind := kindOf(&j.Spec)
	for _, g := range lease.GPUs {
		if g.UUID != "" {
			s.runs = append(s.runs, deviceRun{Suspect{lease.WorkerID, g.UUID}, j.ID, kind, failed})
		}
	}
	if n := len(s.runs) - maxRuns; n > 0 {
		s.runs = slices.Delete(s.runs, 0, n)
	}
	for _, r := range s.runs { // recheck earlier failures: a success on another GPU may complete the evidence
		if r.kind != kind || !r.failed {
			continue
		}
		if jobs := s.blames(r.device); jobs != nil {
			s.runs = slices.DeleteFunc(s.runs, func(o deviceRun) bool { return o.device == r.device }) // reset the GPU's history for its return to service
			return r.device, fmt.Sprintf("jobs %s failed on it in a row, while similar jobs succeed on other workers", strings.Join(jobs, ", "))
		}
	}
	return Suspect{}, ""
}

// blames returns the jobs that failed because of a GPU, or nil if the jobs themselves may be at fault.
func (s *Suspects) blames(d Suspect) (jobs []string) {
	for _, r := range slices.Backward(s.runs) {
		switch {
		case r.device != d || slices.Contains(jobs, string(r.job)):
			continue
		case !r.failed || !s.wellElsewhere(r.kind, d):
			return nil
		}
		if jobs = append(jobs, string(r.job)); len(jobs) == suspectAfter {
			return jobs
		}
	}
	return nil
}

// wellElsewhere reports whether jobs of a kind succeed on other GPUs, without exception.
func (s *Suspects) wellElsewhere(kind string, d Suspect) (well bool) {
	for _, r := range s.runs {
		if r.kind == kind && r.device != d {
			if r.failed {
				return false
			}
			well = true
		}
	}
	return well
}

// kindOf returns a key that is equal for jobs that differ only in their arguments: the members of an array, or jobs
// that run the same program, such as "python train.py".
func kindOf(s *entropy.JobSpec) string {
	if s.Array != nil {
		return "array " + string(s.Array.Of)
	}
	text := strings.Join(s.Command, " ")
	for _, shell := range []string{"sh -c ", "bash -c ", "/bin/sh -c ", "/bin/bash -c "} {
		text = strings.TrimPrefix(text, shell)
	}
	program := slices.DeleteFunc(strings.Fields(text), func(w string) bool { return strings.HasPrefix(w, "-") })
	return strings.Join([]string{s.Tenant, s.Image, s.Handler, strings.Join(program[:min(2, len(program))], " ")}, "\x00")
}
