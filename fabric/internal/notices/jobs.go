package notices

import (
	"context"
	"fmt"
	"maps"
	"os"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// gather is how long to wait before checking an array, so that members that end close together cause only one check.
	gather = 200 * time.Millisecond
	// saveInterval is how often the notifier saves the time up to which it has handled ended jobs, and retries failed requests.
	saveInterval = 5 * time.Second
	// overlap is how far before the saved time the scan at startup begins, because jobs can be committed out of
	// timestamp order.
	overlap = time.Minute
	// lookBack is how far back to scan at startup if no progress is saved, as after a restore or failover.
	lookBack = 24 * time.Hour
)

// dueReport names a job or array that may have ended or, with stop, may be held by its MaxFailures.
type dueReport struct {
	id   entropy.JobID
	stop bool
}

// reported returns the ID of the job or array for which a notification may be due now that j has ended. For an array
// member, that is the array. It returns "" if j is unfinished or requests no notification.
func reported(j *entropy.Job) entropy.JobID {
	switch {
	case j.Spec.Notify == "" || !j.State.Terminal():
		return ""
	case j.Spec.Array != nil:
		return j.Spec.Array.Of
	}
	return j.ID
}

func (n *Notifier) follow(batch []core.Change) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range batch {
		var id entropy.JobID
		switch state := batch[i].State.(type) {
		case *entropy.Job:
			before, _ := batch[i].Before.(*entropy.Job)
			if causedStop(state) && !causedStop(before) {
				id = state.Spec.Array.Of
				n.due[dueReport{id, true}] = true
			}
			if state.State.Terminal() && (before == nil || !before.State.Terminal()) {
				id, n.dirty = reported(state), true
			}
		case *jobs.Array: // an array can also end when its uncreated members are canceled
			if state.Spec.Notify != "" {
				id = state.ID
			}
		}
		if id == "" {
			continue
		}
		n.due[dueReport{id: id}] = true
		retry.Wake(n.wake)
	}
}

// reportJobs requests notifications for jobs as they end. It first catches up on those that ended before the last
// shutdown.
func (n *Notifier) reportJobs(ctx context.Context) {
	ticker := time.NewTicker(saveInterval)
	defer ticker.Stop()
	caughtUp, save := n.sender == nil, true
	for {
		var err error
		if !caughtUp {
			err = n.catchUp(ctx)
			caughtUp = err == nil
		}
		if err == nil {
			err = n.reportDue(ctx, save && n.sender != nil)
		}
		if err != nil && ctx.Err() == nil {
			n.conf.Logger.Warn("cannot request notifications; retrying", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			save = true
		case <-n.wake:
			save = false
			_ = retry.Sleep(ctx, gather) // the next round checks ctx
		}
	}
}

func (n *Notifier) catchUp(ctx context.Context) error {
	since := time.Now().Add(-lookBack)
	if text, err := os.ReadFile(n.file); err == nil {
		if at, err := time.Parse(time.RFC3339Nano, strings.TrimSpace(string(text))); err == nil && at.Before(time.Now()) {
			since = at.Add(-overlap)
		}
	}
	return n.journal.EachPast(ctx, since, false, func(j *entropy.Job) error {
		n.mu.Lock()
		defer n.mu.Unlock()
		if causedStop(j) {
			n.due[dueReport{j.Spec.Array.Of, true}] = true
		}
		if id := reported(j); id != "" {
			n.due[dueReport{id: id}] = true
		}
		n.dirty = true
		return nil
	})
}

// reportDue requests notifications for the jobs in n.due. If that succeeds and save is true, it updates the timestamp
// in n.file as needed, so that a restart need not scan those jobs again.
func (n *Notifier) reportDue(ctx context.Context, save bool) (err error) {
	began := time.Now()
	n.mu.Lock()
	due, moved := n.due, n.dirty
	n.due, n.dirty = make(map[dueReport]bool), moved && !save
	n.mu.Unlock()
	for r := range due {
		if err = n.report(ctx, r); err != nil {
			break
		}
		delete(due, r)
	}
	if err == nil && save && (moved || !n.resave.IsZero() && began.After(n.resave)) {
		if n.resave = (time.Time{}); moved {
			n.resave = began.Add(overlap)
		}
		err = atomicfile.Write(n.file, []byte(began.UTC().Format(time.RFC3339Nano)+"\n"), 0o600)
	}
	if err != nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		maps.Copy(n.due, due)
		n.dirty = true
	}
	return err
}

// wanted reports whether a job or array has ended with an outcome for which it requests a notification.
func wanted(j *entropy.Job) bool {
	failed := j.State == entropy.Failed || j.Array != nil && j.Array.States[entropy.Failed] > 0
	return j.Spec.Notify != "" && j.State.Terminal() && (failed || j.Spec.NotifyOn != jobs.NotifyOnFail)
}

func (n *Notifier) report(ctx context.Context, r dueReport) error {
	ctx = jobs.WithOriginal(ctx, true) // a retry has its own notification
	id := r.id
	j, err := n.conf.Service.Job(ctx, id)
	switch {
	case entropy.ErrorCode(err) == entropy.CodeNotFound:
		return nil
	case err != nil || !r.stop && !wanted(j):
		return err
	case n.sender == nil:
		n.conf.Logger.Error("a job cannot be reported, because there are no notification targets any more", "job", id, "target", j.Spec.Notify)
		return nil
	case r.stop:
		return n.reportStop(ctx, j)
	}
	return n.request(ctx, &message{command: CommandJob, cause: fmt.Sprint(id, " ", j.CreatedAt.UnixMilli(), " ", j.FinishedAt.UnixMilli()),
		entity: core.Entity(entropy.KindJob, string(id)), tenant: j.TenantName(), args: map[string]any{"job_id": id}})
}
