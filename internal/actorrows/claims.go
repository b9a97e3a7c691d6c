package actorrows

import (
	"strings"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// Prefixes of the Name and Work of a stored [jobs.ChildClaim]. Package claims documents them.
const (
	TimerName   = "timer:"
	AdoptedName = "adopted:"
	UniqueWork  = "~"
	ExactWork   = "="
)

// Keyed reports whether a claim is for a child that its actor may request again at any time, by a key or an ID.
func Keyed(c jobs.ChildClaim) bool {
	return !strings.HasPrefix(c.Name, TimerName) &&
		(strings.HasPrefix(c.Work, ExactWork) || strings.HasPrefix(c.Work, UniqueWork) || strings.HasPrefix(c.Name, AdoptedName))
}
