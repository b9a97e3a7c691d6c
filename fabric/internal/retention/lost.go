package retention

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/persistence/artifact"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// storePrefix starts the paths of the artifact store's files in a backup.
const storePrefix = "store/"

// LostFiles implements [backup.Config.Lost]. Given the paths that have disappeared from dir, it returns those that
// should still exist: the journal refers to them, and the retention policy did not allow their removal. It reads the
// live journal, which already reflects every deliberate removal.
func LostFiles(ctx context.Context, dir, journalFile string, gone []string) (lost []string, err error) {
	defer func() {
		if unmounted := datadir.CheckVolume(dir); unmounted != nil {
			lost, err = nil, unmounted
		}
	}()
	var stored []string
	for _, path := range gone {
		if name, ok := strings.CutPrefix(path, storePrefix); ok {
			stored = append(stored, name)
		}
	}
	s := &lossSearch{now: time.Now()}
	if s.absent, err = artifact.SortAbsent(filepath.Join(dir, storePrefix), stored); err != nil {
		return nil, err
	}
	if s.journal, err = journal.OpenReader(ctx, filepath.Join(dir, journalFile)); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.journal.Close()) }()
	if err := s.loadPolicies(ctx, dir); err != nil {
		return nil, err
	}
	if s.absent.Packed {
		s.lost = append(s.lost, artifact.PackedFile)
	}
	err = errors.Join(s.checkpoints(ctx), s.logsAndBlobs(ctx))
	for _, name := range s.lost {
		lost = append(lost, storePrefix+name)
	}
	return lost, err
}

// lossSearch works out which of the files that are missing from the artifact store should still exist.
type lossSearch struct {
	journal  *journal.Reader
	absent   *artifact.Absent
	now      time.Time
	expiries expiries
	lost     []string
}

func (s *lossSearch) loadPolicies(ctx context.Context, dir string) error {
	if last, err := note.Read[pruneNote](dir, pruneFile); err == nil && last != nil { // without the prune record, more files count as lost
		s.expiries = last.Applied
	}
	return s.journal.Documents(ctx, service.KindPolicy, func(d core.Document) error {
		if p, ok := d.(*entropy.Policy); ok {
			s.expiries = append(s.expiries, expiry{p.Retention, s.now}) // a prune in progress has not recorded its policy yet
		}
		return nil
	})
}

func (s *lossSearch) checkpoints(ctx context.Context) error {
	for id := range s.absent.Checkpoints {
		lost, err := s.checkpointsOf(ctx, id)
		if err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound {
			return err
		}
		s.lost = append(s.lost, lost...)
	}
	return nil
}

// checkpointsOf returns a job's lost checkpoint files. It repeats the check if the job has changed meanwhile,
// because a new checkpoint removes old files.
func (s *lossSearch) checkpointsOf(ctx context.Context, id entropy.JobID) (lost []string, _ error) {
	for version := uint64(0); ; {
		j, err := s.journal.Job(ctx, id)
		switch {
		case err != nil:
			return nil, err
		case j.Version == version:
			return lost, nil
		case j.State == entropy.Succeeded, s.expiries.cover(j, filesAge):
			return nil, nil
		}
		if lost, version = s.absent.OfCheckpoints(j), j.Version; len(lost) == 0 {
			return nil, nil
		}
	}
}

func (s *lossSearch) logsAndBlobs(ctx context.Context) error {
	if len(s.absent.Logs)+len(s.absent.Blobs) == 0 {
		return nil
	}
	noFiles, deleted, expired := map[int64]bool{}, map[string]bool{}, map[string]bool{}
	trees, deletedTrees := treeSet{}, treeSet{}
	markDeleted := func(sum string) { deleted[sum] = true }
	err := s.journal.EachJob(ctx, func(no int64, j *entropy.Job) {
		for _, d := range j.Deliveries() {
			if d.Changes != nil && d.MayHaveExpired(s.now) {
				expired[d.Changes.SHA256] = true
			}
		}
		if j.FilesDeletedAt != nil {
			deletedTrees.addContent(j, markDeleted)
			return
		}
		if s.expiries.release(j) {
			deletedTrees.addProjects(j)
		}
		if s.expiries.cover(j, filesAge) {
			noFiles[no] = true
		}
		for _, id := range attemptsOf(j) {
			if logs := s.absent.Logs[id]; len(logs) > 0 && !s.expiries.cover(j, outputAge) {
				s.lost = append(s.lost, logs...)
			}
		}
	})
	if err != nil || len(s.absent.Blobs) == 0 {
		return err
	}
	if len(deleted)+len(deletedTrees) > 0 {
		noPins := new(service.Retention) // a job may have been pinned after its files were pruned
		if err := errors.Join(deletedTrees.eachBlob(s.absent, markDeleted), keepUsed(ctx, s.journal, s.absent, noPins, s.expiries, deleted)); err != nil {
			return err
		}
	}
	named := make(map[string]bool)
	note := func(sum string) {
		if name, ok := s.absent.Blobs[sum]; ok && !deleted[sum] && !expired[sum] {
			named[name] = true
		}
	}
	err = errors.Join(s.journal.NamesAndTrees(ctx, journal.Unnamed{NoFiles: noFiles}, note, trees.add), trees.eachBlob(s.absent, note))
	s.lost = slices.AppendSeq(s.lost, maps.Keys(named))
	return err
}
