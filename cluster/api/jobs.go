package api

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// submitBody is a body of POST /v1/jobs: one submission, or a batch.
type submitBody struct {
	ID             entropy.JobID        `json:"id"`
	IdempotencyKey string               `json:"idempotency_key"`
	Spec           *entropy.JobSpec     `json:"spec"`
	Array          *entropy.ArraySpec   `json:"array"`
	Hold           bool                 `json:"hold"`
	Atomic         bool                 `json:"atomic"`
	Jobs           []entropy.Submission `json:"jobs"`
}

// submit accepts one job or a batch. For one job it responds with 201 if the job is new, 200 if it already exists
// with the same spec, or the job's error. For a batch it responds with 200 and one result per job.
func (s *Server) submit(w *response, r *http.Request) error {
	var body submitBody
	q, submit := newQuery(r), s.conf.Service.Submit
	if q.flag("dry_run") {
		submit = s.conf.Service.CheckSubmit
	}
	if err := cmp.Or(q.err(), readJSON(w, r, largeBody, &body)); err != nil {
		return err
	}
	r = withSpawner(r)
	single := body.Spec != nil || body.ID != "" || body.IdempotencyKey != "" || body.Array != nil || body.Hold || body.Atomic
	switch {
	case single && body.Jobs != nil:
		return entropy.Errorf(entropy.CodeInvalid, "the body has both jobs and the fields of a single job").
			WithHint(`send {"spec": …} for one job, or {"jobs": […]} for several`)
	case single:
		return s.submitOne(w, r, body, submit)
	}
	if err := checkBatch("jobs", len(body.Jobs)); err != nil {
		return err
	}
	if err := s.confineJobs(r.Context(), body.Jobs); err != nil {
		return err
	}
	results, err := submit(r.Context(), body.Jobs)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, service.SubmitResults{Results: results})
}

type submitFunc func(context.Context, []entropy.Submission) ([]entropy.SubmitResult, error)

func (s *Server) submitOne(w *response, r *http.Request, body submitBody, submit submitFunc) error {
	if body.Spec == nil {
		return entropy.Errorf(entropy.CodeInvalid, "spec is missing").WithHint(`send {"spec": {"command": ["echo", "hello"]}}`)
	}
	subs := []entropy.Submission{{ID: body.ID, IdempotencyKey: body.IdempotencyKey, Spec: *body.Spec, Array: body.Array, Hold: body.Hold, Atomic: body.Atomic}}
	if err := s.confineJobs(r.Context(), subs); err != nil {
		return err
	}
	results, err := submit(r.Context(), subs)
	if err != nil {
		return err
	}
	res := results[0]
	if res.Error != nil {
		return res.Error
	}
	w.Header().Set("Location", "/v1/jobs/"+url.PathEscape(string(res.ID)))
	if res.Created {
		return answer(w, http.StatusCreated, res)
	}
	return answer(w, http.StatusOK, res)
}

// jobFilter reads the parameters that select jobs.
func (q *query) jobFilter() entropy.JobFilter {
	f := entropy.JobFilter{Queue: q.text("queue"), Tenant: q.text("tenant"), Name: q.text("name"), Array: entropy.JobID(q.text("array")), Search: q.text("search")}
	f.Number, f.User, f.Since, f.Until = uint64(q.number("number", 1, math.MaxInt64)), q.text("user"), q.timestamp("since"), q.timestamp("until")
	f.Held, f.ActiveSince, f.Dir = q.flag("held"), q.timestamp("active_since"), q.text("dir")
	f.Parent, f.Ancestor = entropy.JobID(q.text("parent")), entropy.JobID(q.text("ancestor"))
	for _, v := range q.all("state") {
		for name := range strings.SplitSeq(v, ",") {
			if state := entropy.State(name); slices.Contains(entropy.States, state) {
				f.States = append(f.States, state)
			} else {
				q.bad("unknown state %.40q", name)
			}
		}
	}
	for _, v := range q.all("label") {
		key, value, ok := strings.Cut(v, "=")
		if _, again := f.Labels[key]; !ok || key == "" || again || len(f.Labels) >= jobs.MaxLabels {
			q.bad("label %.80q is not key=value, is given twice or is one too many", v)
			break
		}
		if f.Labels == nil {
			f.Labels = map[string]string{}
		}
		f.Labels[key] = value
	}
	return f
}

func (s *Server) listJobs(w *response, r *http.Request) error {
	q := newQuery(r)
	f, order, collapse := q.jobFilter(), q.text("sort"), q.flag("collapse")
	f.Limit, f.Cursor = int(q.number("limit", 0, entropy.MaxBatch)), q.text("cursor")
	f.OmitEnv, f.Fold, f.Group = q.flag("omit_env"), q.flag("fold"), q.flag("group")
	if err := q.err(); err != nil {
		return err
	}
	return w.result(s.visibleJobs(r.Context(), f, order, collapse))
}

// visibleJobs returns a page of the jobs that the caller may see, redacted for the caller.
func (s *Server) visibleJobs(ctx context.Context, f entropy.JobFilter, order string, collapse bool) (entropy.JobPage, error) {
	self := callingJob(ctx)
	f.Group = f.Group && self == nil                               // a group may count jobs that a job token cannot see
	byOwnNumber := self != nil && f.Number != 0 && f.Selects(self) // a job looks itself up, as with $SLURM_JOB_ID
	if err := cmp.Or(ownTenant(ctx, &f.Tenant), s.ownTree(ctx, &f)); err != nil {
		return entropy.JobPage{}, err
	}
	page, err := s.pageWithRetries(ctx, f, order, collapse)
	if err != nil {
		return entropy.JobPage{}, err
	}
	if page.Jobs = s.onlyDescendants(ctx, page.Jobs); byOwnNumber {
		page.Jobs = []*entropy.Job{self.Summary()}
	}
	folded := map[entropy.JobID][]int{} // page.Folded, without the jobs that the caller may not see
	for i, j := range page.Jobs {
		if indexes := page.Folded[j.ID]; indexes != nil {
			folded[j.ID] = indexes
		}
		if f.OmitEnv { // Env is still set on arrays and on jobs found by number
			page.Jobs[i] = new(*j)
			pages.OmitEnv(page.Jobs[i])
		}
	}
	page.Jobs, page.Folded = s.shownAll(ctx, page.Jobs), folded
	return page, nil
}

// jobID returns the job ID from the request path.
func jobID(r *http.Request) (entropy.JobID, error) {
	id := r.PathValue("id")
	return entropy.JobID(id), core.ValidateID("job ID", id)
}

func (s *Server) getJob(w *response, r *http.Request) error {
	id, err := jobID(r)
	if err := cmp.Or(err, noQuery(r)); err != nil {
		return err
	}
	j, err := s.conf.Service.Job(r.Context(), id)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, s.shown(r.Context(), j))
}

// operation reads an optional [entropy.Operation] from the request body.
func operation(w *response, r *http.Request) (op entropy.Operation, err error) {
	if err := cmp.Or(noQuery(r), readOptionalJSON(w, r, smallBody, &op)); err != nil {
		return op, err
	}
	return op, checkOperation(op)
}

func checkOperation(op entropy.Operation) error {
	if len(op.Reason) > jobs.MaxMessage {
		return entropy.Errorf(entropy.CodeInvalid, "reason is longer than %d bytes", jobs.MaxMessage)
	}
	if op.ID != "" {
		return core.ValidateID("operation_id", op.ID)
	}
	return nil
}

func (s *Server) cancelJob(w *response, r *http.Request) error {
	return s.changeJob(w, r, s.conf.Service.Cancel)
}

func (s *Server) retryJob(w *response, r *http.Request) error {
	return s.changeJob(w, r, s.conf.Service.Retry)
}

// changeJob applies an operation to the job in the path, and responds with the resulting job.
func (s *Server) changeJob(w *response, r *http.Request, change func(context.Context, entropy.JobID, entropy.Operation) (*entropy.Job, error)) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	op, err := operation(w, r)
	if err != nil {
		return err
	}
	j, err := change(r.Context(), id, op)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, s.shown(r.Context(), j))
}

// waitJob responds with the job when it ends, or with its current state at the timeout.
func (s *Server) waitJob(w *response, r *http.Request) error {
	id, err := jobID(r)
	q := newQuery(r)
	timeout := q.wait("timeout")
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	done, err := s.conf.Service.Wait(r.Context(), []entropy.JobID{id}, timeout)
	if err != nil {
		return err
	}
	if len(done) > 0 {
		return answer(w, http.StatusOK, s.shown(r.Context(), done[0]))
	}
	j, err := s.conf.Service.Job(r.Context(), id)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, s.shown(r.Context(), j))
}

// waitJobs waits until all (or any) of the jobs end or the timeout passes, and responds with those that ended.
func (s *Server) waitJobs(w *response, r *http.Request) error {
	var body service.WaitRequest
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &body)); err != nil {
		return err
	}
	if err := checkBatch("ids", len(body.IDs)); err != nil {
		return err
	}
	if body.Timeout < 0 {
		return entropy.Errorf(entropy.CodeInvalid, "timeout must not be negative")
	}
	if err := cmp.Or(s.expandJobIDs(r.Context(), body.IDs), s.ownJobs(r.Context(), body.IDs)); err != nil {
		return err
	}
	wait := s.conf.Service.Wait
	if body.Any {
		wait = s.conf.Service.WaitAny
	}
	done, err := wait(r.Context(), body.IDs, min(body.Timeout.D(), service.MaxWait))
	if err != nil {
		return err
	}
	if done == nil {
		done = []*entropy.Job{}
	}
	return answer(w, http.StatusOK, service.JobList{Jobs: s.shownAll(r.Context(), done)})
}

// checkBatch refuses an empty batch and one that is too large.
func checkBatch(field string, n int) error {
	switch {
	case n == 0:
		return entropy.Errorf(entropy.CodeInvalid, "%s is missing or empty", field).WithHint("send 1 to %d items", entropy.MaxBatch)
	case n > entropy.MaxBatch:
		return entropy.Errorf(entropy.CodeTooLarge, "%s has %d items", field, n).WithHint("send at most %d at once", entropy.MaxBatch)
	}
	return nil
}
