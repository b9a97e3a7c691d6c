package artifact

import (
	"database/sql"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Absent groups files that are missing from a store by owner, so that the caller can ask the journal which of them
// are still needed. The map values are slash-separated paths relative to the store's directory.
type Absent struct {
	Blobs       map[string]string // by hash
	Logs        map[entropy.AssignmentID][]string
	Checkpoints map[entropy.JobID][]string
	Packed      bool // PackedFile is missing, although the store never removes it

	dir string
}

// SortAbsent groups the paths of missing files by owner. The paths are relative to dir, a store that another process
// may have open. It omits files that do exist, logs that were moved into [PackedFile], and segments of a long log that
// newer segments have replaced.
func SortAbsent(dir string, paths []string) (a *Absent, err error) {
	a = &Absent{Blobs: make(map[string]string), Logs: make(map[entropy.AssignmentID][]string), Checkpoints: make(map[entropy.JobID][]string), dir: dir}
	db, err := openPackedReader(filepath.Join(dir, PackedFile))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	for _, name := range paths {
		switch part := strings.Split(name, "/"); {
		case exists(filepath.Join(dir, name)):
		case name == PackedFile:
			a.Packed = true
		case len(part) < 3:
		case part[0] == blobDir:
			a.Blobs[part[2]] = name
		case part[0] == checkpointDir:
			a.Checkpoints[entropy.JobID(part[1])] = append(a.Checkpoints[entropy.JobID(part[1])], name)
		case part[0] == logDir && !a.replaced(db, part):
			id, _ := splitLogName(strings.TrimSuffix(part[2], ".end"))
			a.Logs[id] = append(a.Logs[id], name)
		}
	}
	return a, nil
}

// replaced reports whether the store removed a log file on purpose, because the log was packed into the database or a
// newer tail segment exists. A replacement that cannot be read does not count.
func (a *Absent) replaced(db *sql.DB, part []string) bool {
	if len(part) > 3 { // a long log's tail segments are removed oldest first
		left, err := os.ReadDir(filepath.Join(a.dir, part[0], part[1], part[2]))
		return err == nil && len(left) > 0 && left[0].Name() > part[3]
	}
	id, stream := splitLogName(part[2])
	var size int64
	return db.QueryRow("SELECT size FROM output WHERE assignment=? AND stream=?", string(id), stream).Scan(&size) == nil
}

// OfCheckpoints returns the absent files that a job's checkpoints need. If one of their
// manifests is unreadable, any of the job's absent files may be needed.
func (a *Absent) OfCheckpoints(j *entropy.Job) []string {
	needed := make(map[string]bool)
	for _, c := range j.Checkpoints {
		b, err := os.ReadFile(filepath.Join(a.dir, checkpointDir, string(j.ID), c.Manifest.SHA256))
		if err != nil {
			return a.Checkpoints[j.ID]
		}
		m, err := jobs.DecodeCheckpointManifest(b)
		if err != nil {
			return a.Checkpoints[j.ID]
		}
		for _, p := range m.Packs {
			needed[p.SHA256] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(a.Checkpoints[j.ID]), func(name string) bool { return !needed[path.Base(name)] })
}

// Open returns content that the store still has, like [Store.Open].
func (a *Absent) Open(sum string) (io.ReadSeekCloser, int64, error) {
	return (&Store{conf: Config{Dir: a.dir}}).Open(sum)
}
