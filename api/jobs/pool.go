package jobs

import (
	"strings"

	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// Pool makes a job one call of a Python pool that reuses its interpreters. The job's command starts an interpreter. Its
// worker keeps that process for later calls with the same submitter, pool, files and settings.
type Pool struct {
	ID         string `json:"id"`                    // chosen by the client
	MaxRunning int    `json:"max_running,omitempty"` // how many of the pool's calls may run at once; 0 means no limit
	// OwnFiles gives each call the files of an ordinary job. If a call leaves anything behind, the interpreter exits
	// instead of replying, and the call ends as an ordinary job does. Its result is an artifact.
	OwnFiles bool `json:"own_files,omitempty"`
}

// maxGrantedData bounds the bytes of a granted call's own inputs, which its worker may have to download first.
const maxGrantedData = 4 << 20

// SplitInputs separates the inputs of the pool's interpreter from those that hold the data of one call.
func (*Pool) SplitInputs(inputs []Input) (shared, data []Input) {
	for _, in := range inputs {
		if strings.HasPrefix(in.Path, "entropy-data-") && !in.Dir {
			data = append(data, in)
		} else {
			shared = append(shared, in)
		}
	}
	return shared, data
}

// smallCall reports whether a pool's call is small enough to be granted. Its worker already has the pool's files and secrets.
func (s *JobSpec) smallCall() bool {
	const inputSize = 128 // bytes that describe an input
	_, data := s.Pool.SplitInputs(s.Inputs)
	var size int64
	for _, in := range data {
		size += min(in.Size, maxGrantedData+1)
	}
	return size <= maxGrantedData && s.commandSize()+inputSize*len(s.Inputs) <= maxGrantedSpec
}

func (s *JobSpec) validatePool(bad plain.Report) {
	if s.Pool == nil {
		return
	}
	s.validateID(bad, "pool", s.Pool.ID)
	if s.Pool.MaxRunning < 0 {
		bad("pool.max_running must not be negative")
	}
	switch {
	case s.Actor:
		bad("an actor job cannot have a pool")
	case s.Handler != "" || s.Image != "" || s.Nodes != nil || s.Checkpoint != nil || s.Console != nil || s.Batch != nil || s.Here != nil ||
		len(s.Artifacts) > 0:
		bad("pool cannot be combined with handler, image, nodes, checkpoint, console, batch, here or artifacts")
	}
}
