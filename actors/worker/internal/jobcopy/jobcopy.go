// Package jobcopy keeps what the agent and the supervisor both know of a batch job's copy, in its
// workspace. Package shipped describes how the copies make one directory.
package jobcopy

import (
	"encoding/json"
	"os"
	"time"

	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

// Running describes a copy from the start of its job.
type Running struct {
	shipped.Copy
	Placed time.Time // files that have changed since are not the project's
}

// File is a file in a workspace that holds a T.
type File[T any] string

const (
	// Start is written by the agent, if the job continues a directory.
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
