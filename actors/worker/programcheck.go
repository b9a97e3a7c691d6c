package worker

import (
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// programCheckAge is how long a successful check of a program also covers equal grants: about the time to take one claim.
const programCheckAge = 100 * time.Millisecond

// programCheck remembers the last grant whose program was found. The check switches accounts, which costs a dozen system
// calls, and a claim brings many members of one array. It is safe for concurrent use.
type programCheck struct {
	mu    sync.Mutex
	query [4]string // the array, the command's name, PATH and the working directory
	at    time.Time
}

// do calls check, unless an equal grant has just passed it.
func (c *programCheck) do(a *jobs.Assignment, check func() error) error {
	s := &a.Spec
	if a.Grant.Slots == 0 || s.Array == nil || len(s.Command) == 0 {
		return check()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	query := [...]string{string(s.Array.Of), s.Command[0], s.Env["PATH"], s.Cwd}
	if query == c.query && time.Since(c.at) < programCheckAge {
		return nil
	}
	err := check()
	if err == nil {
		c.query, c.at = query, time.Now()
	}
	return err
}
