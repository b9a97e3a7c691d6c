package journal

import (
	"fmt"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Report is the result of [VerifyFile] or [Reader.Verify]. It can be marshaled as JSON.
type Report struct {
	Path      string `json:"path"`
	ClusterID string `json:"cluster_id"`
	Epoch     uint64 `json:"epoch"`
	Seq       uint64 `json:"seq"` // the latest event checked

	Removed   uint64                   `json:"removed,omitempty"` // retention has removed the events up to this seq
	Events    uint64                   `json:"events"`
	Batches   uint64                   `json:"batches"` // sealed batches
	Jobs      uint64                   `json:"jobs"`
	Workers   uint64                   `json:"workers"`
	Tokens    uint64                   `json:"tokens"`
	Documents uint64                   `json:"documents"` // policies and the like
	States    map[entropy.State]uint64 `json:"states"`    // job counts by replayed state

	// Problems holds the first MaxProblems problems found. ProblemCount is the total.
	Problems     []Problem `json:"problems,omitempty"`
	ProblemCount uint64    `json:"problem_count"`

	// Findings summarizes the events of the first MaxFindings jobs, in submission order.
	Findings []JobFinding `json:"findings,omitempty"`
}

// The bounds of a [Report].
const (
	MaxProblems = 1_000
	MaxFindings = 10_000
)

// Problem is an inconsistency found by verification.
type Problem struct {
	Seq    uint64 `json:"seq,omitempty"`    // the affected event, if any
	Entity string `json:"entity,omitempty"` // the affected entity, if any
	What   string `json:"what"`
}

// String returns the problem as one line.
func (p Problem) String() string {
	var b strings.Builder
	if p.Seq > 0 {
		fmt.Fprintf(&b, "seq %d: ", p.Seq)
	}
	if p.Entity != "" {
		b.WriteString(p.Entity + ": ")
	}
	return b.String() + p.What
}

// JobFinding counts a job's lifecycle events.
type JobFinding struct {
	ID         entropy.JobID `json:"id"`
	State      entropy.State `json:"state"`
	Assigned   int           `json:"assigned"`             // attempts
	Started    int           `json:"started"`              // attempts that a worker acknowledged
	Lost       int           `json:"lost,omitempty"`       // attempts lost
	Failed     int           `json:"failed,omitempty"`     // attempts failed
	Released   int           `json:"released,omitempty"`   // attempts that a worker released
	Reattached int           `json:"reattached,omitempty"` // attempts resumed after a disconnection
	Late       int           `json:"late,omitempty"`       // completions accepted after their lease had ended
	Evidence   int           `json:"evidence,omitempty"`   // completions recorded and not applied
	Succeeded  int           `json:"succeeded"`            // accepted successes; must not exceed 1
	Terminal   int           `json:"terminal"`             // terminal events; must not exceed 1
}

// OK reports whether nothing is wrong.
func (r *Report) OK() bool { return r.ProblemCount == 0 }

// String returns a short, human-readable summary.
func (r *Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "journal %s\ncluster %s, epoch %d\n", r.Path, r.ClusterID, r.Epoch)
	fmt.Fprintf(&b, "%d events in %d sealed batches; %d jobs, %d workers, %d tokens\n", r.Events, r.Batches, r.Jobs, r.Workers, r.Tokens)
	for _, s := range entropy.States {
		if n := r.States[s]; n > 0 {
			fmt.Fprintf(&b, "  %-10s %d\n", s, n)
		}
	}
	if r.OK() {
		b.WriteString("every checksum, seal and position is right, and a replay gives the stored state byte for byte\n")
		return b.String()
	}
	fmt.Fprintf(&b, "%d problems\n", r.ProblemCount)
	for _, p := range r.Problems {
		fmt.Fprintf(&b, "  %s\n", p)
	}
	if n := r.ProblemCount - uint64(len(r.Problems)); n > 0 {
		fmt.Fprintf(&b, "  and %d more\n", n)
	}
	return b.String()
}

func (r *Report) problem(seq uint64, entity, format string, args ...any) {
	r.ProblemCount++
	if len(r.Problems) < MaxProblems {
		r.Problems = append(r.Problems, Problem{Seq: seq, Entity: entity, What: fmt.Sprintf(format, args...)})
	}
}

// count adds one event of the given type to the job's counters.
func (f *JobFinding) count(typ string, late bool) {
	switch typ {
	case entropy.JobAssigned:
		f.Assigned++
	case jobs.JobStarted:
		f.Started++
	case entropy.JobLost:
		f.Lost++
	case jobs.JobAttemptFailed, jobs.JobLateFailure:
		f.Failed++
	case entropy.JobReleased:
		f.Released++
	case jobs.JobReattached:
		f.Reattached++
	case entropy.JobEvidence:
		f.Evidence++
	case entropy.JobSucceeded:
		f.Succeeded++
		f.Terminal++
	case entropy.JobFailed, entropy.JobCanceled:
		f.Terminal++
	}
	if late && typ != entropy.JobEvidence {
		f.Late++
	}
}
