package harness

import (
	"context"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/internal/simnet"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// request is a call in flight.
type request struct {
	w     *world
	link  *simnet.Link
	from  *plane // the caller's plane; if it dies, the answer is dropped
	what  string
	ctx   context.Context
	limit time.Duration // how long the caller waits
	do    func(ctx context.Context, s *actors.System) (any, error)
	heard func(v any, err error) // run for each answer that arrives: none, one or several
}

// deliver sends a message over path, and runs f on p once for each copy that arrives.
func (w *world) deliver(p *plane, path *simnet.Path, f func()) {
	w.net.Send(path, func(d time.Duration, arrive func()) { w.after(p, d, arrive) }, f)
}

// send sends the call to the control plane.
func (r *request) send() {
	r.w.deliver(nil, &r.link.Up, r.arrive)
}

// arrive executes the call on the control plane, if that is running.
func (r *request) arrive() {
	w, c := r.w, r.w.ctl
	if c == nil || c.sys == nil { // nobody listens: the connection is refused
		r.answer(nil, entropy.Errorf(entropy.CodeUnavailable, "connection refused"))
		return
	}
	begin, back := w.con.enter(c.plane), w.con.enter(c.plane)
	go func() {
		if !begin() {
			return
		}
		w.note("%s> %s", r.link.Name, r.what)
		ctx, cancel := context.WithTimeout(r.ctx, r.limit) // the server notices when the caller gives up
		defer cancel()
		v, err := r.do(ctx, c.sys)
		if !back() {
			return // the process died, and the answer with it
		}
		if ctx.Err() == nil {
			w.note("%s: %s: %s", r.link.Name, r.what, w.describeAnswer(v, err))
			r.answer(v, err)
		}
	}()
}

func (r *request) answer(v any, err error) {
	r.w.deliver(r.from, &r.link.Down, func() { r.heard(v, err) })
}

// describeAnswer formats an answer for the trace.
func (w *world) describeAnswer(v any, err error) string {
	if err != nil {
		return string(entropy.ErrorCode(err))
	}
	switch m := v.(type) {
	case jobs.Registered:
		s := fmt.Sprintf("incarnation %d", m.Incarnation)
		for _, h := range m.Held {
			s += fmt.Sprintf(" %s=%s", w.trace.short(string(h.AssignmentID)), h.Verdict)
		}
		return s
	case jobs.ClaimReply:
		s := "granted"
		for _, a := range m.Assignments {
			s += fmt.Sprintf(" %s=%s revoked=%t", a.JobID, w.trace.short(string(a.AssignmentID)), a.Revoked)
		}
		return s
	case jobs.HeartbeatReply:
		return w.describeDirectives(m.Directives)
	case jobs.Directives:
		return w.describeDirectives(m)
	case []jobs.ItemResult:
		s := ""
		for _, i := range m {
			s += fmt.Sprintf(" %s=%s", w.trace.short(string(i.AssignmentID)), codeOf(i.Error))
		}
		return s
	case []jobs.CompletionReply:
		s := ""
		for _, i := range m {
			s += fmt.Sprintf(" %s=%s repeat=%t", w.trace.short(string(i.AssignmentID)), i.Verdict, i.Repeat)
		}
		return s
	case []entropy.SubmitResult:
		s := ""
		for _, i := range m {
			s += fmt.Sprintf(" %s created=%t %s", i.ID, i.Created, codeOf(i.Error))
		}
		return s
	case *entropy.Job:
		return fmt.Sprintf("%s v%d %s", m.ID, m.Version, m.State)
	}
	return "done"
}

func (w *world) describeDirectives(d jobs.Directives) string {
	s := fmt.Sprintf("drain=%t", d.Drain)
	for _, x := range d.Stop {
		s += fmt.Sprintf(" stop %s (%s)", w.trace.short(string(x.AssignmentID)), x.Reason)
	}
	return s
}

func codeOf(e *entropy.Error) entropy.Code {
	if e == nil {
		return "ok"
	}
	return e.Code
}

// asError converts e to an error, returning an untyped nil if e is nil.
func asError(e *entropy.Error) error {
	if e == nil {
		return nil
	}
	return e
}
