package spool

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/internal/files/collect"
	"github.com/entropy-fabric/entropy/internal/format/fastjson"
)

// Start says that an assignment began.
type Start struct {
	JobID        entropy.JobID        `json:"job_id"`
	AssignmentID entropy.AssignmentID `json:"assignment_id"`
	Attempt      int                  `json:"attempt"`
	BootID       string               `json:"boot_id"`
	Cgroup       string               `json:"cgroup,omitempty"` // directory of its control group, if it has one
	GPUs         []entropy.GPUShare   `json:"gpus,omitempty"`   // that it owns while it runs
	At           time.Time            `json:"at"`
	// Salvage says that a later boot may upload its checkpoint and report its end. That must not
	// happen to a job that may never run twice at once: the later boot may be a clone's.
	Salvage bool `json:"salvage,omitempty"`
}

// Process is the leader of an assignment's processes, for whoever must find
// them after their supervisor is gone.
type Process struct {
	AssignmentID entropy.AssignmentID `json:"assignment_id"`
	PID          int                  `json:"pid"`
	StartTicks   uint64               `json:"start_ticks"` // since boot; tells a reused pid apart
}

// File is where the content of an artifact lies on this machine.
type File = collect.File

// Exit is how an assignment ended, and where the files that go with it are.
type Exit struct {
	Completion entropy.Completion `json:"completion"`
	Files      []File             `json:"files,omitempty"`  // of Completion.Artifacts, in order
	Stdout     int64              `json:"stdout,omitempty"` // size of the log file
	Stderr     int64              `json:"stderr,omitempty"`
	Reader     runas.Account      `json:"reader,omitzero"`      // by whom it ran, if it left files where others may change them
	Checkpoint bool               `json:"checkpoint,omitempty"` // it may have left a checkpoint that is not saved yet
	// Output has the streams that were too short for a log file. Stdout and Stderr still give their sizes.
	Output *entropy.Attachment `json:"output,omitempty"`
	// BootID is that of the assignment's start; the spool sets it.
	BootID string `json:"boot_id,omitempty"`
}

// ID returns the assignment.
func (e *Exit) ID() entropy.AssignmentID { return e.Completion.AssignmentID }

// Relocate makes the files in the assignment's workspace refer to where that is now. The
// spool records absolute paths, and the worker's directory may have been moved since.
func (e *Exit) Relocate(workspace string) {
	e.Files = slices.Clone(e.Files) // the spool may share them
	for i := range e.Files {
		if _, below, ok := strings.Cut(e.Files[i].Root, "/"+string(e.ID())+"/"); ok && !e.Files[i].Theirs {
			e.Files[i].Root = workspace + "/" + below
		}
	}
}

// Open opens the content of an artifact, by number, with no more rights than its job had
// where it lies.
func (e *Exit) Open(i int, open func(File) (*os.File, error)) (f *os.File, err error) {
	as := runas.Account{}
	if e.Files[i].Theirs {
		as = e.Reader
	}
	err = as.Do(func() (err error) { f, err = open(e.Files[i]); return err })
	return f, err
}

// Decision is the fabric's last word on an exit.
type Decision struct {
	AssignmentID entropy.AssignmentID `json:"assignment_id"`
	Verdict      entropy.Verdict      `json:"verdict"`
}

// header is the first record of a file.
type header struct {
	Format  int    `json:"format"`
	ID      string `json:"id"`
	NextSeq uint64 `json:"next_seq"` // no completion number below it may be given out
}

// record is one of its fields.
type record struct {
	Header  *header   `json:"header,omitempty"`
	Start   *Start    `json:"start,omitempty"`
	Process *Process  `json:"process,omitempty"`
	Exit    *Exit     `json:"exit,omitempty"`
	Decided *Decision `json:"decided,omitempty"`
}

const (
	format     = 1
	frameSize  = 8
	maxRecord  = 64 << 20 // a completion with every artifact it may have is far smaller
	headerLine = "entropy spool\n"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendRecord appends the frame of r to b.
func appendRecord(b []byte, r *record) ([]byte, error) {
	all, err := fastjson.Append(append(b, make([]byte, frameSize)...), r)
	if err != nil {
		return b, fmt.Errorf("encode spool record: %w", err)
	}
	frame, body := all[len(b):], all[len(b)+frameSize:]
	if len(body) > maxRecord {
		return b, fmt.Errorf("spool record has %d bytes, at most %d are allowed", len(body), maxRecord)
	}
	binary.LittleEndian.PutUint32(frame, uint32(len(body)))
	binary.LittleEndian.PutUint32(frame[4:], crc32.Checksum(body, castagnoli))
	return all, nil
}

// readRecord decodes the first record of b and returns its size in b. An error
// means that b does not begin with a whole record.
func readRecord(b []byte) (record, int, error) {
	if len(b) < frameSize {
		return record{}, 0, fmt.Errorf("only %d bytes of a frame", len(b))
	}
	n := int(binary.LittleEndian.Uint32(b))
	if n == 0 || n > maxRecord || n > len(b)-frameSize {
		return record{}, 0, fmt.Errorf("a record of %d bytes in %d", n, len(b)-frameSize)
	}
	body := b[frameSize : frameSize+n]
	if crc32.Checksum(body, castagnoli) != binary.LittleEndian.Uint32(b[4:]) {
		return record{}, 0, fmt.Errorf("a record whose checksum does not match")
	}
	var r record
	if err := json.Unmarshal(body, &r); err != nil {
		return record{}, 0, fmt.Errorf("a record that is not JSON: %w", err)
	}
	return r, frameSize + n, nil
}
