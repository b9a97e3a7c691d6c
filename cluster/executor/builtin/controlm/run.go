package controlm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	variable    = "ENTROPY_ACTION_ID" // the variable that tags ordered jobs with the action's ID
	maxSearches = 6                   // how many times to search, once per Poll interval, for the jobs of an order that got no response
	maxJobs     = 1000                // most jobs searched in a folder; the API's limit for one listing
	endedOK     = "Ended OK"
	endedBad    = "Ended Not OK"

	waitCondition = "Wait Condition"
)

// order holds the arguments of controlm_run.
type order struct {
	Server string            `json:"ctm"`
	Folder string            `json:"folder"`
	Jobs   string            `json:"jobs"` // names, with commas or wildcards; "" means all
	Hold   bool              `json:"hold"`
	Ignore bool              `json:"ignore_criteria"`
	Date   string            `json:"order_date"`
	Vars   map[string]string `json:"variables"`
	Wait   bool              `json:"wait"` // wait until the jobs have ended
}

// run asks Control-M to order (start) a folder or some of its jobs, once per action.
func (a *api) run(ctx context.Context, t *executor.Task) (any, error) {
	var o order
	if err := t.Args(&o); err != nil {
		return nil, err
	}
	if o.Server == "" || o.Folder == "" || strings.ContainsAny(o.Server+o.Folder, "*?/,") {
		return nil, executor.Invalidf("ctm and folder must name exactly one server and one folder")
	}
	if err := a.allowed(o.Server, o.Folder); err != nil {
		return nil, err
	}
	if t.DryRun() {
		return map[string]any{"would": "run", "ctm": o.Server, "folder": o.Folder, "jobs": o.Jobs}, nil
	}
	if t.Order.Attempt > 1 { // an earlier attempt may have reached Control-M
		if ids, err := a.find(ctx, &o, t.ActionID()); err != nil {
			return nil, err
		} else if len(ids) > 0 {
			return a.found(ctx, t, &o, ids)
		}
	}
	var answer struct {
		RunID     string `json:"runId"`
		StatusURI string `json:"statusURI"`
	}
	err := a.call(ctx, http.MethodPost, "/run/order", o.body(t.ActionID()), &answer)
	if f, ok := errors.AsType[*executor.Failure](err); ok && f.Kind == builtin.KindOutcomeUnknown && !f.Final {
		for range maxSearches {
			if ids, unsure := a.find(ctx, &o, t.ActionID()); unsure == nil && len(ids) > 0 {
				return a.found(ctx, t, &o, ids)
			}
			if retry.Sleep(ctx, time.Duration(a.Poll)) != nil {
				break
			}
		}
		return nil, fmt.Errorf("%w; look for jobs with %s=%s before ordering them again, as a retry of this action does", err, variable, t.ActionID())
	}
	if err != nil {
		return nil, err
	}
	result := map[string]any{"run_id": answer.RunID, "status_uri": answer.StatusURI}
	if !o.Wait {
		return result, nil
	}
	return a.wait(ctx, t, result, func() ([]status, error) {
		return a.list(ctx, "/run/status/"+url.PathEscape(answer.RunID), url.Values{})
	})
}

// found returns the result for an order that Control-M had already accepted.
func (a *api) found(ctx context.Context, t *executor.Task, o *order, ids []string) (any, error) {
	result := map[string]any{"already": true, "jobs": ids}
	if !o.Wait {
		return result, nil
	}
	return a.wait(ctx, t, result, func() ([]status, error) {
		all := make([]status, len(ids))
		for i, id := range ids {
			if err := a.call(ctx, http.MethodGet, "/run/job/"+url.PathEscape(id)+"/status", nil, &all[i]); err != nil {
				return nil, err
			}
		}
		return all, nil
	})
}

func (o *order) body(action string) map[string]any {
	body := map[string]any{"ctm": o.Server, "folder": o.Folder, "hold": o.Hold, "ignoreCriteria": o.Ignore}
	if o.Jobs != "" {
		body["jobs"] = o.Jobs
	}
	if o.Date != "" {
		body["orderDate"] = o.Date
	}
	vars := []map[string]string{{variable: action}}
	for _, k := range slices.Sorted(maps.Keys(o.Vars)) {
		vars = append(vars, map[string]string{k: o.Vars[k]})
	}
	body["variables"] = vars
	return body
}

// find returns the IDs of the jobs in a folder that an action ordered. The API cannot search by variable, so find
// reads each job's definition. If the search is inconclusive, it returns a non-retryable error.
func (a *api) find(ctx context.Context, o *order, action string) (ids []string, err error) {
	all, err := a.list(ctx, "/run/jobs/status", url.Values{"ctm": {o.Server}, "folder": {o.Folder}, "limit": {strconv.Itoa(maxJobs)}})
	if err != nil {
		return nil, err
	}
	read, named := 0, regexp.MustCompile(`[^\w.:-]`+regexp.QuoteMeta(action)+`[^\w.:-]`)
	for _, s := range all {
		var definition json.RawMessage
		err := a.call(ctx, http.MethodGet, "/run/job/"+url.PathEscape(s.JobID)+"/get", nil, &definition)
		if f, ok := errors.AsType[*executor.Failure](err); ok && f.Kind == builtin.KindNotFound {
			continue // the job is gone, or this Control-M version lacks the endpoint
		}
		if err != nil {
			return nil, err
		}
		if read++; named.Match(definition) {
			ids = append(ids, s.JobID)
		}
	}
	if len(ids) == 0 && (len(all) >= maxJobs || read == 0 && len(all) > 0) {
		return nil, executor.Final(fmt.Errorf(
			"cannot tell whether an earlier attempt ordered %s/%s among its %d jobs; look for a job with %s=%s, and request the action again if there is none",
			o.Server, o.Folder, len(all), variable, action), builtin.KindOutcomeUnknown)
	}
	return ids, nil
}

// list returns the job statuses from all pages. It treats a 404 as an empty list.
func (a *api) list(ctx context.Context, where string, query url.Values) (all []status, err error) {
	for {
		var page struct {
			Statuses []status `json:"statuses"`
			Total    int      `json:"total"`
		}
		if len(all) > 0 {
			query.Set("startIndex", strconv.Itoa(len(all)))
		}
		err := a.call(ctx, http.MethodGet, where+"?"+query.Encode(), nil, &page)
		if f, ok := errors.AsType[*executor.Failure](err); ok && f.Kind == builtin.KindNotFound {
			return all, nil
		}
		if err != nil {
			return nil, err
		}
		all = append(all, page.Statuses...)
		if len(page.Statuses) == 0 || len(all) >= page.Total || query.Has("limit") {
			return all, nil
		}
	}
}

// progress summarizes the states of a run's jobs.
type progress struct {
	ended   int
	failed  []string
	blocked int  // jobs waiting for a condition, which a successful job usually sets
	moving  bool // some job is running, or waits for something other than a condition
}

func progressOf(jobs []status) (p progress) {
	for _, s := range jobs {
		switch {
		case s.Status == endedOK:
			p.ended++
		case s.Status == endedBad, bool(s.Gone):
			p.ended++
			p.failed = append(p.failed, s.Name+" ("+s.JobID+")")
		case s.Status == waitCondition:
			p.blocked++
		case !strings.Contains(s.Type, "Folder"): // ignore folders, which stay active while their jobs wait
			p.moving = true
		}
	}
	return p
}

func (p *progress) failure(jobs int) error {
	blocked := ""
	if p.blocked > 0 {
		blocked = fmt.Sprintf(", and %d still wait for a condition in Control-M", p.blocked)
	}
	return executor.Final(fmt.Errorf("%d of %d jobs ended not OK: %.500s%s; controlm_rerun runs one again",
		len(p.failed), jobs, strings.Join(p.failed, ", "), blocked), "ended_not_ok")
}

// stuckPolls is the number of consecutive polls after which api.wait gives up, if a job has failed and the remaining ones wait
// for conditions. One poll is not enough, because the failure itself may set a condition that starts a recovery job.
const stuckPolls = 3

// wait polls until all jobs have succeeded, and returns result. If a job fails and the rest have ended or are blocked,
// the error is non-retryable, so that the jobs are not ordered again. It keeps polling while Control-M is unreachable.
func (a *api) wait(ctx context.Context, t *executor.Task, result map[string]any, look func() ([]status, error)) (any, error) {
	for seen, stuck := false, 0; ; {
		jobs, err := look()
		p := progressOf(jobs)
		if stuck++; len(p.failed) == 0 || p.moving {
			stuck = 0
		}
		switch {
		case err != nil && executor.FailureOf(err).Final:
			return nil, err
		case err != nil:
			t.Log.Warn("cannot get the run's status from Control-M", "error", err)
		case len(jobs) == 0 && seen:
			return nil, executor.Final(errors.New("the ordered jobs disappeared from Control-M before they were seen to end"), builtin.KindOutcomeUnknown)
		case len(p.failed) > 0 && (p.ended == len(jobs) || stuck >= stuckPolls):
			return nil, p.failure(len(jobs))
		case len(jobs) > 0 && p.ended == len(jobs):
			result["ended"] = p.ended
			return result, nil
		case len(jobs) > 0:
			seen = true
			t.Progress(100*float64(p.ended)/float64(len(jobs)), fmt.Sprintf("%d of %d jobs have ended, %d not OK", p.ended, len(jobs), len(p.failed)))
		}
		if retry.Sleep(ctx, time.Duration(a.Poll)) != nil {
			return nil, fmt.Errorf("the jobs are still running in Control-M: %w", context.Cause(ctx))
		}
	}
}
