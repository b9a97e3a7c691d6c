package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/internal/storagerows"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// ArchiveDir is the subdirectory of a data directory that holds the events pruned from the journal.
const ArchiveDir = "archive"

// pruneFile in a data directory records what the last prune removed, and under which
// version of the policy.
const pruneFile = "prune.json"

// operationsKept is how long a prune keeps the records that make repeated calls idempotent.
const operationsKept = 30 * 24 * time.Hour

// unreferencedTTL is how long unreferenced content is kept: a job may be about to refer to it.
const unreferencedTTL = 24 * time.Hour

// pruneNote is the content of pruneFile.
type pruneNote struct {
	service.PruneReport
	Policy uint64 `json:"policy"` // the policy's version
	// FilesBefore is the latest end time among the jobs whose files were pruned; see [FilesGoneBefore].
	FilesBefore time.Time `json:"files_before"`
	Applied     expiries  `json:"applied,omitempty"`
}

// FilesGoneBefore returns the latest end time among the jobs in dir whose files were pruned, or zero if there are none.
// Retention rules can remove a job's files while they keep its record.
func FilesGoneBefore(dir string) (time.Time, error) {
	p, err := note.Read[pruneNote](dir, pruneFile)
	if err != nil || p == nil {
		return time.Time{}, err
	}
	return p.FilesBefore, nil
}

// Prune starts a prune in the background; [Keeper.Pruned] reports its result. A dry run
// returns what a prune would remove.
func (k *Keeper) Prune(ctx context.Context, r service.PruneRequest) (service.PruneReport, error) {
	if r.ClockIsRight {
		k.mu.Lock()
		k.age.confirm()
		k.mu.Unlock()
	}
	if r.DryRun {
		return k.pruneWithRestarts(ctx, true)
	}
	why := k.ClockDoubt()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.running {
		return service.PruneReport{Running: true}, nil
	}
	if why != "" {
		return service.PruneReport{}, entropy.Errorf(entropy.CodeConflict, "%s", why).WithHint("correct " + clockHint)
	}
	k.running = true
	retry.Wake(k.pruneNow)
	return service.PruneReport{Running: true}, nil
}

// Pruned returns the report of the last prune, or a report that says a prune is in progress.
func (k *Keeper) Pruned() service.PruneReport {
	k.mu.Lock()
	defer k.mu.Unlock()
	r := k.last.PruneReport
	r.Running = k.running
	return r
}

// runPrune applies the retention once a day, and on request.
func (k *Keeper) runPrune(ctx context.Context) {
	for least := time.Minute; ; {
		k.mu.Lock()
		wait := time.Until(k.last.At.Add(24 * time.Hour))
		k.mu.Unlock()
		day := time.NewTimer(min(max(wait, least), 24*time.Hour))
		least = time.Hour
		select {
		case <-ctx.Done():
			day.Stop()
			return
		case <-day.C:
			if !k.MayRemove("jobs and events") {
				continue
			}
		case <-k.pruneNow:
		}
		k.mu.Lock()
		k.running = true
		k.mu.Unlock()
		r, err := k.pruneWithRestarts(ctx, false)
		if err != nil && ctx.Err() == nil {
			k.log.Error("pruning did not finish", "error", err)
			r.Note, r.Failed = err.Error(), true
		}
		k.mu.Lock()
		if err != nil {
			k.last.Policy = 0 // the next run must look at all output again
		}
		k.last.PruneReport, k.running = r, false
		k.mu.Unlock()
	}
}

// PruneAt applies the retention policy as of the given time.
func (k *Keeper) PruneAt(ctx context.Context, now time.Time, dry bool) (service.PruneReport, error) {
	policy, err := k.system.Policy(ctx)
	if err != nil {
		return service.PruneReport{DryRun: dry, At: now.UTC()}, err
	}
	k.mu.Lock()
	since := time.Time{}
	if last := &k.last; last.Policy == policy.Version && !last.At.After(now) {
		since = last.At
	}
	k.mu.Unlock()
	return k.prune(ctx, &policy, now, since, dry)
}

// prune applies a policy. Only a dry run may have other rules than those in force. For since, see [Keeper.choose].
func (k *Keeper) prune(ctx context.Context, policy *entropy.Policy, now, since time.Time, dry bool) (r service.PruneReport, err error) {
	r = service.PruneReport{DryRun: dry, At: now.UTC()}
	keep := &policy.Retention
	kinds, err := k.loadKinds(ctx)
	if err != nil {
		return r, err
	}
	if len(keep.Rules)+len(kinds) == 0 && keep.Actions == 0 {
		r.Note = "no retention is set: everything is kept"
		return r, nil
	}
	s, err := k.choose(ctx, keep, now, since)
	if err == nil {
		err = k.chooseActors(ctx, s, keep, kinds, now)
	}
	if err != nil {
		return r, err
	}
	upto, remark, err := k.prunable(ctx, s)
	if r.Note = remark; err != nil {
		return r, err
	}
	cut := journal.Cut{Upto: upto, Gone: s.gone, Archive: filepath.Join(k.dir, ArchiveDir),
		Check: func() error { return k.samePolicy(ctx, policy.Version) },
		Lock:  k.system.RemovalLock(), Files: func(jobs []*entropy.Job) error { return k.dropFiles(jobs, &r) }}
	if keep.NoArchive {
		cut.Archive = ""
	}
	if err := k.journal.Narrow(ctx, cut); err != nil {
		return r, err
	}
	if !dry {
		defer func() {
			if err != nil { // even a failed prune may have removed files
				_ = k.updateStorage(ctx, s) // the next prune repeats it
			}
		}()
		k.mu.Lock()
		k.last.Applied = k.last.Applied.with(keep, now)
		k.mu.Unlock()
	}
	if err = k.dropExpiredParts(ctx, s, cut, &r); err == nil {
		err = k.releaseProjects(ctx, keep, cut, &r)
	}
	if err != nil {
		return r, err
	}
	if dry {
		gone, err := k.journal.Weigh(ctx, cut)
		r.Jobs, r.Actions, r.Events = gone.Jobs, gone.Actions, gone.Events
		if err == nil {
			err = k.dropUnreferenced(ctx, journal.Unnamed{NoFiles: s.noFiles, Gone: cut.Gone, Events: gone.Seq}, cut, &r)
		}
		return r, err
	}
	if err := k.removeSelected(ctx, s, cut, &r); err != nil {
		return r, err
	}
	k.log.Info("removed what is older than the retention", "jobs", r.Jobs, "actions", r.Actions, "events", r.Events,
		"outputs", r.Outputs, "files", r.Files, "bytes", r.Bytes)
	return r, k.notePruned(r, policy.Version, s.filesTo)
}

// updateStorage updates the tenants' disk usage. Output and files expire without an event, so it tells the journal.
func (k *Keeper) updateStorage(ctx context.Context, s *selection) error {
	defer k.system.Removed(nil)
	output, table := make([]int64, len(s.output)), k.journal.Storage()
	for i, e := range s.output {
		output[i] = e.No
	}
	return cmp.Or(table.Expired(ctx, storagerows.Output, output), table.Expired(ctx, storagerows.Files, slices.Collect(maps.Keys(s.noFiles))))
}

// removeSelected deletes the selected jobs, actions and events from the journal, and then the files that are no longer
// referenced.
func (k *Keeper) removeSelected(ctx context.Context, s *selection, cut journal.Cut, r *service.PruneReport) error {
	if len(s.gone)+len(s.actors)+len(s.noFiles)+r.Outputs > 0 && k.reserve.release(forPrune) {
		cut.ArchiveEvents = lowDiskEvents
	}
	gone, err := k.journal.Cut(ctx, cut)
	if errors.Is(err, syscall.ENOSPC) && cut.Archive != "" {
		err = fmt.Errorf("%w; to prune without an archive, run: entropy retention set --archive=false", err)
	}
	r.Jobs, r.Actions, r.Events = gone.Jobs, gone.Actions, gone.Events
	k.system.Removed(gone.States)
	if err == nil {
		err = k.compactActors(ctx, s, cut)
	}
	if err == nil && len(s.noFiles) > 0 { // record this first, so that after a crash the deleted files do not count as lost
		err = k.notePruned(*r, 0, s.filesTo)
	}
	if err == nil {
		err = k.dropUnreferenced(ctx, journal.Unnamed{NoFiles: s.noFiles}, cut, r)
	}
	if err == nil {
		_, err = k.journal.ForgetOperations(ctx, r.At.Add(-operationsKept))
	}
	if err == nil {
		err = k.store.ShrinkLogs(ctx)
	}
	if err == nil {
		err = k.updateStorage(ctx, s)
	}
	return err
}

// samePolicy returns an error if the policy no longer has the given version. The prune must then stop, because a newly
// pinned job or a new rule may protect data that it selected for deletion.
func (k *Keeper) samePolicy(ctx context.Context, version uint64) error {
	p, err := k.system.Policy(ctx)
	if err == nil && p.Version != version {
		return errPolicyChanged
	}
	return cmp.Or(err, ctx.Err())
}

// guarded calls remove, unless the policy has changed since the prune selected its data. It blocks policy changes
// during the call.
func guarded(cut journal.Cut, remove func() error) error {
	cut.Lock.Lock()
	defer cut.Lock.Unlock()
	if err := cut.Check(); err != nil {
		return err
	}
	return remove()
}

var errPolicyChanged = errors.New("the policy changed during the prune")

// pruneWithRestarts prunes, and starts again whenever the policy changes or a new job depends on one that was selected
// for deletion.
func (k *Keeper) pruneWithRestarts(ctx context.Context, dry bool) (service.PruneReport, error) {
	for {
		if r, err := k.PruneAt(ctx, time.Now(), dry); !errors.Is(err, errPolicyChanged) && !errors.Is(err, journal.ErrNewDependent) {
			return r, err
		}
	}
}

func (k *Keeper) notePruned(r service.PruneReport, policy uint64, files time.Time) error {
	k.mu.Lock()
	last := &k.last
	last.Policy = policy
	if files.After(last.FilesBefore) {
		last.FilesBefore = files
	}
	n := pruneNote{r, policy, last.FilesBefore, last.Applied}
	k.mu.Unlock()
	k.reserve.release(forNote) // other writers may have used up the space released for the prune
	return note.Write(k.dir, pruneFile, &n)
}

// prunable returns the sequence number of the last event that may be removed from the journal. That is the last expired event
// of the selected jobs, actors and actions, or an earlier one if a sink or a consumer of the ledger has not got that far. In
// the second case, remark explains the delay.
func (k *Keeper) prunable(ctx context.Context, s *selection) (upto uint64, remark string, err error) {
	if upto = s.actorsTo; s.newest.No == 0 && upto == 0 {
		return k.journal.Removed(), "", nil
	}
	for _, e := range s.last {
		if !s.endedLast(e) {
			continue
		}
		seq, err := k.journal.LastEvent(ctx, e.No)
		if err != nil {
			return 0, "", err
		}
		upto = max(upto, seq)
	}
	for _, st := range k.sinks() {
		if st.Position.Seq < upto {
			upto, remark = st.Position.Seq, "some events stay until the "+st.Name+" has received them"
		}
	}
	owed, err := k.ledger.Consumed(ctx) // ledger rows refer to journal events, so keep the events of unread rows
	if err == nil && owed < upto {
		upto, remark = owed, "some events stay until every ledger consumer has read them"
	}
	if err == nil && upto > k.journal.Removed() {
		_ = k.ledger.Summarize(ctx) // prune even if this fails, to free a full disk
	}
	return max(upto, k.journal.Removed()), remark, err
}

// dropExpiredParts removes the expired checkpoints and output of jobs whose records are kept.
func (k *Keeper) dropExpiredParts(ctx context.Context, s *selection, cut journal.Cut, r *service.PruneReport) error {
	for _, e := range s.checkpoints {
		if cut.Gone[e.No] {
			continue
		}
		if err := guarded(cut, func() error { return k.dropCheckpoints(entropy.JobID(e.ID), r) }); err != nil {
			return err
		}
	}
	for _, e := range s.output {
		if cut.Gone[e.No] {
			continue
		}
		j, err := k.journal.Job(ctx, entropy.JobID(e.ID))
		if err == nil {
			err = guarded(cut, func() error { return k.dropOutput(attemptsOf(j), r) })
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

// The functions below count what they remove. In a dry run they only count.

// dropOutput removes the output of attempts.
func (k *Keeper) dropOutput(ids []entropy.AssignmentID, r *service.PruneReport) error {
	for _, id := range ids {
		bytes, there, err := k.store.WeighLog(id)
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
	return k.store.RemoveLogs(ids)
}

// dropFiles removes the checkpoints and the output of pruned jobs.
func (k *Keeper) dropFiles(jobs []*entropy.Job, r *service.PruneReport) error {
	for _, j := range jobs {
		if err := k.dropCheckpoints(j.ID, r); err != nil {
			return err
		}
	}
	return k.dropOutput(attemptsOf(jobs...), r)
}

func (k *Keeper) dropCheckpoints(id entropy.JobID, r *service.PruneReport) error {
	bytes, there, err := k.store.WeighCheckpoints(id)
	if err != nil || !there {
		return err
	}
	r.Checkpoints, r.CheckpointBytes, r.Bytes = r.Checkpoints+1, r.CheckpointBytes+bytes, r.Bytes+bytes
	if r.DryRun {
		return nil
	}
	return k.store.PruneCheckpoints(id, nil)
}

// dropUnreferenced removes the content that is no longer referenced.
func (k *Keeper) dropUnreferenced(ctx context.Context, but journal.Unnamed, cut journal.Cut, r *service.PruneReport) error {
	began := time.Now().Add(-unreferencedTTL)
	unnamed := make(map[string]int64)
	if err := k.store.Old(began, func(sum string, size int64) { unnamed[sum] = size }); err != nil || len(unnamed) == 0 {
		return err
	}
	trees, spare := treeSet{}, func(sum string) { delete(unnamed, sum) }
	if err := k.journal.NamesAndTrees(ctx, but, spare, trees.add); err != nil {
		return err
	}
	if err := trees.eachBlob(k.store, spare); err != nil {
		return err
	}
	for sum, size := range unnamed {
		removed := true
		err := guarded(cut, func() (err error) {
			if !r.DryRun {
				removed, err = k.store.RemoveOld(sum, began)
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
