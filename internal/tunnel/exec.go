package tunnel

import "github.com/entropy-fabric/entropy"

// ExitStream is the stream that follows standard output and standard error in the tunnel of a command beside a job.
// It carries one [Exit] as JSON.
const ExitStream = 2

// Exit describes how a command beside a job ended.
type Exit struct {
	Code  int            `json:"code,omitempty"`  // as a shell reports it; 0 with an Error means that there is none
	Error *entropy.Error `json:"error,omitempty"` // why it did not start, or was stopped
}
