package turns

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/outboxkey"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// Limits of one round. Removing its entries from the outbox causes the next.
const (
	roundEffects = 512
	laneEffects  = 64
	roundTimeout = time.Minute // an actor that crashed may never reply
)

// round delivers the oldest entries of one actor's outbox. The entries for one recipient form a lane, as do those for
// children. Lanes run concurrently, each in order.
type round struct {
	*Service
	from    *entropy.Job
	commits map[uint64]func() (jobs.JobEvent, error) // by version; each reads its event once

	mu      sync.Mutex
	settled turnbox.Settle
}

// runRound delivers effects, and reports the ends of the given children or of all. It returns whether a lane is stalled.
func (s *Service) runRound(id entropy.JobID, children []entropy.JobID, allChildren bool) (stalled bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), roundTimeout)
	defer cancel()
	j, err := s.peek(ctx, id)
	if err != nil {
		return false, err
	}
	if allChildren && j.Spec.Named != nil { // after a start, the lender learns of it here
		s.lender.ActorChanged(j)
	}
	r := &round{Service: s, from: s.cfg.Kinds.Current(j), commits: map[uint64]func() (jobs.JobEvent, error){}}
	lanes := r.plan(ctx)
	jobdir.Parallel(len(lanes), func(i int) { r.runLane(ctx, lanes[i]) })
	if len(r.settled.Delivered) > 0 {
		_, err = ask[any](ctx, s, id, &r.settled)
	}
	if err == nil && j.State.Terminal() && turnbox.Waiting(j) > 0 {
		_, err = ask[any](ctx, s, id, turnbox.Drain{})
	}
	if err == nil && (allChildren || len(children) > 0) {
		err = r.reportEnds(ctx, children, allChildren)
	}
	return s.stalls.has(j), err
}

// plan returns the first entries of the lanes that are not waiting for a retry.
func (r *round) plan(ctx context.Context) (lanes [][]turnlog.Effect) {
	index, resting, n := map[string]int{}, r.stalls.resting(r.from.ID), 0
	for _, e := range r.from.ActorRecord().TurnRecord().Outbox {
		i, found := index[e.To]
		if resting[e.To] || found && len(lanes[i]) == laneEffects {
			continue
		}
		if !found {
			i = len(lanes)
			index[e.To], lanes = i, append(lanes, nil)
		}
		if lanes[i] = append(lanes[i], e); r.commits[e.ID.Version] == nil {
			r.commits[e.ID.Version] = sync.OnceValues(func() (jobs.JobEvent, error) { return r.cfg.Events.FindCommit(ctx, r.from.ID, e.ID.Version) })
		}
		if n++; n == roundEffects {
			break
		}
	}
	return lanes
}

func (r *round) runLane(ctx context.Context, lane []turnlog.Effect) {
	for _, e := range lane {
		end, err := r.deliver(ctx, &e)
		if began := r.stalls.note(r.from, e.To, err); began && r.cfg.Operations.Writable() == nil {
			r.cfg.Logger.Warn("an actor's outbox is stalled; retrying", "job", r.from.ID, "error", err)
		}
		if err != nil {
			return
		}
		r.mu.Lock()
		if r.settled.Delivered = append(r.settled.Delivered, e.ID); end != nil {
			r.settled.Ends = append(r.settled.Ends, *end)
		}
		r.mu.Unlock()
	}
}

// deliver carries out an effect. For a child that was refused, it returns the end to report. An error means to try again.
func (r *round) deliver(ctx context.Context, e *turnlog.Effect) (*jobs.ChildEnd, error) {
	var d turnbox.Delivery
	commit, err := r.commits[e.ID.Version]()
	if err == nil && commit.Type == "" {
		return r.reportLost(ctx, e)
	}
	if err == nil {
		err = json.Unmarshal(commit.Attrs.Mail.Turn.Commit.Effects[e.ID.Index].Payload, &d)
	}
	switch {
	case err != nil:
		return nil, err
	case d.Action != nil:
		return r.requestAction(ctx, &d, commit.TS)
	case d.Start != "":
		return r.startChild(ctx, &d)
	case d.Cancel != "":
		return nil, r.cancelChild(ctx, d.Cancel)
	}
	key := outboxkey.New(r.from.ID, e.ID, commit.TS)
	if d.Return != "" {
		return nil, r.sendBack(ctx, &d, key)
	}
	return nil, r.sendOn(ctx, &d, key)
}

// reportLost tells the actor of an effect whose commit a repair of the journal has lost, so that its lane can go on.
func (r *round) reportLost(ctx context.Context, e *turnlog.Effect) (*jobs.ChildEnd, error) {
	r.cfg.Logger.Error("an entry of an actor's outbox is missing from the journal", "job", r.from.ID, "event", e.ID.Version)
	switch {
	case e.Start != "":
		return r.startChild(ctx, &turnbox.Delivery{Start: entropy.JobID(e.Start)})
	case e.To == "": // a cancellation; the child runs on, and its end is reported
		return nil, nil
	}
	kind, name, _ := strings.Cut(e.To, "/")
	notice, err := json.Marshal(jobs.ReturnedSend{To: jobs.ActorName{Kind: kind, Name: name},
		Reason: "the sends of one commit are missing from the journal; whether they were delivered is unknown"})
	if err != nil {
		return nil, err
	}
	back := &turnbox.Delivery{To: *r.from.Spec.Named, Return: r.from.ID, Bodies: []json.RawMessage{notice}}
	return nil, r.sendBack(ctx, back, outboxkey.New(r.from.ID, e.ID, r.from.CreatedAt))
}

// sendOn delivers messages, or returns them if their recipient cannot exist. Both use the same key, so only one can happen.
func (r *round) sendOn(ctx context.Context, d *turnbox.Delivery, key core.OperationRecord) error {
	from, name := r.from, *r.from.Spec.Named
	var refusal error
	put := r.message(d, key, turnlog.Origin{Kind: name.Kind, Name: name.Name})
	if d.To == name {
		return r.putOwn(ctx, put, name, from.ID)
	}
	_, _, err := r.put(ctx, put, func() (id entropy.JobID, _ error) {
		id, refusal = r.cfg.Kinds.Ensure(ctx, from, from.TenantName(), d.To, d.Spec)
		return id, refusal
	})
	if err == nil || !refused(refusal) || reasons.OverQuota.In(entropy.AsError(refusal).Message) { // the tenant may fall below its quota again
		return err
	}
	back := &turnbox.Delivery{To: name, Return: from.ID}
	for _, body := range d.Bodies {
		notice, err := json.Marshal(jobs.ReturnedSend{To: d.To, Body: body, Reason: entropy.AsError(refusal).Message})
		if err != nil {
			return err
		}
		back.Bodies = append(back.Bodies, notice)
	}
	return r.sendBack(ctx, back, key)
}

func (r *round) sendBack(ctx context.Context, d *turnbox.Delivery, key core.OperationRecord) error {
	return r.putOwn(ctx, r.message(d, key, turnlog.Origin{Returned: true}), d.To, d.Return)
}

var errCanceled = entropy.Errorf(entropy.CodeConflict, "the job that caused the messages was canceled")

// putOwn gives an actor messages that its own job, the author, has sent. If that job was canceled, they stay with it,
// or go to the job that has brought it back. They must not create a new actor, or one that sends to itself could not be
// canceled. They are discarded if the kind was deleted.
func (r *round) putOwn(ctx context.Context, put *turnbox.Put, to jobs.ActorName, author entropy.JobID) error {
	var canceled *entropy.Job
	_, _, err := r.put(ctx, put, func() (entropy.JobID, error) {
		j, err := r.peek(ctx, author)
		switch {
		case err != nil:
			return "", err
		case j.EndsDescendants():
			canceled = j
			return "", errCanceled
		case j.State == "":
			j = r.from
		}
		return r.cfg.Kinds.Ensure(ctx, j, j.TenantName(), to, nil)
	})
	if errors.Is(err, errCanceled) {
		heir, err := r.keep(ctx, canceled, put)
		if heir == "" {
			return err
		}
		return r.putOwn(ctx, put, to, heir)
	}
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		r.cfg.Logger.Warn("discarded messages of an actor that no longer exists", "job", author, "messages", len(put.Bodies), "why", err)
		return nil
	}
	return err
}

func (r *round) message(d *turnbox.Delivery, key core.OperationRecord, o turnlog.Origin) *turnbox.Put {
	return &turnbox.Put{Bodies: d.Bodies, From: r.from.ID, Principal: r.principal(), Origin: &o, Key: key}
}

func (r *round) principal() string { return core.Entity(entropy.KindJob, string(r.from.ID)) }

// refused reports whether an error is a verdict of admission, and not a fault that may pass.
func refused(err error) bool {
	return err != nil && slices.Contains([]entropy.Code{entropy.CodeInvalid, entropy.CodeForbidden, entropy.CodeNotFound, entropy.CodeTooLarge,
		entropy.CodeConflict}, entropy.ErrorCode(err))
}
