package journal

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Liveness records when each worker was last heard from, so that this survives a restart (L-3). It is not part of
// the event history: each save replaces the previous one.
type Liveness struct {
	Listening time.Duration                      `json:"listening"`      // a clock that runs only while the control plane can receive heartbeats
	Heard     map[entropy.WorkerID]time.Duration `json:"heard"`          // each worker's last contact, on the Listening clock
	Seen      map[entropy.WorkerID]time.Time     `json:"seen,omitempty"` // each worker's last contact, by the wall clock
	Away      []jobs.Absence                     `json:"away,omitempty"` // the control plane's outages, oldest first
	SavedAt   time.Time                          `json:"-"`              // wall clock, set by SaveLiveness

	// Extended holds the time, on the Listening clock, at which each extended lease counts as renewed.
	Extended map[entropy.AssignmentID]time.Duration `json:"extended,omitempty"`
}

// SaveLiveness stores l with the next batch and returns once it is durable. It writes no event. It returns the same
// errors as Append.
func (j *Journal) SaveLiveness(ctx context.Context, l Liveness) error {
	record, err := json.Marshal(&l)
	if err != nil {
		return err
	}
	return j.submit(ctx, &request{liveness: string(record), bytes: len(record)})
}

// LoadLiveness returns the most recently saved Liveness, or the zero value.
func (r *Reader) LoadLiveness(ctx context.Context) (l Liveness, err error) {
	err = r.with(ctx, func(c *conn) error {
		row, err := c.one(ctx, "SELECT saved_ms, record FROM liveness WHERE one=1")
		if err != nil || row == nil {
			return err
		}
		l.SavedAt = time.UnixMilli(num(row[0])).UTC()
		return json.Unmarshal([]byte(str(row[1])), &l)
	})
	return l, err
}

// ForgetHeard clears the workers' last contact times in the journal at path, which must not be open. The next start
// then treats every worker as just heard from, so each lease gets a full TTL.
func ForgetHeard(path string) error {
	c, err := connect(path, modeWrite, synchronous)
	if err != nil {
		return openError(path, err)
	}
	return errors.Join(c.run("UPDATE liveness SET record = json_remove(record, '$.heard')"), c.Close())
}
