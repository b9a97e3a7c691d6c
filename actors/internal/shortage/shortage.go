// Package shortage defines the question to the scheduler about the capacity for which a queued job waits.
package shortage

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Query asks what a queued job waits for, and which jobs have held that for at least Long. Actors in actor slots
// count however briefly they have held them. The reply is a [Report].
type Query struct {
	ID   entropy.JobID
	Long time.Duration
}

// Report describes the capacity for which a queued job waits. It names no job of another tenant.
type Report struct {
	Hurdle jobs.Hurdle // its Text is "" if the job waits for something other than capacity
	Advice string      // how to get an actor slot for it, or ""

	Actors []entropy.JobID // the named actors of its tenant that hold that capacity, the oldest first
	Stuck  int             // how many of them have held it for long
	Jobs   []entropy.JobID // its tenant's other jobs that have held it for long, the oldest first

	ForeignActors, ForeignJobs int // how many such holders belong to other tenants
}
