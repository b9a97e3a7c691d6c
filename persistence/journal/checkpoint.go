package journal

import (
	"context"
	"database/sql/driver"
	"errors"
	"strconv"

	"github.com/entropy-fabric/entropy/internal/retry"
)

// checkpointer runs WAL checkpoints in the background on its own connection, so that commits need not wait for them.
// If it falls behind, a commit runs the checkpoint itself; see backstop.
type checkpointer struct {
	*conn
	every   int           // WAL pages between two checkpoints
	pages   int           // the committer's estimate of the pages written since the last checkpoint
	due     chan struct{} // signaled to request a checkpoint
	stop    chan struct{}
	stopped chan struct{}
}

// backstop is the WAL length, in multiples of checkpointPages, at which a commit runs a checkpoint itself. SQLite can
// reset the WAL only when it is fully checkpointed, and under steady load only the committer can achieve that.
const backstop = 4

func newCheckpointer(ctx context.Context, cfg *Config) (*checkpointer, error) {
	w := new(writer)
	var err error
	if w.conn, err = connect(cfg.Path, modeWrite, cfg.synchronous()); err != nil {
		return nil, err
	}
	if err := w.tune(ctx, cfg); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return &checkpointer{conn: w.conn, every: cfg.checkpointPages, due: make(chan struct{}, 1), stop: make(chan struct{}), stopped: make(chan struct{})}, nil
}

// wrote accounts for a committed batch and requests a checkpoint if one is due. Only the committer calls it.
func (c *checkpointer) wrote(bytes int) {
	const perCommit, perPage = 8, 2048 // a commit touches about one page per index, and leaves pages half full
	if c.pages += perCommit + bytes/perPage; c.pages < c.every {
		return
	}
	c.pages = 0
	retry.Wake(c.due)
}

// run performs checkpoints until stop is closed. A failure loses no data, which is still in the WAL, but it is an
// early sign of a bad disk.
func (c *checkpointer) run(failed func(error)) {
	defer close(c.stopped)
	for {
		select {
		case <-c.stop:
			return
		case <-c.due:
			if err := c.each(context.Background(), "PRAGMA wal_checkpoint(PASSIVE)", nil, func([]driver.Value) error { return nil }); err != nil {
				failed(err)
			}
		}
	}
}

// end stops the checkpointer and waits for it to exit. It leaves the connection open.
func (c *checkpointer) end() {
	close(c.stop)
	<-c.stopped
}

// autocheckpoint returns the pragma that makes a commit run a checkpoint itself once the WAL has grown too long.
func autocheckpoint(cfg *Config) string {
	return "wal_autocheckpoint=" + strconv.Itoa(backstop*cfg.checkpointPages)
}
