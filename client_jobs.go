package entropy

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/transport"
)

// Spawn submits a job and returns its handle; see [Spawn].
func (c *Client) Spawn(ctx context.Context, spec JobSpec) (*Handle, error) {
	return Spawn(ctx, c, spec)
}

// Submit implements [Service]. It generates an ID for each submission that has neither an ID nor an idempotency key, so
// that a repeated request does not create a second job.
func (c *Client) Submit(ctx context.Context, subs []Submission) ([]SubmitResult, error) {
	return c.submit(ctx, subs, nil)
}

// CheckSubmit implements [Service].
func (c *Client) CheckSubmit(ctx context.Context, subs []Submission) ([]SubmitResult, error) {
	return c.submit(ctx, subs, url.Values{"dry_run": {"1"}})
}

func (c *Client) submit(ctx context.Context, subs []Submission, query url.Values) ([]SubmitResult, error) {
	bodies := make([]json.RawMessage, len(subs))
	for i, s := range subs {
		if s.ID == "" && s.IdempotencyKey == "" {
			s.ID = JobID(NewID())
		}
		b, err := json.Marshal(&s)
		if err != nil {
			return nil, Errorf(CodeInvalid, "submission %d: %v", i, err)
		}
		bodies[i] = b
	}
	out := make([]SubmitResult, 0, len(subs))
	parts := transport.SplitBodies(bodies)
	if len(parts) > 1 && jobs.Grouped(subs) {
		return nil, Errorf(CodeTooLarge, "%d submissions must be sent together but do not fit in one request", len(subs)).
			WithHint("a request holds at most %d submissions and about %d MiB; send large data with --input", MaxBatch, service.MaxRequest>>21)
	}
	for _, part := range parts {
		var reply service.SubmitResults
		err := c.call(ctx, call{Method: "POST", Path: "/v1/jobs", Query: query, Header: c.parentHeader(ctx),
			Body: transport.EncodedList(`{"jobs":`, part), Out: &reply, Mutates: query == nil, Repeatable: true})
		if err == nil && len(reply.Results) != len(part) {
			err = c.transport.Miscount(len(part), len(reply.Results))
		}
		if err != nil {
			return nil, err
		}
		out = append(out, reply.Results...)
	}
	return out, nil
}

// parentHeader returns the header that names the job attempt from which new jobs are being submitted, so that they
// become that job's children. It returns nil if the caller does not run in a job.
func (c *Client) parentHeader(ctx context.Context) http.Header {
	s := jobs.SpawnerFrom(ctx)
	if s.JobID == "" {
		s = c.spawner
	}
	if core.ValidateID("job", string(s.JobID)) != nil || core.ValidateID("assignment", string(s.AssignmentID)) != nil {
		return nil
	}
	return http.Header{jobs.HeaderParent: {string(s.JobID) + "/" + string(s.AssignmentID)}}
}

// Job implements [Service].
func (c *Client) Job(ctx context.Context, id JobID) (*Job, error) {
	j := new(Job)
	if err := c.call(ctx, call{Method: "GET", Path: jobPath(id, ""), Out: j}); err != nil {
		return nil, err
	}
	return j, nil
}

// ResolveJob returns the job or array that a number, a name or an ID means, as on the command line. Other methods take
// only IDs. An ambiguous reference yields CodeConflict.
func (c *Client) ResolveJob(ctx context.Context, ref jobs.Ref) (jobs.Resolved, error) {
	q := url.Values{"ref": {ref.Text}, "unique": {strconv.FormatBool(ref.Unique)}, "optional": {strconv.FormatBool(ref.Optional)}}
	return fetch[jobs.Resolved](ctx, c, call{Method: "GET", Path: "/v1/resolve", Query: q, Header: c.parentHeader(ctx)})
}

// ResolveJobs is like [Client.ResolveJob] for up to MaxBatch optional references, but returns no jobs.
func (c *Client) ResolveJobs(ctx context.Context, r service.ResolveRequest) (service.ResolveReply, error) {
	return fetch[service.ResolveReply](ctx, c, call{Method: "POST", Path: "/v1/resolve", Body: r, Header: c.parentHeader(ctx), Repeatable: true})
}

// Jobs implements [Service].
func (c *Client) Jobs(ctx context.Context, f JobFilter) (JobPage, error) {
	q := url.Values{}
	for _, s := range f.States {
		q.Add("state", string(s))
	}
	setText(q, "queue", f.Queue)
	setText(q, "tenant", f.Tenant)
	setText(q, "name", f.Name)
	setText(q, "array", string(f.Array))
	setText(q, "parent", string(f.Parent))
	setText(q, "ancestor", string(f.Ancestor))
	setText(q, "search", f.Search)
	setText(q, "dir", f.Dir)
	setInt(q, "number", int64(f.Number))
	setText(q, "user", f.User)
	if f.Held {
		q.Set("held", "true")
	}
	if !f.Until.IsZero() {
		q.Set("until", f.Until.UTC().Format(time.RFC3339Nano))
	}
	if !f.Since.IsZero() {
		q.Set("since", f.Since.UTC().Format(time.RFC3339Nano))
	}
	if !f.ActiveSince.IsZero() {
		q.Set("active_since", f.ActiveSince.UTC().Format(time.RFC3339Nano))
	}
	for k, v := range f.Labels {
		q.Add("label", k+"="+v)
	}
	setInt(q, "limit", int64(f.Limit))
	setText(q, "cursor", f.Cursor)
	if f.OmitEnv {
		q.Set("omit_env", "true")
	}
	if f.Fold {
		q.Set("fold", "true")
	}
	if f.Collapse {
		q.Set("collapse", "true")
	}
	if f.Group {
		q.Set("group", "true")
	}
	return fetch[JobPage](ctx, c, call{Method: "GET", Path: "/v1/jobs", Query: q})
}

// ArrayFailures groups the failed members of an array by cause.
func (c *Client) ArrayFailures(ctx context.Context, id JobID) (service.ArrayFailures, error) {
	return fetch[service.ArrayFailures](ctx, c, call{Method: "GET", Path: jobPath(id, "/failures")})
}

// ArrayTable returns a page of an array's members, with their parameters and the numbers that they printed last.
func (c *Client) ArrayTable(ctx context.Context, id JobID, t service.TableQuery) (service.ArrayTable, error) {
	q := url.Values{}
	setText(q, "sort", t.Sort)
	setInt(q, "limit", int64(t.Limit))
	setText(q, "cursor", t.Cursor)
	return fetch[service.ArrayTable](ctx, c, call{Method: "GET", Path: jobPath(id, "/table"), Query: q})
}

// Explain implements [Service].
func (c *Client) Explain(ctx context.Context, id JobID) (Explanation, error) {
	return fetch[Explanation](ctx, c, call{Method: "GET", Path: "/v1/jobs/" + url.PathEscape(string(id)) + "/explain"})
}

// Samples returns the resource use of a job's running attempt over time. It is empty if the job is not running.
func (c *Client) Samples(ctx context.Context, id JobID) (jobs.SampleSeries, error) {
	return fetch[jobs.SampleSeries](ctx, c, call{Method: "GET", Path: jobPath(id, "/samples")})
}

// Cancel implements [Service].
func (c *Client) Cancel(ctx context.Context, id JobID, op Operation) (*Job, error) {
	return c.act(ctx, id, "cancel", op)
}

// Retry implements [Service].
func (c *Client) Retry(ctx context.Context, id JobID, op Operation) (*Job, error) {
	return c.act(ctx, id, "retry", op)
}

// Hold implements [Service].
func (c *Client) Hold(ctx context.Context, id JobID, op Operation) (*Job, error) {
	return c.act(ctx, id, "hold", op)
}

// Release implements [Service].
func (c *Client) Release(ctx context.Context, id JobID, op Operation) (*Job, error) {
	return c.act(ctx, id, "release", op)
}

// Requeue implements [Service].
func (c *Client) Requeue(ctx context.Context, id JobID, op Operation) (*Job, error) {
	return c.act(ctx, id, "requeue", op)
}

// Edit implements [Service].
func (c *Client) Edit(ctx context.Context, id JobID, r EditRequest) (jobs.EditResult, error) {
	return fetch[jobs.EditResult](ctx, c, call{Method: "POST", Path: jobPath(id, "/edit"), Body: r, Mutates: true, Repeatable: r.Operation.ID != ""})
}

// Prioritize implements [Service].
func (c *Client) Prioritize(ctx context.Context, id JobID, priority int, op Operation) (*Job, error) {
	return c.change(ctx, jobPath(id, "/prioritize"), service.PriorityRequest{Priority: priority, ID: op.ID, Reason: op.Reason}, op)
}

// Bulk implements [Service].
func (c *Client) Bulk(ctx context.Context, r BulkRequest) (BulkReply, error) {
	return fetch[BulkReply](ctx, c, call{Method: "POST", Path: "/v1/bulk", Body: r, Mutates: !r.DryRun, Repeatable: r.DryRun || r.Operation.ID != ""})
}

func (c *Client) act(ctx context.Context, id JobID, verb string, op Operation) (*Job, error) {
	return c.change(ctx, jobPath(id, "/"+verb), op, op)
}

// change sends the body of an operation, and returns the changed job.
func (c *Client) change(ctx context.Context, path string, body any, op Operation) (*Job, error) {
	j := new(Job)
	err := c.call(ctx, call{Method: "POST", Path: path, Body: body, Out: j, Mutates: true, Repeatable: op.ID != ""})
	if err != nil {
		return nil, err
	}
	return j, nil
}

// Events implements [Service].
func (c *Client) Events(ctx context.Context, f EventFilter) (EventPage, error) {
	q := url.Values{}
	switch {
	case f.Latest:
		q.Set("latest", "true")
	case f.After != Position{}:
		q.Set("after", f.After.String())
	}
	setText(q, "entity", f.Entity)
	setText(q, "type", f.Type)
	setInt(q, "limit", int64(f.Limit))
	f.Wait = min(f.Wait, service.MaxWait)
	setWait(q, f.Wait)
	return fetch[EventPage](ctx, c, call{Method: "GET", Path: "/v1/events", Query: q, Wait: f.Wait})
}

// Log implements [Service].
func (c *Client) Log(ctx context.Context, l LogQuery) (LogChunk, error) {
	q := url.Values{}
	setText(q, "stream", l.Stream)
	setText(q, "cursor", l.Cursor)
	setInt(q, "attempt", int64(l.Attempt))
	setInt(q, "member", int64(l.Member))
	setInt(q, "offset", l.Offset)
	setInt(q, "limit", int64(l.Limit))
	l.Wait = min(l.Wait, service.MaxWait)
	setWait(q, l.Wait)
	return fetch[LogChunk](ctx, c, call{Method: "GET", Path: jobPath(l.JobID, "/logs"), Query: q, Wait: l.Wait})
}

// Output returns a job with its output, or a page of an array's members with theirs, in one request.
func (c *Client) Output(ctx context.Context, id JobID, o service.OutputQuery) (service.OutputPage, error) {
	q := url.Values{"omit_env": {strconv.FormatBool(o.OmitEnv)}}
	setText(q, "stream", o.Stream)
	setText(q, "cursor", o.Cursor)
	setInt(q, "attempt", int64(o.Attempt))
	setInt(q, "member", int64(o.Member))
	setInt(q, "tail", o.Tail)
	return fetch[service.OutputPage](ctx, c, call{Method: "GET", Path: jobPath(id, "/output"), Query: q})
}

// Wait implements [Service]. It makes several requests if there are more than MaxBatch IDs or the limit exceeds MaxWait.
func (c *Client) Wait(ctx context.Context, ids []JobID, limit time.Duration) ([]*Job, error) {
	deadline := time.Now().Add(limit)
	done := make([]*Job, 0, len(ids))
	for len(ids) > 0 {
		n := min(len(ids), MaxBatch)
		got, err := c.waitSome(ctx, ids[:n], deadline)
		if err != nil {
			return nil, err
		}
		done, ids = append(done, got...), ids[n:]
	}
	return done, nil
}

// WaitAny implements [Service]. More than MaxBatch IDs are split into concurrent requests.
func (c *Client) WaitAny(ctx context.Context, ids []JobID, limit time.Duration) ([]*Job, error) {
	if len(ids) <= MaxBatch {
		return c.waitAny(ctx, ids, limit)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		jobs []*Job
		err  error
	}
	answers := make(chan answer, (len(ids)+MaxBatch-1)/MaxBatch)
	for batch := range slices.Chunk(ids, MaxBatch) {
		go func() {
			jobs, err := c.waitAny(ctx, batch, limit)
			answers <- answer{jobs, err}
		}()
	}
	for range cap(answers) {
		if a := <-answers; a.err != nil || len(a.jobs) > 0 {
			return a.jobs, a.err
		}
	}
	return nil, nil
}

func (c *Client) waitAny(ctx context.Context, ids []JobID, limit time.Duration) ([]*Job, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	deadline := time.Now().Add(limit)
	for {
		left := max(0, time.Until(deadline))
		req := service.WaitRequest{IDs: ids, Timeout: Duration(min(left, service.MaxWait)), Any: true}
		var reply service.JobList
		err := c.call(ctx, call{Method: "POST", Path: "/v1/wait", Body: req, Out: &reply, Wait: req.Timeout.D(), Repeatable: true})
		if err != nil || len(reply.Jobs) > 0 || left == 0 {
			return reply.Jobs, err
		}
	}
}

// waitSome waits for one batch until the deadline, polling at least once.
func (c *Client) waitSome(ctx context.Context, ids []JobID, deadline time.Time) ([]*Job, error) {
	open := make(map[JobID]bool, len(ids))
	for _, id := range ids {
		open[id] = true
	}
	var done []*Job
	for {
		left := max(0, time.Until(deadline))
		req := service.WaitRequest{Timeout: Duration(min(left, service.MaxWait))}
		for _, id := range ids {
			if open[id] {
				req.IDs = append(req.IDs, id)
			}
		}
		var reply service.JobList
		err := c.call(ctx, call{Method: "POST", Path: "/v1/wait", Body: req, Out: &reply, Wait: req.Timeout.D(), Repeatable: true})
		if err != nil {
			return nil, err
		}
		for _, j := range reply.Jobs {
			if open[j.ID] {
				delete(open, j.ID)
				done = append(done, j)
			}
		}
		if len(open) == 0 || left == 0 {
			return done, nil
		}
	}
}

// WithRetries returns c, whose calls on an array always include the retries of its members.
func (c *Client) WithRetries() Service { return c }

// ScheduleRequest is the body of a request to create or update a schedule.
type ScheduleRequest struct {
	Schedule  ScheduleSpec `json:"schedule"`
	Operation Operation    `json:"operation,omitzero"`
}

// ScheduleList is the list of schedules.
type ScheduleList struct {
	Schedules []ScheduleInfo `json:"schedules"`
}

// CreateSchedule implements [Service].
func (c *Client) CreateSchedule(ctx context.Context, spec ScheduleSpec, op Operation) (ScheduleInfo, error) {
	return fetch[ScheduleInfo](ctx, c, call{Method: "POST", Path: "/v1/schedules", Body: ScheduleRequest{spec, op}, Mutates: true, Repeatable: true})
}

// UpdateSchedule implements [Service].
func (c *Client) UpdateSchedule(ctx context.Context, change ScheduleSpec, op Operation) (ScheduleInfo, error) {
	return fetch[ScheduleInfo](ctx, c, call{Method: "POST", Path: schedulePath(change.Name, "/update"),
		Body: ScheduleRequest{change, op}, Mutates: true, Repeatable: op.ID != ""})
}

// Schedules implements [Service].
func (c *Client) Schedules(ctx context.Context) ([]ScheduleInfo, error) {
	list, err := fetch[ScheduleList](ctx, c, call{Method: "GET", Path: "/v1/schedules"})
	return list.Schedules, err
}

// Schedule implements [Service].
func (c *Client) Schedule(ctx context.Context, name string, next int) (ScheduleInfo, error) {
	var info ScheduleInfo
	q := url.Values{}
	setInt(q, "next", int64(next))
	err := c.call(ctx, call{Method: "GET", Path: schedulePath(name, ""), Query: q, Out: &info})
	return info, err
}

// SetSchedule implements [Service].
func (c *Client) SetSchedule(ctx context.Context, name string, mode ScheduleMode, op Operation) (ScheduleInfo, error) {
	return fetch[ScheduleInfo](ctx, c,
		call{Method: "POST", Path: schedulePath(name, "/"+url.PathEscape(string(mode))), Body: op, Mutates: true, Repeatable: op.ID != ""})
}

// FireSchedule implements [Service].
func (c *Client) FireSchedule(ctx context.Context, name string, op Operation) (SubmitResult, error) {
	return fetch[SubmitResult](ctx, c, call{Method: "POST", Path: schedulePath(name, "/fire"), Body: op, Mutates: true, Repeatable: op.ID != ""})
}

func schedulePath(name, rest string) string { return "/v1/schedules/" + url.PathEscape(name) + rest }
