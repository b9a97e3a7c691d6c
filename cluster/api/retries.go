package api

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// maxRefills bounds the reads that fill one page after rows were merged or dropped.
const maxRefills = 10

// withRuns notes in ctx whether a request is about the original members of arrays, rather than their latest runs.
func withRuns(ctx context.Context, r *http.Request) (context.Context, error) {
	// A client that states no level reads the members first, and then asks for their retries. It cannot do so for a table.
	old := strings.HasPrefix(r.UserAgent(), "entropy") && r.Header[service.HeaderAPILevel] == nil
	if old {
		ctx = context.WithValue(ctx, oldClientKey{}, true)
	}
	original := old && !strings.HasSuffix(r.URL.Path, "/table")
	if r.URL.RawQuery != "" {
		q := newQuery(r)
		if original = q.flag("original") || original && !q.flag("retries"); len(q.wrong) > 0 {
			return ctx, entropy.Errorf(entropy.CodeInvalid, "%s", q.wrong[0])
		}
	}
	if original {
		ctx = jobs.WithOriginal(ctx, true)
	}
	return ctx, nil
}

// pageWithRetries is like [Server.jobPage], but in a collapsed list an array replaces its retries, once on each page.
func (s *Server) pageWithRetries(ctx context.Context, f entropy.JobFilter, order string, collapse bool) (out entropy.JobPage, err error) {
	if !collapse || f.Array != "" || jobs.OriginalFrom(ctx) || callingJob(ctx) != nil { // an actor may see a retry but not its array
		return s.jobPage(ctx, f, order, collapse)
	}
	limit, arrays := cmp.Or(f.Limit, 100), &rights.Memo{Records: s.conf.Service}
	out.Jobs, out.Groups, f.Fold = []*entropy.Job{}, map[entropy.JobID]service.JobGroup{}, false
	seen := make(map[entropy.JobID]bool)
	for range maxRefills {
		f.Limit = limit - len(out.Jobs)
		page, err := s.jobPage(ctx, f, order, collapse)
		if err == nil {
			err = arraysForRetries(ctx, arrays, page.Jobs)
		}
		if err != nil {
			return out, err
		}
		maps.Copy(out.Groups, page.Groups)
		for _, j := range page.Jobs {
			if seen[j.ID] {
				continue
			}
			_, listed := page.Groups[j.ID]
			if seen[j.ID] = true; !listed {
				if listed, err = s.stillMatches(ctx, j, f); err != nil {
					return out, err
				}
			}
			if listed {
				out.Jobs = append(out.Jobs, j)
			}
		}
		out.Next, f.Cursor = page.Next, page.Next
		if page.Next == "" || len(out.Jobs) >= limit || len(page.Jobs) < f.Limit {
			break
		}
	}
	return out, nil
}

// stillMatches reports whether f selects a row, now that retries count. For a retried array it asks the query that
// exports and bulk requests use, so that the row is listed only if they would include one of its members.
func (s *Server) stillMatches(ctx context.Context, j *entropy.Job, f entropy.JobFilter) (bool, error) {
	switch {
	case j.Array == nil:
		return (&entropy.JobFilter{States: f.States, Held: f.Held}).Selects(j), nil
	case j.Array.Retries == nil:
		return true, nil
	case len(f.States) > 0 && !slices.ContainsFunc(f.States, func(s entropy.State) bool { return j.Array.States[s] > 0 }):
		return false, nil
	}
	f.Array, f.Number, f.Parent, f.Ancestor, f.Cursor, f.Limit, f.OmitEnv = j.ID, 0, "", "", "", 1, true
	members, err := s.conf.Service.Jobs(ctx, f)
	return len(members.Jobs) > 0 || members.Next != "", err
}

// arraysForRetries replaces the rows of retries by the arrays that count them.
func arraysForRetries(ctx context.Context, arrays rights.Records, rows []*entropy.Job) error {
	for i, j := range rows {
		if j.Spec.RetryOf == "" || j.Spec.Labels[jobs.LabelRetryOf] == "" {
			continue
		}
		switch array, err := arrays.Job(ctx, j.OriginalArray()); {
		case err == nil && countsRetry(array, j):
			rows[i] = array
		case err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound && entropy.ErrorCode(err) != entropy.CodeInvalid:
			return err
		}
	}
	return nil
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
