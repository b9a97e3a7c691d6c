package worker

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// link is one worker's connection to a [fabric]. It injects faults, and records and checks the traffic. The fabric's
// lock guards its fields.
type link struct {
	f    *fabric
	name entropy.WorkerID

	fault         func(op string, n int) fault // chooses the fate of the nth call of an operation; called with the lock held
	down          bool                         // no request or reply gets through, not even the reply to a pending long poll
	noGrants      bool                         // the worker is not offered grants
	noAttachments bool                         // the worker must upload even small logs and artifacts
	deduct        time.Duration                // added to HeartbeatReply.Deduct
	byteTime      time.Duration                // how long each byte of a file takes; see slowReader
	moved         int                          // the bytes of files that have passed

	calls       map[string]int // by operation, including those that failed
	incarnation uint64
	registered  jobs.Registration // the latest that succeeded
	beats       int
	lastBeat    time.Time
	lastHeld    []entropy.Held
	lastClaim   jobs.ClaimRequest
	disturbed   time.Time // when the latest fault began
	node        *Node     // the worker's latest agent
}

var _ service.WorkerService = (*link)(nil)

// fault is a failure injected into one call.
type fault int

const (
	fine      fault = iota
	refused         // the request does not arrive
	lostReply       // the request takes effect, but the reply is lost
	stale           // the worker is told to register again
	slowCall        // the request takes slowBy to arrive
	slowReply       // the reply takes slowBy to arrive
)

const slowBy = 7 * time.Second // longer than a heartbeat interval and a grant, but shorter than a lease

var errLost = entropy.Errorf(entropy.CodeUnknown, "the reply was lost")

// always injects x into every call of one operation.
func always(operation string, x fault) func(string, int) fault {
	return func(op string, _ int) fault {
		if op == operation {
			return x
		}
		return fine
	}
}

// connect returns the link of a worker.
func (f *fabric) connect(name entropy.WorkerID) (l *link) {
	f.do(func() {
		l = cmp.Or(f.links[name], &link{f: f, name: name, calls: map[string]int{}})
		f.links[name] = l
	})
	return l
}

func (l *link) cut()  { l.f.do(func() { l.down = true }) }
func (l *link) heal() { l.f.do(func() { l.down, l.fault = false, nil }) }

// call passes one call to the control plane. If it succeeds there, call runs the observers with the lock held.
func call[Q, R any](ctx context.Context, l *link, op string, q Q, method func(*actors.System, context.Context, Q) (R, error), observers ...func(*R)) (R, error) {
	var none R
	var sys *actors.System
	x := fine
	l.f.do(func() {
		l.calls[op]++
		if sys = l.f.sys; sys == nil || l.down {
			x = refused
		} else if l.fault != nil {
			x = l.fault(op, l.calls[op])
		}
	})
	if err := l.inject(ctx, x, refused, stale, slowCall); err != nil {
		return none, err
	}
	reply, err := method(sys, core.WithPrincipal(ctx, core.Principal{Role: core.RoleWorker, Name: string(l.name)}), q)
	l.f.do(func() {
		for _, observe := range observers {
			if err == nil {
				observe(&reply)
			}
		}
		if l.down || l.f.sys != sys {
			x = lostReply
		}
	})
	if err := l.inject(ctx, x, lostReply, slowReply); err != nil {
		return none, err
	}
	return reply, err
}

// inject applies x if it is one of the faults that are due at this point of a call.
func (l *link) inject(ctx context.Context, x fault, due ...fault) error {
	if !slices.Contains(due, x) {
		return nil
	}
	l.f.do(func() { l.disturbed = time.Now() })
	switch x {
	case refused:
		return entropy.Errorf(entropy.CodeUnavailable, "the control plane is unreachable")
	case stale:
		return entropy.Errorf(entropy.CodeStale, "register again")
	case lostReply:
		return errLost
	default:
		return retry.Sleep(ctx, slowBy)
	}
}

func (l *link) Register(ctx context.Context, r jobs.Registration) (jobs.Registered, error) {
	l.f.do(func() { l.f.expiring.Store(l.incarnation > 0) })
	return call(ctx, l, "register", r, (*actors.System).Register, func(reg *jobs.Registered) {
		l.incarnation, l.registered = reg.Incarnation, r
	})
}

func (l *link) Claim(ctx context.Context, r jobs.ClaimRequest) (jobs.ClaimReply, error) {
	l.f.do(func() {
		r.Grants = r.Grants && !l.noGrants
		if last := l.lastClaim; last.Incarnation == r.Incarnation && last.ClaimSeq == r.ClaimSeq && last.Want != r.Want {
			l.f.t.Errorf("claim %+v was repeated as %+v", last, r)
		}
		l.lastClaim = r
	})
	return call(ctx, l, "claim", r, (*actors.System).Claim, func(reply *jobs.ClaimReply) {
		reply.Assignments, reply.Ahead = slices.Clone(reply.Assignments), slices.Clone(reply.Ahead)
		var items []entropy.Held
		for i, a := range reply.Assignments {
			items = append(items, entropy.Held{JobID: a.JobID, AssignmentID: a.AssignmentID})
			if edit := l.f.byID[a.AssignmentID].edit; edit != nil {
				edit(&reply.Assignments[i])
			}
		}
		reply.Ahead = slices.DeleteFunc(reply.Ahead, func(a jobs.Assignment) bool { return l.f.upcoming[a.JobID].edit != nil })
		slices.SortFunc(items, func(a, b entropy.Held) int { return cmp.Compare(a.AssignmentID, b.AssignmentID) }) // a repeat may have another order
		l.f.check.Claimed(l.name, r.Incarnation, r.ClaimSeq, items)
	})
}

func (l *link) Ack(ctx context.Context, r jobs.AckRequest) ([]jobs.ItemResult, error) {
	l.f.do(func() {
		for _, h := range r.Ended {
			l.f.check.Vacated(h)
		}
	})
	return call(ctx, l, "ack", r, (*actors.System).Ack)
}

func (l *link) Refuse(ctx context.Context, r jobs.RefuseRequest) ([]jobs.ItemResult, error) {
	return call(ctx, l, "refuse", r, (*actors.System).Refuse, func(*[]jobs.ItemResult) {
		for _, item := range r.Items {
			if a := l.f.byID[item.AssignmentID]; a != nil {
				if a.refusal = &item; a.acked {
					l.f.t.Errorf("%s was refused after its ACK", a.id)
				}
			}
		}
	})
}

func (l *link) Heartbeat(ctx context.Context, h jobs.Heartbeat) (jobs.HeartbeatReply, error) {
	l.f.do(func() {
		for _, held := range h.Held {
			if held.Phase == jobs.PhaseSent {
				l.f.check.Vacated(held)
			}
		}
	})
	return call(ctx, l, "heartbeat", h, (*actors.System).Heartbeat, func(reply *jobs.HeartbeatReply) {
		l.beats, l.lastBeat, l.lastHeld = l.beats+1, time.Now(), h.Held
		reply.Deduct += entropy.Duration(l.deduct)
	})
}

func (l *link) Directives(ctx context.Context, q jobs.DirectivesRequest) (jobs.Directives, error) {
	return call(ctx, l, "directives", q, (*actors.System).Directives)
}

func (l *link) Complete(ctx context.Context, r jobs.CompleteRequest) ([]jobs.CompletionReply, error) {
	if l.noAttachments && slices.ContainsFunc(r.Items, func(c jobs.Completion) bool { return c.Attached != nil }) {
		return nil, entropy.Errorf(entropy.CodeTooLarge, "the request is too large")
	}
	l.f.do(func() {
		for _, c := range r.Items {
			if (c.SpoolID == "" || c.CompletionSeq == 0) && (c.Delivery == nil || !c.Delivery.Recovered) {
				l.f.t.Errorf("the completion of %s has no spool ID or number", c.AssignmentID)
			}
			if c.Delivery == nil {
				l.f.check.Spooled(&c)
			}
		}
	})
	return call(ctx, l, "complete", r, (*actors.System).Complete, func(replies *[]jobs.CompletionReply) {
		for i, reply := range *replies {
			if r.Items[i].Delivery != nil {
				continue
			}
			l.f.check.Completed(l.name, &r.Items[i], reply.Verdict)
			a := l.f.byID[reply.AssignmentID]
			if a.completes++; a.verdict == "" && final(reply.Verdict) {
				a.verdict, a.completion = reply.Verdict, &r.Items[i]
			}
		}
	})
}

func (l *link) Leave(ctx context.Context, r jobs.LeaveRequest) error {
	_, err := call(ctx, l, "leave", r, func(s *actors.System, ctx context.Context, r jobs.LeaveRequest) (any, error) {
		return nil, s.Leave(ctx, r)
	})
	return err
}

func (l *link) StageArtifact(ctx context.Context, u jobs.ArtifactUpload, r io.Reader) (int64, error) {
	return call(ctx, l, "stage", r, func(s *actors.System, ctx context.Context, r io.Reader) (int64, error) {
		return s.StageArtifact(ctx, u, l.slow(ctx, io.NopCloser(r)))
	})
}

func (l *link) StageArtifacts(ctx context.Context, job entropy.JobID, a entropy.AssignmentID, r io.Reader) ([]string, error) {
	return call(ctx, l, "stage many", r, func(s *actors.System, ctx context.Context, r io.Reader) ([]string, error) {
		return s.StageArtifacts(ctx, job, a, r)
	})
}

func (l *link) AppendLog(ctx context.Context, u jobs.LogUpload, p []byte) (int64, error) {
	return call(ctx, l, "log", p, func(s *actors.System, ctx context.Context, p []byte) (int64, error) { return s.AppendLog(ctx, u, p) })
}

func (l *link) OpenBlob(ctx context.Context, hash string, offset int64) (io.ReadCloser, error) {
	return call(ctx, l, "blob", hash, func(s *actors.System, ctx context.Context, hash string) (io.ReadCloser, error) {
		r, err := s.OpenBlob(ctx, hash, offset)
		if err != nil {
			return nil, err
		}
		return l.slow(ctx, r), nil
	})
}

// slowReader is a transfer that takes link.byteTime for each byte, and breaks with the link.
type slowReader struct {
	io.ReadCloser
	ctx context.Context
	l   *link
}

func (l *link) slow(ctx context.Context, r io.ReadCloser) io.ReadCloser {
	l.f.do(func() {
		if l.byteTime > 0 {
			r = slowReader{r, ctx, l}
		}
	})
	return r
}

func (r slowReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p[:min(len(p), 32<<10)])
	if stopped := retry.Sleep(r.ctx, time.Duration(n)*r.l.byteTime); stopped != nil {
		return 0, stopped
	}
	r.l.f.do(func() {
		if r.l.down || r.l.f.sys == nil {
			n, err = 0, errLost
		}
		r.l.moved += n
	})
	return n, err
}

func (l *link) OfferCheckpoint(ctx context.Context, o jobs.CheckpointOffer) error {
	_, err := call(ctx, l, "offer", o, func(s *actors.System, ctx context.Context, o jobs.CheckpointOffer) (any, error) {
		return nil, s.OfferCheckpoint(ctx, o)
	}, func(*any) {
		if a := l.f.byID[o.AssignmentID]; o.Refused != "" {
			a.unsaved = append(a.unsaved, o.Refused)
		}
	})
	return err
}

func (l *link) PutCheckpointPart(ctx context.Context, u jobs.CheckpointUpload, r io.Reader) error {
	_, err := call(ctx, l, "part", r, func(s *actors.System, ctx context.Context, r io.Reader) (any, error) {
		return nil, s.PutCheckpointPart(ctx, u, r)
	})
	if entropy.ErrorCode(err) == entropy.CodeInvalid {
		l.f.t.Errorf("part %s: %v", u.SHA256, err)
	}
	return err
}

func (l *link) CommitCheckpoint(ctx context.Context, c jobs.CheckpointCommit) (jobs.CheckpointReply, error) {
	return call(ctx, l, "commit", c, (*actors.System).CommitCheckpoint, func(reply *jobs.CheckpointReply) {
		if a := l.f.byID[c.AssignmentID]; !reply.Repeat && len(reply.Missing) == 0 {
			a.saved = append(a.saved, c.Manifest)
		}
	})
}

func (l *link) OpenCheckpointPart(ctx context.Context, job entropy.JobID, a entropy.AssignmentID, sum string) (io.ReadCloser, error) {
	return call(ctx, l, "openpart", sum, func(s *actors.System, ctx context.Context, sum string) (io.ReadCloser, error) {
		return s.OpenCheckpointPart(ctx, job, a, sum)
	})
}

func (l *link) JobResults(ctx context.Context, h entropy.Held) (jobs.JobResults, error) {
	return call(ctx, l, "results", h, (*actors.System).JobResults)
}

func (l *link) TunnelOrders(ctx context.Context, q jobs.TunnelPoll) (jobs.TunnelOrders, error) {
	return call(ctx, l, "tunnels", q, (*actors.System).TunnelOrders)
}

func (l *link) AnswerTunnel(ctx context.Context, id string) (io.ReadWriteCloser, error) {
	return call(ctx, l, "tunnel", id, (*actors.System).AnswerTunnel)
}
