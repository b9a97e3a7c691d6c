package fabric

import (
	"context"
	"errors"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/fabric/internal/overview"
)

// historyJobs limits how many recently ended jobs are loaded into the history at startup. It also limits the events
// that are read for each worker.
const historyJobs = 10_000

// loadHistory loads the history of jobs and workers from before this start.
func (c *Control) loadHistory(ctx context.Context) {
	jobs, err := c.journal.Ended(ctx, time.Now().Add(-jobs.MaxHistory), historyJobs)
	waiting, ierr := c.journal.Interrupted(ctx, historyJobs)
	byID := map[entropy.JobID]*entropy.Job{} // a job that is assigned meanwhile is read twice
	for _, j := range waiting {
		byID[j.ID] = j
	}
	err = errors.Join(err, ierr, c.journal.EachLeased(ctx, func(j *entropy.Job) error {
		byID[j.ID] = j
		return nil
	}))
	jobs = slices.AppendSeq(jobs, maps.Values(byID))
	workers, werr := c.journal.Workers(ctx)
	for _, w := range workers {
		page, err := c.journal.Events(ctx, entropy.EventFilter{Entity: core.Entity(core.KindWorker, string(w.ID)), Limit: historyJobs})
		if err == nil && len(page.Events) < historyJobs { // without all its events, the worker's history starts now
			c.history.LoadWorker(w.ID, page.Events)
		}
	}
	err = errors.Join(err, c.history.LoadRates(ctx, c.journal.EachRate))
	if (err != nil || werr != nil) && ctx.Err() == nil {
		c.cfg.Logger.Warn("cannot read earlier jobs; the history of hosts starts now", "error", err, "workers", werr)
	}
	c.history.Load(jobs, workers, c.system.Absences())
}

// History returns the jobs that each worker has run since the given time. It covers at most one day.
func (c *Control) History(since time.Time) jobs.History { return c.history.History(since) }

// dismissedFile lists the problems that users have dismissed from the console's overview.
const dismissedFile = "dismissed.json"

func (c *Control) overview() *overview.Overview {
	kinds := func() []service.Concern { return append(c.system.RejectedSends(), c.system.SlowStarts()...) }
	return overview.New(overview.Config{Service: c.Service(), Journal: c.journal.Reader, Analyzer: c.Entropy(), Problems: c.problems,
		Latest: c.system.Latest,
		Listed: c.listed, Idle: c.activity.Idle, Kinds: kinds, File: filepath.Join(c.cfg.DataDir, dismissedFile), Now: time.Now})
}

// workerURL is [Control.URL] with the host's name if the control plane listens on all addresses.
func (c *Control) workerURL() string {
	host, err := os.Hostname()
	if addr, ok := c.listener.Addr().(*net.TCPAddr); err != nil || !ok || !addr.IP.IsUnspecified() {
		return c.URL()
	}
	return strings.Replace(c.URL(), "127.0.0.1", host, 1)
}

// LoginURL returns a link that signs a browser in to the web console with the initial admin token. The link works once,
// and expires after ten minutes.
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
