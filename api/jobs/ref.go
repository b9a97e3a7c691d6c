package jobs

import "github.com/entropy-fabric/entropy/api/core"

// Ref is a reference to a job or an array, as a user types it.
type Ref struct {
	// Text is tried in this order: as an ID, a number (17; 17.3 or 17_3 for member 3 of array 17), a shortened ID, a named
	// actor (KIND/NAME), a job's name, "last" and a schedule's name. "#17" is only ever a number.
	// An array with an index means the latest run of that member; see [WithOriginal].
	Text string
	// Unique refuses a name that several jobs share, instead of choosing the caller's newest, and ignores schedules.
	// The generated ID of a member then means that run, and its custom ID is refused if the member was retried.
	Unique bool
	// Optional accepts an ID that no job has, such as that of a pruned job. The result then has an ID but no job.
	Optional bool
}

// Resolved is the job or array that a [Ref] means.
type Resolved struct {
	ID   core.JobID `json:"id"`
	Job  *Job       `json:"job,omitempty"`  // nil only with Ref.Optional
	Note string     `json:"note,omitempty"` // tells the user how the job was chosen, if the reference could mean another
}
