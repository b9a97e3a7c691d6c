package api

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/jobref"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/reruns"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// maxRefills bounds the reads that fill one page after rows were merged or dropped.
const maxRefills = 10

// rowMapper returns the rows that stand for those of a page.
type rowMapper func([]*entropy.Job) ([]*entropy.Job, error)

// pageWithRetries is like [Server.jobPage], but counts the retries of an array as part of it. Among the members of one
// array, a retry replaces the member. In a collapsed list, the array replaces its retries, once on each page.
func (s *Server) pageWithRetries(ctx context.Context, f entropy.JobFilter, order string, collapse bool) (out entropy.JobPage, err error) {
	wanted, limit := f, cmp.Or(f.Limit, 100)
	var replace rowMapper
	if f.Array != "" {
		replace, err = s.retriesForMembers(ctx, &f)
	} else if collapse && callingJob(ctx) == nil { // an actor may see a retry but not its array
		replace = s.arraysForRetries(ctx)
	}
	if err != nil {
		return out, err
	}
	if replace == nil {
		return s.jobPage(ctx, f, order, collapse)
	}
	out.Jobs, out.Groups, f.Fold = []*entropy.Job{}, map[entropy.JobID]service.JobGroup{}, false
	seen := make(map[entropy.JobID]bool)
	for range maxRefills {
		f.Limit = limit - len(out.Jobs)
		page, err := s.jobPage(ctx, f, order, collapse)
		if err == nil {
			page.Jobs, err = replace(page.Jobs)
		}
		if err != nil {
			return out, err
		}
		maps.Copy(out.Groups, page.Groups)
		for _, j := range page.Jobs {
			if _, group := page.Groups[j.ID]; !seen[j.ID] && (group || hasState(j, &wanted)) {
				out.Jobs, seen[j.ID] = append(out.Jobs, j), true
			}
		}
		out.Next, f.Cursor = page.Next, page.Next
		if page.Next == "" || len(out.Jobs) >= limit || len(page.Jobs) < f.Limit {
			break
		}
	}
	return out, nil
}

// hasState reports whether a row still has the state that f selects, now that retries count.
func hasState(j *entropy.Job, f *entropy.JobFilter) bool {
	if j.Array == nil {
		return (&entropy.JobFilter{States: f.States, Held: f.Held}).Selects(j)
	}
	return len(f.States) == 0 || j.Array.Retries == nil || slices.ContainsFunc(f.States, func(s entropy.State) bool { return reruns.MemberStates(j)[s] > 0 })
}

// retriesForMembers returns a mapper from the members of f.Array to their retries, or nil if they have none. It widens
// f to the members whose retries may match.
func (s *Server) retriesForMembers(ctx context.Context, f *entropy.JobFilter) (mapper rowMapper, err error) {
	array, err := s.conf.Service.Job(ctx, f.Array)
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return mapper, nil
	}
	if err != nil || array.Array == nil || array.Array.Retries == nil {
		return mapper, err
	}
	if f.Held = false; len(f.States) > 0 {
		f.States = append(slices.Clip(f.States), entropy.Failed, entropy.Canceled)
	}
	filter := array.RetriesFilter()
	filter.OmitEnv = f.OmitEnv
	retries, err := pages.Collect(pages.Jobs(ctx, s.conf.Service.Jobs, filter))
	retries = onlyDescendants(ctx, retries)
	return func(members []*entropy.Job) ([]*entropy.Job, error) {
		return array.FollowRetries(members, retries), nil
	}, err
}

// arraysForRetries returns a mapper from retries to the arrays that count them.
func (s *Server) arraysForRetries(ctx context.Context) rowMapper {
	arrays := &rights.Memo{Records: s.conf.Service}
	return func(rows []*entropy.Job) ([]*entropy.Job, error) {
		for i, j := range rows {
			if j.Spec.RetryOf == "" || j.Spec.Labels[jobs.LabelRetryOf] == "" {
				continue
			}
			switch array, err := arrays.Job(ctx, j.OriginalArray()); {
			case err == nil && countsRetry(array, j):
				rows[i] = array
			case err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound && entropy.ErrorCode(err) != entropy.CodeInvalid:
				return nil, err
			}
		}
		return rows, nil
	}
}

// countsRetry reports whether the row of an array can stand for a job that is labeled as its retry. Unfinished work
// that the array does not count keeps its own row, as does a large retry, whose uncreated members are not followed.
func countsRetry(array, retry *entropy.Job) bool {
	if array.Array == nil || array.Array.Retries == nil || array.TenantName() != retry.TenantName() || array.CreatedAt.After(retry.CreatedAt) {
		return false
	}
	r := array.Array.Retries
	if array.Array.Count > jobs.MaxArray && r.States[entropy.Canceled] > 0 {
		return false
	}
	return retry.State.Terminal() || slices.Contains(r.Jobs, retry.ID)
}

// changer extends a change from an array to its retries, if the query asks for that.
func (s *Server) changer(q *query, change jobref.ChangeFunc) jobref.ChangeFunc {
	if !q.flag("retries") {
		return change
	}
	return func(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
		return jobref.Change(ctx, callerView{s}, id, op, func(ctx context.Context, part entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
			if part != id { // the route's scope covers only the job in the path
				if err := s.mayChange(ctx, part); err != nil {
					return nil, err
				}
			}
			return change(ctx, part, op)
		})
	}
}

// mayChange returns an error if the caller could not cancel or hold the job by its ID.
func (s *Server) mayChange(ctx context.Context, id entropy.JobID) error {
	if callingJob(ctx) != nil {
		return s.inReach(ctx, id, descendants)
	}
	return s.ownJob(ctx, id)
}

// waiter returns the function that waits for jobs, with or without the retries of arrays.
func (s *Server) waiter(retries bool) func(context.Context, []entropy.JobID, time.Duration) ([]*entropy.Job, error) {
	if !retries {
		return s.conf.Service.Wait
	}
	return func(ctx context.Context, ids []entropy.JobID, limit time.Duration) ([]*entropy.Job, error) {
		return jobref.Wait(ctx, s.conf.Service, ids, limit)
	}
}
