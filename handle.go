package entropy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
	"github.com/entropy-fabric/entropy/internal/format/jobnotes"
	"github.com/entropy-fabric/entropy/internal/format/lossless"
	"github.com/entropy-fabric/entropy/internal/joberror"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/internal/transport"
)

// Handle is a reference to a submitted job. It holds no resources and is safe for concurrent use.
type Handle struct {
	service Service
	id      JobID
}

// Retry timing for calls with an unknown outcome or an unavailable control plane.
const (
	repeatFirst = 100 * time.Millisecond
	repeatMost  = 5 * time.Second
	repeatFor   = time.Minute      // how long to retry a submission whose outcome is unknown
	restartFor  = 10 * time.Second // how long to wait for an unavailable control plane, which is usually just restarting
)

// Spawn submits one job and returns its handle; see [SpawnAll].
func Spawn(ctx context.Context, s Service, spec JobSpec) (*Handle, error) {
	handles, err := SpawnAll(ctx, s, []Submission{{Spec: spec}})
	return handles[0], err
}

// SpawnAll submits jobs in as few calls as possible and returns their handles in order. A rejected submission has a nil
// handle, and the error gives the reason.
//
// A submission that has neither an ID nor a key gets a random ID. In a handler or an actor it gets a key instead, so that
// the next attempt receives the same job. SpawnAll retries through a restart of the control plane without creating
// duplicates, for up to a minute or until ctx is done. After [CodeUnknown], submit again with the same ID or key;
// the hint contains a generated ID.
func SpawnAll(ctx context.Context, s Service, subs []Submission) ([]*Handle, error) {
	handles, subs := make([]*Handle, len(subs)), slices.Clone(subs)
	ctx, err := identify(ctx, s, subs)
	if err != nil {
		return handles, err
	}
	var refused []error
	for first := 0; first < len(subs); first += MaxBatch {
		batch := subs[first:min(first+MaxBatch, len(subs))]
		var results []SubmitResult
		err := repeat(ctx, repeatFor, false, func() (err error) {
			results, err = s.Submit(ctx, batch)
			if err == nil && len(subs) == 1 && len(results) == 1 && results[0].Error != nil {
				return results[0].Error
			}
			return err
		})
		if ErrorCode(err) == CodeUnknown && batch[0].ID != "" {
			err = transport.WithCause(AsError(err).WithHint("check with `entropy job %s`, or submit again with the same ID", batch[0].ID), err)
		}
		if err != nil && refused == nil {
			return handles, err
		} else if err != nil {
			return handles, errors.Join(append(refused, err)...)
		}
		for i, r := range results {
			if r.Error == nil {
				handles[first+i] = &Handle{service: s, id: r.ID}
			} else {
				refused = append(refused, fmt.Errorf("submission %d: %w", first+i, r.Error))
			}
		}
	}
	return handles, errors.Join(refused...)
}

// identify gives an ID or a key to each submission that has neither, and returns the context to submit them with.
func identify(ctx context.Context, s Service, subs []Submission) (_ context.Context, err error) {
	if childkey.InTurn(ctx) {
		return ctx, Errorf(CodeInvalid, "a turn cannot submit through a client, because the turn may run again: use Turn.Start")
	}
	from := childkey.Of(ctx, s)
	for i := 0; i < len(subs) && err == nil; i++ {
		switch sub := &subs[i]; {
		case sub.ID != "" || sub.IdempotencyKey != "":
		case from.Counts == nil:
			sub.ID = JobID(NewID())
		default:
			sub.IdempotencyKey, err = from.Next(sub)
		}
	}
	if from.AssignmentID != "" {
		ctx = jobs.WithSpawner(ctx, from.Spawner)
	}
	return ctx, err
}

// Attach returns a handle for an existing job. It makes no request.
func Attach(s Service, id JobID) *Handle { return &Handle{service: s, id: id} }

// ID returns the job's ID.
func (h *Handle) ID() JobID { return h.id }

// Job returns the job's current state.
func (h *Handle) Job(ctx context.Context) (*Job, error) { return h.service.Job(ctx, h.id) }

// Wait blocks until the job has ended and returns it. If the job did not succeed, it also returns a *job.Failed. Wait
// keeps retrying while the control plane is unavailable, and returns early only if ctx is done or on a permanent error.
// It logs a warning with [log/slog] if a successful job has lost work, such as killed processes, and while
// ArraySpec.MaxFailures holds the job or one that it depends on.
func (h *Handle) Wait(ctx context.Context) (*Job, error) {
	for warned := false; ; {
		var done []*Job
		err := repeat(ctx, 0, true, func() (err error) {
			done, err = h.service.Wait(ctx, []JobID{h.id}, service.MaxWait/2)
			return err
		})
		switch {
		case err != nil:
			return nil, err
		case len(done) > 0:
			return done[0], outcome(ctx, done[0])
		case ctx.Err() != nil:
			return nil, ctx.Err()
		}
		warned = warned || warnIfStopped(ctx, h.service, h.id)
	}
}

// outcome returns the error of a job that has ended, or else logs its notes.
func outcome(ctx context.Context, j *Job) error {
	if j.State != Succeeded {
		return &joberror.Failed{Job: j}
	}
	for _, note := range jobnotes.Of(j) {
		slog.WarnContext(ctx, "entropy: a job succeeded with a warning", "job", j.ID, "note", note) //nolint:sloglint // a Handle has no logger of its own
	}
	return nil
}

// Cancel requests cancellation of the job, retrying while the outcome is unknown. It returns the job's current state;
// use Wait to wait for it to end.
func (h *Handle) Cancel(ctx context.Context) (*Job, error) {
	op := Operation{ID: NewID()}
	var j *Job
	err := repeat(ctx, repeatFor, false, func() (err error) {
		j, err = h.service.Cancel(ctx, h.id, op)
		return err
	})
	return j, err
}

// Events yields the job's events, from the first through the terminal one. An error is yielded once and ends the
// sequence.
func (h *Handle) Events(ctx context.Context) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		f := EventFilter{Entity: core.Entity(KindJob, string(h.id)), Wait: service.MaxWait / 2}
		for {
			var page EventPage
			err := repeat(ctx, 0, true, func() (err error) {
				page, err = h.service.Events(ctx, f)
				return err
			})
			if err == nil {
				err = ctx.Err()
			}
			if err != nil {
				yield(Event{}, err)
				return
			}
			for _, e := range page.Events {
				if !yield(e, nil) || endsJob(e.Type) {
					return
				}
			}
			f.After = page.Next
		}
	}
}

func endsJob(event string) bool {
	return event == JobSucceeded || event == JobFailed || event == JobCanceled
}

// Logs streams the standard output of the latest attempt from its beginning until the attempt ends. Reads block until
// the first attempt starts. If some output was cut, lost or pruned, the reader ends with [CodeConflict] instead of [io.EOF].
// For a named actor, it streams its lines from the kind's recent runners until none is left. The caller must close the reader.
func (h *Handle) Logs(ctx context.Context) io.ReadCloser { return h.Log(ctx, LogQuery{}) }

// Log is like Logs, but q selects the stream, attempt and offset. It ignores q.JobID, and an empty Stream means stdout.
func (h *Handle) Log(ctx context.Context, q LogQuery) io.ReadCloser {
	q.JobID = h.id
	q.Stream = cmp.Or(q.Stream, "stdout")
	q.Wait = cmp.Or(q.Wait, service.MaxWait/2)
	ctx, cancel := context.WithCancel(ctx)
	return &logReader{handle: h, ctx: ctx, cancel: cancel, query: q}
}

// logReader follows one stream of one attempt.
type logReader struct {
	handle  *Handle
	ctx     context.Context
	cancel  context.CancelFunc
	query   LogQuery
	rest    []byte
	eof     bool
	missing error // set if a part of the output is missing
}

// Read returns the next bytes of the output; it blocks until there are some.
func (r *logReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.eof {
			return 0, cmp.Or(r.missing, io.EOF)
		}
		if len(p) == 0 {
			return 0, nil
		}
		if err := r.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func (r *logReader) fill() error {
	var chunk LogChunk
	err := repeat(r.ctx, 0, true, func() (err error) {
		chunk, err = r.handle.service.Log(r.ctx, r.query)
		return err
	})
	if err == nil && len(chunk.Data) == 0 && !chunk.EOF {
		err = r.ctx.Err()
	}
	if err != nil {
		return err
	}
	r.rest, r.eof, r.missing = chunk.Data, chunk.EOF, cmp.Or(r.missing, chunk.CheckWhole(r.query))
	r.query.Offset, r.query.Cursor = chunk.Next, chunk.Cursor
	if chunk.Attempt > 0 {
		r.query.Attempt = chunk.Attempt // keep reading the same attempt
	}
	return nil
}

// Close cancels any blocked Read.
func (r *logReader) Close() error {
	r.cancel()
	return nil
}

// repeat calls the function try until it succeeds or fails permanently. It retries after an error that leaves the
// outcome unknown. If the control plane is unavailable or overloaded, it gives up after restartFor, unless "patient" is
// true or an earlier outcome was unknown. In all cases "limit" bounds the total time; 0 means until ctx is done.
func repeat(ctx context.Context, limit time.Duration, patient bool, try func() error) error {
	backoff, start := retry.Backoff{First: repeatFirst, Max: repeatMost}, time.Now()
	var unknown error
	for {
		err, delay := try(), backoff.Next()
		if retry.Unknown(err) {
			unknown = err
		} else if !retry.Busy(err) || !patient && unknown == nil && time.Since(start)+delay > restartFor {
			return err
		}
		if ctx.Err() != nil || limit > 0 && time.Since(start)+delay > limit {
			return cmp.Or(unknown, err) // a later error does not make the outcome known
		}
		_ = retry.Sleep(ctx, delay) // the next try fails if ctx has ended
	}
}

// maxStopChecks bounds the jobs and dependencies that one idle round of a wait looks up.
const maxStopChecks = 16

// warnIfStopped logs a warning if MaxFailures holds one of the jobs or a job that they wait for, and reports whether it did.
// A failed lookup is ignored, because the next round repeats it.
func warnIfStopped(ctx context.Context, s Service, ids ...JobID) bool {
	ids = slices.Clone(ids[:min(len(ids), maxStopChecks/4)])
	for i := 0; i < min(len(ids), maxStopChecks); i++ {
		switch j, err := s.Job(ctx, ids[i]); {
		case err != nil:
		case j.Stopped:
			//nolint:sloglint // a Handle has no logger of its own
			slog.WarnContext(ctx, "entropy: MaxFailures holds an array; waiting until it is released", "array", j.OriginalArray())
			return true
		case j.State == Scheduled:
			for _, d := range j.Spec.After {
				ids = append(ids, d.Job)
			}
		}
	}
	return false
}

// Ended yields each of the given jobs once, as it ends. It waits for all of them with one call at a time, and retries
// through a restart of the control plane. An error is yielded once and ends the sequence. If the caller is an actor,
// its descendants are yielded in the same order in every attempt.
func Ended(ctx context.Context, s Service, ids ...JobID) iter.Seq2[*Job, error] {
	return func(yield func(*Job, error) bool) {
		w := &endWatch{service: s, open: make(map[JobID]bool, len(ids)), query: jobs.EndQuery{IDs: slices.Compact(slices.Sorted(slices.Values(ids)))}}
		for _, id := range ids {
			w.open[id] = true
		}
		if a, ok := s.(actorClient); ok && a.Actor() != "" {
			w.actor = a
		}
		for warned := false; len(w.open) > 0; {
			var done []*Job
			err := repeat(ctx, 0, true, func() (err error) {
				done, err = w.next(ctx)
				return err
			})
			if err == nil && len(done) == 0 {
				warned = warned || warnIfStopped(ctx, s, slices.Collect(maps.Keys(w.open))...)
				err = ctx.Err()
			}
			if err != nil {
				yield(nil, err)
				return
			}
			for _, j := range done {
				if delete(w.open, j.ID); !yield(j, nil) {
					return
				}
			}
		}
	}
}

// actorClient is a service that may present an actor's token.
type actorClient interface {
	Service
	Actor() JobID
}

// endWatch waits for a set of jobs to end.
type endWatch struct {
	service Service
	open    map[JobID]bool
	actor   actorClient // if nil, next calls WaitAny with the IDs of all unfinished jobs
	query   jobs.EndQuery
}

// next returns the jobs in w.open that have ended, if any. It is safe to retry after an error.
func (w *endWatch) next(ctx context.Context) ([]*Job, error) {
	if w.actor == nil {
		return w.service.WaitAny(ctx, slices.Sorted(maps.Keys(w.open)), service.MaxWait/2)
	}
	page, err := w.actor.Ends(ctx, w.actor.Actor(), w.query)
	if ErrorCode(err) == CodeNotFound { // one of the jobs is not the actor's descendant
		w.actor = nil
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	done, err := w.service.Wait(ctx, slices.DeleteFunc(page.IDs, func(id JobID) bool { return !w.open[id] }), 0)
	if err == nil {
		w.query = jobs.EndQuery{After: page.Next, Wait: Duration(service.MaxWait / 2)}
	}
	return done, err
}

// SendOption configures a message.
type SendOption func(*jobs.Outgoing)

// WithKey sets a message's idempotency key, which also deduplicates across the sender's attempts; see [jobs.Outgoing].
func WithKey(key string) SendOption { return func(m *jobs.Outgoing) { m.Key = key } }

// actors returns the handle's service. It returns an error for a nil handle, which stands for the
// missing parent of a job or the missing sender of a message.
func (h *Handle) actors() (jobs.ActorService, error) {
	if h == nil {
		return nil, Errorf(CodeInvalid, "there is no such job: the parent or the sender is not an actor")
	}
	return h.service, nil
}

// Send stores body, as JSON, in the mailbox of the job, which must be an actor. It retries through a restart of the
// control plane without duplicating the message.
func (h *Handle) Send(ctx context.Context, body any, options ...SendOption) error {
	_, err := h.send(ctx, body, outgoing(options))
	return err
}

func outgoing(options []SendOption) jobs.Outgoing {
	m := jobs.Outgoing{Key: NewID()}
	for _, option := range options {
		option(&m)
	}
	return m
}

func (h *Handle) send(ctx context.Context, body any, m jobs.Outgoing) (sent jobs.Sent, err error) {
	s, err := h.actors()
	if err != nil {
		return sent, err
	}
	if m.Body, err = lossless.Marshal("message", body); err != nil {
		return sent, err
	}
	err = repeat(ctx, repeatFor, false, func() (err error) {
		sent, err = s.Send(ctx, h.id, m)
		return err
	})
	return sent, err
}

// Ask sends body, waits for the job's reply, and decodes it into reply. The context must have a
// deadline, because jobs that ask each other would wait forever. The message stays in the
// mailbox after an error.
func (h *Handle) Ask(ctx context.Context, body, reply any, options ...SendOption) error {
	if _, limited := ctx.Deadline(); !limited {
		return Errorf(CodeInvalid, "Ask needs a context with a deadline")
	}
	m := outgoing(options)
	if m.Delay > 0 {
		return Errorf(CodeInvalid, "Ask cannot delay a message")
	}
	sent, err := h.send(ctx, body, m)
	if err != nil {
		return err
	}
	s, _ := h.actors() // send has checked it
	var got jobs.MailReply
	for got.Body == nil {
		err := repeat(ctx, 0, true, func() (err error) {
			got, err = s.AwaitReply(ctx, h.id, sent.Number, service.MaxWait/2)
			return cmp.Or(err, got.CheckKey(m.Key))
		})
		if got.Body == nil && ctx.Err() != nil {
			return fmt.Errorf("job %s has not replied to message %d: %w", h.id, sent.Number, ctx.Err())
		}
		if err != nil {
			return err
		}
	}
	if err := json.Unmarshal(got.Body, reply); err != nil {
		return fmt.Errorf("the reply of job %s is not a %T: %w", h.id, reply, err)
	}
	return nil
}

// Signal sends a signal such as "USR1" to the main process of a running command. It does not retry: after
// [CodeUnknown], the signal may or may not have been sent.
func (h *Handle) Signal(ctx context.Context, name string) error {
	s, err := h.actors()
	if err != nil {
		return err
	}
	return s.Signal(ctx, h.id, jobs.SignalRequest{Signal: name})
}
