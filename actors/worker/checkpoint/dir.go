package checkpoint

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
)

// Dir is the set of checkpoint directories in an assignment's workspace:
//
//	<workspace>/checkpoint/           ENTROPY_CHECKPOINT_DIR, owned by the job
//	<workspace>/checkpoint/ready/     entries renamed into it are saved
//	<workspace>/checkpoint/restored/  the checkpoint that the attempt resumes from, if any
//	<workspace>/checkpoint/status     the outcome of the latest save, in one line
//	<workspace>/saving/               private to the worker: settings, origin, base, entry/
//
// Paths that the job could replace with a symlink are accessed only through an [os.Root] of the workspace, so
// that they cannot escape it.
type Dir struct{ work string }

// Paths, relative to the workspace, whose contents the job can replace or make inaccessible.
const (
	readyDir    = "checkpoint/ready"
	restoredDir = "checkpoint/restored"
	statusFile  = "checkpoint/status"
	entryDir    = "saving/entry"
	trashDir    = "saving/trash"
)

// At returns the checkpoint directories of a workspace, which need not exist.
func At(workspace string) Dir { return Dir{workspace} }

// Job returns the directory that belongs to the job: ENTROPY_CHECKPOINT_DIR.
func (d Dir) Job() string { return d.work + "/checkpoint" }

func (d Dir) ready() string    { return d.work + "/" + readyDir }
func (d Dir) status() string   { return d.work + "/" + statusFile }
func (d Dir) entry() string    { return d.work + "/" + entryDir }
func (d Dir) restored() string { return d.work + "/" + restoredDir }
func (d Dir) own() string      { return d.work + "/saving" }
func (d Dir) settings() string { return d.work + "/saving/settings" }
func (d Dir) base() string     { return d.work + "/saving/base" }
func (d Dir) origin() string   { return d.work + "/saving/origin" }
func (d Dir) staging() string  { return d.work + "/saving/restoring" }

// within calls f with the workspace opened as an os.Root.
func (d Dir) within(f func(work *os.Root) error) error {
	work, err := os.OpenRoot(d.work)
	if err != nil {
		return err
	}
	defer work.Close()
	return f(work)
}

// settings is the part of the job's checkpoint policy that is stored for a restarted agent.
type settings struct {
	MaxSize int64 `json:"max_size"`
	Shards  int   `json:"shards,omitempty"` // number of members that each save a shard; 0 if the checkpoint is not sharded
}

// base describes the previous checkpoint, whose chunks the next upload can reuse.
type base struct {
	Seq      uint64                   `json:"seq"` // sequence number of this assignment's last commit, or 0
	Manifest *jobs.CheckpointManifest `json:"manifest,omitempty"`
}

// Make creates the directories in an existing workspace, keeping any that already exist.
func (d Dir) Make(p *entropy.CheckpointPolicy) error { return d.MakeFor(p, 0) }

// MakeFor is Make for a job with the given number of members; 0 means a single-node job.
func (d Dir) MakeFor(p *entropy.CheckpointPolicy, members int) error {
	for _, path := range []string{d.Job(), d.ready(), d.own()} {
		if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("make checkpoint directory: %w", err)
		}
	}
	s := settings{MaxSize: p.MaxSizeOrDefault()}
	if p != nil && p.Shards {
		s.Shards = members
	}
	return atomicfile.WriteJSON(d.settings(), s, 0o600)
}

// owner returns the UID that owns the job's directory, or -1 if the worker owns it.
func (d Dir) owner() int {
	fi, err := os.Lstat(d.Job())
	if err != nil {
		return -1
	}
	if uid := int(fi.Sys().(*syscall.Stat_t).Uid); uid != os.Geteuid() {
		return uid
	}
	return -1
}

// Enabled reports whether the assignment saves checkpoints.
func (d Dir) Enabled() bool {
	_, err := os.Stat(d.settings())
	return err == nil
}

func (d Dir) loadSettings() (s settings) {
	if readJSON(d.settings(), &s) != nil || s.MaxSize <= 0 {
		s.MaxSize = jobs.DefaultCheckpointSize
	}
	return s
}

// Origin describes the checkpoint in restored/, as in "7 of attempt 2". It returns "" if there is none.
func (d Dir) Origin() string {
	b, _ := os.ReadFile(d.origin()) // a missing file means that nothing was restored
	return string(b)
}

// loadBase returns the stored base. If that is missing or unreadable it returns an empty base, which causes a
// full upload.
func (d Dir) loadBase() (b base) {
	if readJSON(d.base(), &b) != nil {
		return base{}
	}
	return b
}

func readJSON(path string, v any) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

// writeStatus replaces the content of the status file with line.
func (d Dir) writeStatus(line string) error {
	return d.within(func(work *os.Root) error {
		const next = statusFile + ".next"
		_ = work.Remove(next)                                                   // the job may have created it
		f, err := work.OpenFile(next, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644) // readable by the job; O_EXCL does not follow a planted symlink
		if err != nil {
			return err
		}
		_, err = f.WriteString(line + "\n")
		if err = errors.Join(err, f.Chmod(0o644), f.Close()); err != nil {
			return err
		}
		return work.Rename(next, statusFile)
	})
}

// remove removes a path in the workspace, if it exists.
func (d Dir) remove(name string) error {
	return d.within(func(work *os.Root) error { return jobfs.RemoveAll(work, name) })
}
