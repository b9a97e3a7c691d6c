package jobs

import (
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// History is a timeline, for display, of the attempts that each worker ran. Concurrent attempts appear in separate
// rows, called lanes. To limit memory use, consecutive short attempts in one lane are merged into one [Stint].
type History struct {
	From    time.Time       `json:"from"` // the history is complete from this time
	To      time.Time       `json:"to"`   // now, by the control plane's clock
	Workers []WorkerHistory `json:"workers"`
	Control []Absence       `json:"control"` // control plane outages, oldest first
}

// WorkerHistory is the timeline of one worker.
type WorkerHistory struct {
	ID     core.WorkerID `json:"id"`
	Lanes  int           `json:"lanes"`  // peak number of concurrent attempts
	Stints []Stint       `json:"stints"` // by lane, the oldest first
	Away   []Absence     `json:"away"`   // periods when the worker was unreachable, oldest first

	JoinedAt time.Time `json:"joined_at,omitzero"` // its first registration, if the journal still has it
}

// Stint is one bar of a timeline: an attempt, or several consecutive short ones.
type Stint struct {
	ID    int64      `json:"id"`
	After int64      `json:"after,omitempty"` // ID of the stint whose lost attempt this one replaced
	Lane  int        `json:"lane"`            // timeline row, from 0
	From  time.Time  `json:"from"`
	To    *time.Time `json:"to"`   // nil while running
	Jobs  int        `json:"jobs"` // number of attempts merged
	Job   core.JobID `json:"job"`  // job of the latest attempt
	Name  string     `json:"name"` // job name; "" if the names differ
	End   AttemptEnd `json:"end,omitempty"`

	// Tenant owns the attempts, even after Job is pruned and its ID reused. It is not sent to clients.
	Tenant string `json:"-"`
}

// Absence is a period in which a worker or the control plane was unavailable.
type Absence struct {
	From   time.Time  `json:"from"`
	To     *time.Time `json:"to"` // nil while the absence continues
	Reason string     `json:"reason,omitempty"`

	// What became of the worker's jobs that the caller may see. Only GET /v1/history sets these.
	Kept      int           `json:"kept,omitempty"`      // kept running
	Restarted int           `json:"restarted,omitempty"` // started a new attempt
	Lost      int           `json:"lost,omitempty"`      // did neither, so far
	Delay     core.Duration `json:"delay,omitzero"`      // the longest time from a loss to the new attempt
}

// MaxHistory is how far back a [History] goes.
const MaxHistory = 24 * time.Hour

// Waiting summarizes the jobs that are waiting for the same reason.
type Waiting struct {
	Hurdle
	State  State      `json:"state"`
	Jobs   int64      `json:"jobs"`
	Never  bool       `json:"never"`           // the jobs can never run on the cluster as currently configured
	Oldest time.Time  `json:"oldest,omitzero"` // when the first job in line began to wait; zero if unknown
	Job    core.JobID `json:"example"`         // the first job in line; "" if unknown
}

// WaitingList lists the reasons why jobs are waiting, most common first.
type WaitingList struct {
	Waiting []Waiting `json:"waiting"`
}

// Rates counts job submissions and outcomes in a time window that ends now.
type Rates struct {
	Submitted int64 `json:"submitted"`
	Succeeded int64 `json:"succeeded"`
	Failed    int64 `json:"failed"`
	Lost      int64 `json:"lost"` // counts attempts, not jobs
}
