package fabric

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/persistence/journal"
	"github.com/entropy-fabric/entropy/persistence/ledger/clickhouse"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// ArchiveDir in a data directory has the events that the journal no longer has.
const ArchiveDir = "archive"

// pruneFile in a data directory says what the retention removed last, and under which
// version of the policy.
const pruneFile = "prune.json"

// operationsKept is how long a call is known that somebody may repeat, once the retention
// removes anything.
const operationsKept = 30 * 24 * time.Hour

// unnamedKept is how long content is kept that nothing names: it may be about to be named.
const unnamedKept = 24 * time.Hour

// pruned is what is kept of the last run.
type pruned struct {
	entropy.PruneReport
	Policy uint64 `json:"policy"` // its version
	// FilesBefore is when the newest job ended whose files have ever gone before it.
	FilesBefore time.Time `json:"files_before"`
	Applied     expiries  `json:"applied,omitempty"`
}

// FilesGoneBefore returns before which time jobs have ended whose files the retention has
// removed from a data directory, while the jobs stay; zero: it never did.
func FilesGoneBefore(dir string) (time.Time, error) {
	p, err := readNote[pruned](dir, pruneFile)
	if err != nil || p == nil {
		return time.Time{}, err
	}
	return p.FilesBefore, nil
}

// pruning is the state of the retention.
type pruning struct {
	sync.Mutex
	last    pruned
	running bool
}

// Prune implements the retention: what is older or more than the policy says goes. A dry
// run says what would; else it begins in the background, and Pruned says how it went.
func (c *Control) Prune(ctx context.Context, r entropy.PruneRequest) (entropy.PruneReport, error) {
	if r.ClockIsRight {
		c.pruning.Lock()
		c.age.confirm()
		c.pruning.Unlock()
	}
	if r.DryRun {
		return c.pruneToTheEnd(ctx, true)
	}
	why := c.clockHeld()
	c.pruning.Lock()
	defer c.pruning.Unlock()
	if c.pruning.running {
		return entropy.PruneReport{Running: true}, nil
	}
	if why != "" {
		return entropy.PruneReport{}, entropy.Errorf(entropy.CodeConflict, "%s", why).WithHint("correct the clock with NTP, or if it is already correct, run: entropy prune --clock-is-right")
	}
	c.pruning.running = true
	select {
	case c.pruneNow <- struct{}{}:
	default: // it is about to
	}
	return entropy.PruneReport{Running: true}, nil
}

// Pruned returns what the last run removed, or that one is under way.
func (c *Control) Pruned() entropy.PruneReport {
	c.pruning.Lock()
	defer c.pruning.Unlock()
	r := c.pruning.last.PruneReport
	r.Running = c.pruning.running
	return r
}

// runPrune applies the retention once a day, and when somebody asks for it.
func (c *Control) runPrune(ctx context.Context) {
	for least := time.Minute; ; {
		c.pruning.Lock()
		wait := time.Until(c.pruning.last.At.Add(24 * time.Hour))
		c.pruning.Unlock()
		day := time.NewTimer(min(max(wait, least), 24*time.Hour))
		least = time.Hour
		select {
		case <-ctx.Done():
			day.Stop()
			return
		case <-day.C:
			if !c.mayRemove("jobs and events") {
				continue
			}
		case <-c.pruneNow:
		}
		c.pruning.Lock()
		c.pruning.running = true
		c.pruning.Unlock()
		r, err := c.pruneToTheEnd(ctx, false)
		if err != nil && ctx.Err() == nil {
			c.cfg.Logger.Error("pruning did not finish", "error", err)
			r.Note, r.Failed = err.Error(), true
		}
		c.pruning.Lock()
		if err != nil {
			c.pruning.last.Policy = 0 // the next run must look at all output again
		}
		c.pruning.last.PruneReport, c.pruning.running = r, false
		c.pruning.Unlock()
	}
}

// prune applies the retention as of a time.
func (c *Control) prune(ctx context.Context, now time.Time, dry bool) (r entropy.PruneReport, err error) {
	r = entropy.PruneReport{DryRun: dry, At: now.UTC()}
	policy, err := c.system.Policy(ctx)
	if err != nil {
		return r, err
	}
	keep := &policy.Retention
	if len(keep.Rules) == 0 && keep.Actions == 0 {
		r.Note = "no retention is set: everything is kept"
		return r, nil
	}
	c.pruning.Lock()
	since := time.Time{}
	if last := &c.pruning.last; last.Policy == policy.Version && !last.At.After(now) {
		since = last.At
	}
	c.pruning.Unlock()
	s, err := c.choose(ctx, keep, now, since)
	if err != nil {
		return r, err
	}
	upto, note, err := c.prunable(ctx, s)
	if r.Note = note; err != nil {
		return r, err
	}
	cut := journal.Cut{Upto: upto, Gone: s.gone, Archive: c.dir.Join(ArchiveDir), Check: func() error { return c.samePolicy(ctx, policy.Version) },
		Lock: c.system.RemovalLock(), Files: func(jobs []*entropy.Job) error { return c.dropFiles(jobs, &r) }}
	if keep.NoArchive {
		cut.Archive = ""
	}
	if err := c.journal.Narrow(ctx, cut); err != nil {
		return r, err
	}
	if !dry {
		c.pruning.Lock()
		c.pruning.last.Applied = c.pruning.last.Applied.with(keep, now)
		c.pruning.Unlock()
	}
	if err := c.dropExpiredOutput(ctx, s, cut, &r); err != nil {
		return r, err
	}
	if dry {
		gone, err := c.journal.Weigh(ctx, cut)
		r.Jobs, r.Actions, r.Events = gone.Jobs, gone.Actions, gone.Events
		if err == nil {
			err = c.dropUnnamed(ctx, journal.Unnamed{NoFiles: s.noFiles, Gone: cut.Gone, Events: gone.Seq}, cut, &r)
		}
		return r, err
	}
	if err := c.removeSelected(ctx, s, cut, &r); err != nil {
		return r, err
	}
	c.cfg.Logger.Info("removed what is older than the retention", "jobs", r.Jobs, "actions", r.Actions, "events", r.Events, "outputs", r.Outputs, "files", r.Files, "bytes", r.Bytes)
	return r, c.notePruned(r, policy.Version, s.filesTo)
}

// removeSelected cuts the journal, then removes the files that nothing names any more.
func (c *Control) removeSelected(ctx context.Context, s *selection, cut journal.Cut, r *entropy.PruneReport) error {
	if len(s.gone)+len(s.noFiles)+r.Outputs > 0 && c.reserve.release(forPrune) {
		cut.ArchiveEvents = lowDiskEvents
	}
	gone, err := c.journal.Cut(ctx, cut)
	if errors.Is(err, syscall.ENOSPC) && cut.Archive != "" {
		err = fmt.Errorf("%w; to prune without an archive, run: entropy retention set --archive=false", err)
	}
	r.Jobs, r.Actions, r.Events = gone.Jobs, gone.Actions, gone.Events
	c.system.Removed(gone.States)
	if err == nil && len(s.noFiles) > 0 { // first, so that verify can explain the missing files after a crash
		err = c.notePruned(*r, 0, s.filesTo)
	}
	if err == nil {
		err = c.dropUnnamed(ctx, journal.Unnamed{NoFiles: s.noFiles}, cut, r)
	}
	if err == nil {
		_, err = c.journal.ForgetOperations(ctx, r.At.Add(-operationsKept))
	}
	if err == nil {
		err = c.store.ShrinkLogs(ctx)
	}
	return err
}

// samePolicy stops a prune whose policy is out of date: a new pin or rule may protect what it selected.
func (c *Control) samePolicy(ctx context.Context, version uint64) error {
	p, err := c.system.Policy(ctx)
	if err == nil && p.Version != version {
		return errPolicyChanged
	}
	return cmp.Or(err, ctx.Err())
}

// guarded calls remove if the policy is still that of the cut, and holds off changes meanwhile.
func guarded(cut journal.Cut, remove func() error) error {
	cut.Lock.Lock()
	defer cut.Lock.Unlock()
	if err := cut.Check(); err != nil {
		return err
	}
	return remove()
}

var errPolicyChanged = errors.New("the policy changed during the prune")

// pruneToTheEnd prunes, and starts again whenever the policy changes or an expired job gets a dependent.
func (c *Control) pruneToTheEnd(ctx context.Context, dry bool) (entropy.PruneReport, error) {
	for {
		if r, err := c.prune(ctx, time.Now(), dry); !errors.Is(err, errPolicyChanged) && !errors.Is(err, journal.ErrNewDependent) {
			return r, err
		}
	}
}

func (c *Control) notePruned(r entropy.PruneReport, policy uint64, files time.Time) error {
	c.pruning.Lock()
	last := &c.pruning.last
	last.Policy = policy
	if files.After(last.FilesBefore) {
		last.FilesBefore = files
	}
	note := pruned{r, policy, last.FilesBefore, last.Applied}
	c.pruning.Unlock()
	c.reserve.release(forNote) // other writers may have used up the prune's share
	return writeNote(c.cfg.DataDir, pruneFile, &note)
}

// prunable returns up to which event the journal may be cut: the last of what goes, unless
// somebody has yet to get it.
func (c *Control) prunable(ctx context.Context, s *selection) (upto uint64, note string, err error) {
	if s.newest.No == 0 {
		return c.journal.Removed(), "", nil
	}
	for _, e := range s.last {
		if !s.endedLast(e) {
			continue
		}
		seq, err := c.journal.LastEvent(ctx, e.No)
		if err != nil {
			return 0, "", err
		}
		upto = max(upto, seq)
	}
	c.eachRelay(func(r *outbox.Relay) {
		if st := r.Stats(); st.Position.Seq < upto {
			upto, note = st.Position.Seq, "some events stay until the "+st.Name+" has received them"
		}
	})
	mirror := ""
	if c.mirror.Load() != nil {
		mirror = clickhouse.MirrorName
	}
	owed, err := c.ledger.Owes(ctx, live.CursorName, mirror) // the ledger refers to the journal
	if err == nil && owed < upto {
		upto, note = owed, "some events stay until every ledger consumer has read them"
	}
	if err == nil && c.watch != nil && upto > c.journal.Removed() {
		_ = c.ledger.Summarize(ctx, 1) // on a full disk the events go nevertheless, and make room
	}
	return max(upto, c.journal.Removed()), note, err
}

// dropExpiredOutput is for the output of the jobs that stay.
func (c *Control) dropExpiredOutput(ctx context.Context, s *selection, cut journal.Cut, r *entropy.PruneReport) error {
	for _, e := range s.output {
		if cut.Gone[e.No] {
			continue
		}
		j, err := c.journal.Job(ctx, entropy.JobID(e.ID))
		if err == nil {
			err = guarded(cut, func() error { return c.dropOutput(attemptsOf(j), r) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func attemptsOf(jobs ...*entropy.Job) (ids []entropy.AssignmentID) {
	for _, j := range jobs {
		for i := range j.Attempts {
			ids = append(ids, j.Attempts[i].Assignments()...)
		}
	}
	return ids
}

// What follows counts what goes, and removes it unless the run is dry.

// dropOutput is for the output of attempts.
func (c *Control) dropOutput(ids []entropy.AssignmentID, r *entropy.PruneReport) error {
	for _, id := range ids {
		bytes, there, err := c.store.WeighLog(id)
		if err != nil {
			return err
		}
		if there {
			r.Outputs++
			r.OutputBytes += bytes
			r.Bytes += bytes
		}
	}
	if r.DryRun {
		return nil
	}
	return c.store.RemoveLogs(ids)
}

// dropFiles is for what jobs have beside the journal that go themselves.
func (c *Control) dropFiles(jobs []*entropy.Job, r *entropy.PruneReport) error {
	for _, j := range jobs {
		bytes, there, err := c.store.WeighCheckpoints(j.ID)
		if err != nil {
			return err
		}
		if !there {
			continue
		}
		r.Checkpoints++
		r.CheckpointBytes += bytes
		r.Bytes += bytes
		if !r.DryRun {
			if err := c.store.PruneCheckpoints(j.ID, nil); err != nil {
				return err
			}
		}
	}
	return c.dropOutput(attemptsOf(jobs...), r)
}

// dropUnnamed is for the content that nothing names any more.
func (c *Control) dropUnnamed(ctx context.Context, but journal.Unnamed, cut journal.Cut, r *entropy.PruneReport) error {
	began := time.Now().Add(-unnamedKept)
	unnamed := make(map[string]int64)
	if err := c.store.Old(began, func(sum string, size int64) { unnamed[sum] = size }); err != nil || len(unnamed) == 0 {
		return err
	}
	trees, spare := treeSet{}, func(sum string) { delete(unnamed, sum) }
	if err := c.journal.NamesAndTrees(ctx, but, spare, trees.add); err != nil {
		return err
	}
	if err := trees.eachBlob(c.store, spare); err != nil {
		return err
	}
	for sum, size := range unnamed {
		removed := true
		err := guarded(cut, func() (err error) {
			if !r.DryRun {
				removed, err = c.store.RemoveOld(sum, began)
			}
			return err
		})
		if err != nil {
			return err
		}
		if !removed {
			continue
		}
		r.Files++
		r.FileBytes += size
		r.Bytes += size
	}
	return nil
}
