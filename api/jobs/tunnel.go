package jobs

import (
	"context"
	"io"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Console says that a client stays with the job. Its process starts when the client
// is there, its input comes from the client and its output goes there too, beside
// the logs. A job whose client is gone for good is canceled. See [TunnelService].
type Console struct {
	TTY  bool `json:"tty,omitempty"` // it runs on a terminal of Rows and Cols
	Rows int  `json:"rows,omitempty"`
	Cols int  `json:"cols,omitempty"`
}

// LabelConsole is the label of workers that run jobs with [Console]; its value is
// "yes". Such a job requires it, so that no older worker gets it.
const LabelConsole = "console"

// TunnelService opens a way to what runs at a worker: the streams of a job with
// [Console], or a port. What goes through it are the frames of internal/tunnel. A
// Client and the control plane implement it.
type TunnelService interface {
	// OpenTunnel returns a connection to the job's side, which the caller closes.
	// CodeNotFound: there is no such job. CodeConflict: it has ended, or Wait has
	// passed and it has not started. CodeUnavailable: its worker does not answer now.
	// CodeInvalid: its worker is of a release that cannot do it.
	OpenTunnel(ctx context.Context, r TunnelRequest) (io.ReadWriteCloser, error)
}

// TunnelRequest says where a tunnel leads.
type TunnelRequest struct {
	JobID core.JobID
	Port  int           // of the loopback address of the job's worker; 0 means the job's own streams
	After int           // only to an attempt with a higher number
	Wait  time.Duration // how long to wait for the start of the job; at most MaxWait
}

// TunnelWorkerService is the worker's side of [TunnelService]: a worker is told of
// the tunnels that lead to it, and opens a connection for each.
type TunnelWorkerService interface {
	// TunnelOrders blocks until a tunnel is wanted or Wait has passed. An order may
	// come again until it is answered.
	TunnelOrders(ctx context.Context, q TunnelPoll) (TunnelOrders, error)
	// AnswerTunnel returns the connection that belongs to an order. CodeNotFound:
	// nobody waits for it any more.
	AnswerTunnel(ctx context.Context, id string) (io.ReadWriteCloser, error)
}

// TunnelPoll asks which tunnels are wanted.
type TunnelPoll struct {
	Wait core.Duration `json:"wait,omitzero"`
	// Abandoned are jobs with [Console] whose client has been gone for long, while the
	// control plane was there: they are canceled.
	Abandoned []Held `json:"abandoned,omitempty"`
}

// TunnelOrders is the answer to a [TunnelPoll].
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
	// Probe, if set, is answered with a JSON string: why no job can run in the directory, or "".
	// The order then names no job.
	Probe *DirectoryProbe `json:"probe,omitempty"`
}
