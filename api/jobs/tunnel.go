package jobs

import (
	"context"
	"io"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Console makes a job interactive. Its process starts once a client attaches, reads input from the client, and writes
// output to both the client and the logs. The job is canceled if the client disconnects and does not return. See
// [TunnelService].
type Console struct {
	TTY  bool `json:"tty,omitempty"` // run on a terminal of size Rows by Cols
	Rows int  `json:"rows,omitempty"`
	Cols int  `json:"cols,omitempty"`
}

// TunnelService connects a client to a port on a job's worker, or to the standard streams of a job with [Console].
// Tunnels carry the frames of internal/tunnel. Client and the control plane implement it.
type TunnelService interface {
	// OpenTunnel returns a connection to the job, which the caller must close. It returns CodeNotFound for an unknown
	// job, CodeConflict if the job has ended or did not start within Wait, CodeUnavailable if the worker does not
	// respond, and CodeInvalid if the worker's release does not support tunnels.
	OpenTunnel(ctx context.Context, r TunnelRequest) (io.ReadWriteCloser, error)
}

// TunnelRequest specifies the destination of a tunnel.
type TunnelRequest struct {
	JobID core.JobID
	Port  int           // port on the worker's loopback address; 0 means the job's standard streams
	After int           // connect only to an attempt with a higher number than this
	Wait  time.Duration // how long to wait for the start of the job; at most MaxWait
	// Exec, if set, connects to a new command beside the job, which must be running. Port, After and Wait are then ignored.
	// Only the job's owner and admins may set it.
	Exec *Exec
}

// TunnelPoll is a worker's long poll for tunnel orders.
type TunnelPoll struct {
	Wait core.Duration `json:"wait,omitzero"`
	// Abandoned lists [Console] jobs to cancel because their client has been disconnected for too long while the
	// control plane was reachable.
	Abandoned []Held `json:"abandoned,omitempty"`
}

// TunnelOrders is the response to a [TunnelPoll].
type TunnelOrders struct {
	Orders []TunnelOrder `json:"orders"`
}

// TunnelOrder asks a worker for one tunnel.
type TunnelOrder struct {
	ID           string            `json:"id"`
	JobID        core.JobID        `json:"job_id"`
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Port         int               `json:"port,omitempty"` // as in TunnelRequest
	// Signal, if set, is sent to the job's first process, and the tunnel carries only the answer:
	// an error as JSON, or null. An order can be answered only once, so a repeat sends nothing.
	Signal string `json:"signal,omitempty"`
	Steps  bool   `json:"steps,omitempty"` // see SignalRequest
	// Probe, if set, asks the worker to check a directory, and the order has no job ID. The response is a JSON string with
	// the reason why jobs cannot run there, or "" if they can.
	Probe *DirectoryProbe `json:"probe,omitempty"`
	Exec  *Exec           `json:"exec,omitempty"` // as in TunnelRequest
}
