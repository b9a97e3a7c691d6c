package fabric

import (
	"context"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// historyJobs is how many jobs of the last day are read for the history at the start.
const historyJobs = 10_000

// loadHistory reads what ran before this start.
func (c *Control) loadHistory(ctx context.Context) {
	jobs, err := c.journal.Ended(ctx, time.Now().Add(-entropy.MaxHistory), historyJobs)
	if err == nil {
		err = c.journal.EachLeased(ctx, func(j *entropy.Job) error {
			jobs = append(jobs, j)
			return nil
		})
	}
	workers, werr := c.journal.Workers(ctx)
	if (err != nil || werr != nil) && ctx.Err() == nil {
		c.cfg.Logger.Warn("cannot read earlier jobs; the history of hosts starts now", "error", err, "workers", werr)
	}
	c.history.Load(jobs, workers, c.system.Absences())
}

// History returns what every worker ran since a time, at most a day ago.
func (c *Control) History(since time.Time) entropy.History { return c.history.History(since) }

// LoginURL returns the address of the console with a code that signs one browser in as
// the holder of the first admin token, once, within ten minutes.
func (c *Control) LoginURL() (string, error) {
	text, err := identity.ReadSecretFile(filepath.Join(c.cfg.DataDir, AdminTokenFile))
	if err != nil {
		return "", err
	}
	token, err := identity.Parse(text)
	if err != nil {
		return "", err
	}
	code, _, err := c.auth.LoginCode(token.ID)
	return c.URL() + "/#login=" + code, err
}
