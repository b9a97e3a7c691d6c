// Package jobcopy defines files that the agent and the supervisor exchange through a job's workspace. They
// describe the job's private copy of the submitter's directory. Package shipped explains how such copies are merged.
package jobcopy

import (
	"encoding/json"
	"os"
	"time"

	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

// Running describes a directory copy whose job has started.
type Running struct {
	Names  []string  // the absolute paths at which the job sees it
	Placed time.Time // when the copy was populated; files changed later were written by the job
}

// File is a file in a workspace that holds a T.
type File[T any] string

const (
	// Start is written by the agent, if the job continues from the files of earlier jobs or attempts.
	Start File[shipped.Start] = "copy-start"
	// Checkpointed is written by the supervisor, if checkpoints are to include the copy.
	Checkpointed File[Running] = "copy-running"
)

// Write creates the file.
func (f File[T]) Write(workspace string, v *T) error {
	return atomicfile.WriteJSON(workspace+"/"+string(f), v, 0o600)
}

// Read returns the file's content, or nil if there is no such file.
func (f File[T]) Read(workspace string) (*T, error) {
	text, err := os.ReadFile(workspace + "/" + string(f))
	if os.IsNotExist(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	v := new(T)
	return v, json.Unmarshal(text, v)
}
