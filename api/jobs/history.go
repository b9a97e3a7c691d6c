package jobs

import (
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// History is what every worker ran over a span of time, for a picture of it. It is
// kept in memory: short attempts that follow each other at one place are one stint.
type History struct {
	From    time.Time       `json:"from"` // from here on it is whole
	To      time.Time       `json:"to"`   // now, by the control plane's clock
	Workers []WorkerHistory `json:"workers"`
	Control []Absence       `json:"control"` // when the control plane was away, the newest last
}

// WorkerHistory is what one worker ran.
type WorkerHistory struct {
	ID     core.WorkerID `json:"id"`
	Lanes  int           `json:"lanes"`  // how many attempts it ran at once, at most
	Stints []Stint       `json:"stints"` // by lane, the oldest first
	Away   []Absence     `json:"away"`   // when the fabric did not hear it, the newest last

	JoinedAt time.Time `json:"joined_at,omitzero"` // its first registration, if the journal still has it
}

// Stint is an attempt at its place, or several short ones in a row.
type Stint struct {
	ID    int64      `json:"id"`
	After int64      `json:"after,omitempty"` // of an attempt that took up what a lost one had begun: that one's stint
	Lane  int        `json:"lane"`            // from 0
	From  time.Time  `json:"from"`
	To    *time.Time `json:"to"`   // nil: it runs
	Jobs  int        `json:"jobs"` // how many attempts it stands for
	Job   core.JobID `json:"job"`  // the newest of them
	Name  string     `json:"name"` // "" where they have several
	End   AttemptEnd `json:"end,omitempty"`

	// Tenant owns the attempts, even after Job is pruned and its ID reused. It is not sent to clients.
	Tenant string `json:"-"`
}

// Absence is a span in which somebody was not there.
type Absence struct {
	From   time.Time  `json:"from"`
	To     *time.Time `json:"to"` // nil: it lasts
	Reason string     `json:"reason,omitempty"`
}

// MaxHistory is how far back a [History] goes.
const MaxHistory = 24 * time.Hour

// Waiting is why some jobs do not run yet, told once for all of them.
type Waiting struct {
	Hurdle
	State  State      `json:"state"`
	Jobs   int64      `json:"jobs"`
	Never  bool       `json:"never"`           // as the fabric is now, nothing could ever run them
	Oldest time.Time  `json:"oldest,omitzero"` // since when the one waits that goes first; zero: not known
	Job    core.JobID `json:"example"`         // that one; "": not known
}

// WaitingList is the answer to why jobs wait, the reason of most first.
type WaitingList struct {
	Waiting []Waiting `json:"waiting"`
}

// Rates is what became of jobs within a window of time that ends now.
type Rates struct {
	Submitted int64 `json:"submitted"`
	Succeeded int64 `json:"succeeded"`
	Failed    int64 `json:"failed"`
	Lost      int64 `json:"lost"` // attempts
}
