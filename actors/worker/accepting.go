package worker

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

const (
	acceptingDir = "accepting" // in the data directory
	fetchSuffix  = ".fetch"
)

// accepting records assignments from before their ACK until an executor has received them. If the agent stops in between,
// the next agent finds the record and starts the job. There are two kinds of files, named after the assignment.
//
// A file with fetchSuffix stands for a long download. It is synced, and its removal is synced before the start. So it
// proves that nothing of the job has run, even after a power cut.
//
// A file without a suffix stands for a --no-retry command. It is not synced, which keeps short jobs fast. It is ignored
// after a reboot, because the spool may have lost the record that the job started, and the job must not run twice.
type accepting struct {
	dir   string
	boot  string // the boot in which unsynced files are valid
	place string // the spool and directory in which the files are valid
	log   *slog.Logger
	names sync.Map // the files that exist
}

type acceptingFile struct {
	Place      string          `json:"place"`
	Assignment jobs.Assignment `json:"assignment"`
}

// placeOf returns the Place of a valid file with the given name.
func (c *accepting) placeOf(name string) string {
	if strings.HasSuffix(name, fetchSuffix) {
		return c.place
	}
	return c.boot + " " + c.place
}

// note records an assignment that is about to be ACKed, if it needs that.
func (c *accepting) note(a *jobs.Assignment) {
	if a.Spec.Retry.NoRetry && a.Spec.Handler == "" {
		c.write(string(a.AssignmentID), a, os.WriteFile)
	}
}

// noteFetch records an assignment that is about to be ACKed during its download.
func (c *accepting) noteFetch(a *jobs.Assignment) {
	c.write(string(a.AssignmentID)+fetchSuffix, a, atomicfile.Write)
}

// write writes a file. The job still runs if that fails.
func (c *accepting) write(name string, a *jobs.Assignment, write func(string, []byte, fs.FileMode) error) {
	c.names.Store(name, true)
	b, err := json.Marshal(acceptingFile{c.placeOf(name), *a})
	if err == nil {
		err = write(filepath.Join(c.dir, name), b, 0o600)
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = errors.Join(os.MkdirAll(c.dir, 0o700), atomicfile.SyncDir(filepath.Dir(c.dir)), write(filepath.Join(c.dir, name), b, 0o600))
	}
	if err != nil {
		c.log.Warn("cannot record a job before its start", slog.String("job_id", string(a.JobID)), slog.Any("error", err))
	}
}

// endFetch durably removes the record of a download. After an error the job must not start.
func (c *accepting) endFetch(id entropy.AssignmentID) error {
	err := os.Remove(filepath.Join(c.dir, string(id)+fetchSuffix))
	if err == nil {
		return atomicfile.SyncDir(c.dir)
	} else if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// forget removes the files of an assignment.
func (c *accepting) forget(id entropy.AssignmentID) {
	for _, name := range []string{string(id), string(id) + fetchSuffix} {
		if _, ok := c.names.LoadAndDelete(name); ok {
			_ = os.Remove(filepath.Join(c.dir, name)) // if the file stays, the next agent repeats the ACK, which is refused for an ended assignment
		}
	}
}

// load returns the assignments that have a valid file, and removes the other files.
func (c *accepting) load() map[entropy.AssignmentID]jobs.Assignment {
	found := map[entropy.AssignmentID]jobs.Assignment{}
	files, _ := os.ReadDir(c.dir) // on most workers the directory does not exist
	for _, e := range files {
		var f acceptingFile
		name := e.Name()
		_, err := atomicfile.ReadJSON(filepath.Join(c.dir, name), &f)
		if err != nil || f.Place != c.placeOf(name) || string(f.Assignment.AssignmentID) != strings.TrimSuffix(name, fetchSuffix) {
			_ = os.Remove(filepath.Join(c.dir, name)) // it stays invalid
			continue
		}
		c.names.Store(name, true)
		found[f.Assignment.AssignmentID] = f.Assignment
	}
	return found
}

// adoptUnstarted takes over the assignments that the previous agent accepted and no executor got. Call it after adopt.
func (n *Node) adoptUnstarted() {
	c := &n.accepting
	c.dir, c.log = filepath.Join(n.conf.DataDir, acceptingDir), n.log
	c.boot, c.place = n.conf.bootID, n.spoolID()+" "+n.conf.DataDir
	for id, a := range c.load() {
		if n.slots.has(id) || n.out.replaying(id) || n.executorFor(&a) == nil {
			c.forget(id)
		} else if fresh, _ := n.slots.reserve([]jobs.Assignment{a}); len(fresh) == 0 { // its GPUs are in use
			n.slots.release(id)
			c.forget(id)
		} else {
			n.slots.suspend(a)
		}
	}
}
