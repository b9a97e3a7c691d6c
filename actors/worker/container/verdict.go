package container

import (
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Exit codes that podman run and docker run reserve, as a shell does: the runtime failed, the command could not be
// invoked, the command was not found. The command itself may also exit with these codes.
const (
	codeRuntime = 125
	codeInvoke  = 126
	codeMissing = 127
)

// End collects the information about how a container exited.
type End struct {
	Code     int    // the client's exit code; −1 if a signal killed it
	State    *State // queried if Code is Ambiguous or a limit may have killed the container; nil if there was none
	Unknown  error  // the error from querying State
	NotRun   bool   // see [Client.NotRun]
	Said     string // the last line the client wrote to standard error
	NoImage  bool   // the image is not on this machine; checked only if the container never ran
	NotThere error  // the error from probing the runtime; checked only if the container never ran
}

// Ambiguous reports whether a client's exit code alone does not say how the
// container ended.
func Ambiguous(code int) bool { return code < 0 || code >= codeRuntime && code <= codeMissing }

// Describe fills in the outcome of a completion.
func (e *End) Describe(c *jobs.Completion) {
	switch {
	case !e.NotRun && !Ambiguous(e.Code):
		ended(c, e.Code)
		e.State.explain(c)
	case e.Unknown != nil:
		broken(c, "the container runtime did not report how the container exited: "+e.Unknown.Error())
	case e.State.Started() && e.State.Running:
		broken(c, "the container runtime's client exited before the container: "+e.Said)
	case e.State.Started():
		ended(c, e.State.ExitCode)
		e.State.explain(c)
	case e.NotThere != nil:
		broken(c, "the container did not start: "+e.NotThere.Error())
	default:
		e.neverRan(c)
	}
}

// explain adds an out-of-memory kill to the completion's message.
func (s *State) explain(c *jobs.Completion) {
	if s != nil && s.OOMKilled && c.Outcome == jobs.OutcomeFailed {
		c.Message += "; it ran out of the container's memory"
	}
}

// ended records the exit code of a container's program. Both runtimes and shells inside the container report death
// by a signal as 128 plus its number, so the message gives the code and the likely signal.
func ended(c *jobs.Completion, code int) {
	c.ExitCode = &code
	if code == 0 {
		c.Outcome = jobs.OutcomeSucceeded
		return
	}
	c.Outcome, c.Reason, c.Message = jobs.OutcomeFailed, entropy.ReasonExit, reasons.ExitCode(code).String()
	if name := unix.SignalName(unix.Signal(code - 128)); code > 128 && name != "" {
		c.Signal = name
		c.Message += ", which usually means " + name
	}
}

// broken records a failure caused by this worker rather than by the job.
func broken(c *jobs.Completion, message string) {
	c.Outcome, c.Reason, c.Message = jobs.OutcomeFailed, entropy.ReasonWorkerError, message
}

// neverRan classifies a container that failed to start as either the job's fault, which would recur on any worker,
// or this worker's.
func (e *End) neverRan(c *jobs.Completion) {
	said := strings.ToLower(e.Said)
	switch {
	case e.NoImage && refusesImage(said):
		c.Outcome, c.Reason, c.Permanent = jobs.OutcomeFailed, entropy.ReasonExit, true
		c.Message = "the image does not exist, or access to it was denied: " + e.Said
	case e.NoImage:
		broken(c, "the image could not be pulled: "+e.Said)
	case contains(said, "no command specified", "no command or entrypoint", "no command"):
		c.Outcome, c.Reason, c.Permanent = jobs.OutcomeFailed, entropy.ReasonExit, true
		c.Message = "neither the job nor its image specifies a command: " + e.Said
	case e.Code != codeRuntime && contains(said, "exec"): // exec: "x": not found; executable file `x` not found; open executable: …
		code := e.Code
		c.Outcome, c.Reason, c.ExitCode, c.Message = jobs.OutcomeFailed, entropy.ReasonExit, &code, e.Said
	default:
		broken(c, "the container runtime could not start the container: "+e.Said)
	}
}

// refusesImage reports whether a runtime's error is known to recur. Any other may be an outage of the registry or the network.
func refusesImage(said string) bool {
	return contains(said, "manifest unknown", "name unknown", "not found", "does not exist", "no such image", "image not known", "invalid reference",
		"short-name", "unauthorized", "authentication required", "no basic auth", "access denied", "is denied", "denied: ", "403 forbidden") &&
		!contains(said, "dial tcp", "lookup ")
}

func contains(s string, any ...string) bool {
	return slices.ContainsFunc(any, func(a string) bool { return strings.Contains(s, a) })
}
