package service

import (
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// This file holds the HTTP request and response bodies that are not already types of [Service] or [WorkerService]. The
// server and Client share them.

// The headers of the HTTP API.
const (
	// HeaderAPI is set to APIVersion on every response, so that a client can distinguish a control plane from another
	// program on the same port.
	HeaderAPI = "Entropy-Api"
	// HeaderWorkerKey carries the worker's key when it registers with a join token.
	HeaderWorkerKey = "Entropy-Worker-Key"
	// HeaderEpoch carries the control plane's epoch on every response. The epoch rises whenever a control plane starts or takes
	// over. In requests, the client sends the newest journal [core.Position] that it has seen, or just the epoch if it knows no more.
	// This lets a control plane detect that it has been superseded or is running on an outdated copy of the data.
	HeaderEpoch = "Entropy-Epoch"
	// HeaderPosition carries the journal's durable [core.Position] on every response to an authenticated caller.
	HeaderPosition = "Entropy-Position"
	// HeaderPlanes lists the addresses of a control plane and its synchronous standby as HOST:PORT, separated by spaces. A
	// control plane that has such a standby sets it on responses to authenticated callers.
	HeaderPlanes = "Entropy-Planes"
	// HeaderReach is a header of a worker's heartbeats. Its value is "true" or "false", depending on whether the worker can
	// reach the standby, followed by a space and the [HeaderPlanes] value that it checked.
	HeaderReach = "Entropy-Reach"
	// UpgradeTunnel is the protocol that a connection is upgraded to for a tunnel.
	UpgradeTunnel = "entropy-tunnel"
	// APIVersion is the version of the HTTP API that this release speaks.
	APIVersion = "v1"
	// HeaderAPILevel carries the sender's [core.Level] on every request and response.
	HeaderAPILevel = "Entropy-Api-Level"
)

const (
	// MaxWait bounds one long poll. Longer waits use several polls.
	MaxWait = 60 * time.Second
	// MaxLogPiece bounds the body of one log upload, in bytes.
	MaxLogPiece = 1 << 20
	// MaxRequest bounds the body of one submission or completion request, in
	// bytes; Client splits larger batches.
	MaxRequest = 8 << 20
)

// SubmitBatch is the body of a batch submission.
type SubmitBatch struct {
	Jobs []jobs.Submission `json:"jobs"`
}

// SubmitResults answers a [SubmitBatch], one result per submission, in order.
type SubmitResults struct {
	Results []jobs.SubmitResult `json:"results"`
}

// WorkerRequest is the body of POST /v1/workers/{name}/{mode}.
type WorkerRequest struct {
	ID     string `json:"operation_id,omitempty"`
	Reason string `json:"reason,omitempty"`
	Device string `json:"device,omitempty"` // the number or UUID of one of its GPUs; "" means the worker itself

	Within core.Duration `json:"within,omitempty"` // the time that an evacuation may take
}

// PriorityRequest is the body of a request to change a job's priority.
type PriorityRequest struct {
	Priority int    `json:"priority"`
	ID       string `json:"operation_id,omitempty"` // see Operation.ID
	Reason   string `json:"reason,omitempty"`
}

// WaitRequest is the body of a request to wait for several jobs.
type WaitRequest struct {
	IDs     []core.JobID  `json:"ids"`
	Timeout core.Duration `json:"timeout,omitzero"` // at most MaxWait; 0 means do not wait
	Any     bool          `json:"any,omitempty"`    // respond as soon as any job has ended
}

// ResolveRequest is the body of a request for the meaning of several references. Each is optional, as in [jobs.Ref].
type ResolveRequest struct {
	Refs   []string `json:"refs"`
	Unique bool     `json:"unique,omitempty"`
}

// ResolveReply has the meaning of each reference, without its job.
type ResolveReply struct {
	Found []jobs.Resolved `json:"found"`
}

// JobList is a list of jobs.
type JobList struct {
	Jobs []*jobs.Job `json:"jobs"`
}

// BlobList is a list of content hashes: the hashes to check in a request, or the missing ones in a response.
type BlobList struct {
	SHA256 []string `json:"sha256"`
}

// ArtifactList is the list of a job's artifacts.
type ArtifactList struct {
	Artifacts []jobs.Artifact `json:"artifacts"`
}

// WorkerList is the list of workers.
type WorkerList struct {
	Workers []WorkerInfo `json:"workers"`
}

// ItemResults answers a batch of ACKs or refusals, in order.
type ItemResults struct {
	Results []jobs.ItemResult `json:"results"`
}

// CompletionReplies answers a [jobs.CompleteRequest], in order.
type CompletionReplies struct {
	Results []jobs.CompletionReply `json:"results"`
}

// Stored is the response to an upload. Size is the total number of bytes stored so far.
type Stored struct {
	Size int64 `json:"size"`
}

// eventPageJSON is EventPage on the wire: the position as "epoch:seq".
type eventPageJSON struct {
	Events []core.Event `json:"events"`
	Next   string       `json:"next"`
}

// MarshalJSON writes {"events": […], "next": "epoch:seq"}.
func (p EventPage) MarshalJSON() ([]byte, error) {
	v := eventPageJSON{Events: p.Events, Next: p.Next.String()}
	if v.Events == nil {
		v.Events = []core.Event{}
	}
	return json.Marshal(v)
}

// UnmarshalJSON reads what MarshalJSON writes.
func (p *EventPage) UnmarshalJSON(b []byte) error {
	var v eventPageJSON
	if err := json.Unmarshal(b, &v); err != nil {
		return err
	}
	next, err := core.ParsePosition(v.Next)
	*p = EventPage{Events: v.Events, Next: next}
	return err
}

// jobPageJSON is JobPage on the wire: next is null on the last page.
type jobPageJSON struct {
	Jobs []*jobs.Job `json:"jobs"`
	Next *string     `json:"next"`

	Folded map[core.JobID][]int    `json:"folded,omitempty"`
	Groups map[core.JobID]JobGroup `json:"groups,omitempty"`
}

// MarshalJSON writes {"jobs": […], "next": cursor or null}.
func (p JobPage) MarshalJSON() ([]byte, error) {
	v := jobPageJSON{Jobs: p.Jobs, Next: plain.Nullable(p.Next), Folded: p.Folded, Groups: p.Groups}
	if v.Jobs == nil {
		v.Jobs = []*jobs.Job{}
	}
	return json.Marshal(v)
}

// UnmarshalJSON reads what MarshalJSON writes.
func (p *JobPage) UnmarshalJSON(b []byte) error {
	var v jobPageJSON
	if err := json.Unmarshal(b, &v); err != nil {
		return err
	}
	*p = JobPage{Jobs: v.Jobs, Next: plain.Value(v.Next), Folded: v.Folded, Groups: v.Groups}
	return nil
}
