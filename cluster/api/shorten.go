package api

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// maxCandidates is the maximum number of matches listed in the error for an ambiguous ID.
const maxCandidates = 5

// expandPathID expands a short job or action ID in the request path to the full ID.
func (s *Server) expandPathID(r *http.Request, of scope) error {
	var kinds []string
	switch {
	case of&ownJob != 0:
		kinds = jobKinds
	case of&ownAction != 0:
		kinds = []string{actions.KindAction}
	default:
		return nil
	}
	id, err := s.expandID(r.Context(), r.PathValue("id"), kinds)
	if err == nil {
		r.SetPathValue("id", id)
	}
	return err
}

// jobKinds are the entity kinds that a job ID can refer to.
var jobKinds = []string{entropy.KindJob, jobs.KindArray}

// expandID expands a short ID to its unique match. It returns any other ID unchanged.
func (s *Server) expandID(ctx context.Context, id string, kinds []string) (string, error) {
	part, index, short := core.Shortened(id)
	if !short || s.conf.Find == nil {
		return id, nil
	}
	if core.PrincipalFrom(ctx).Within() != "" {
		return s.expandOwnID(ctx, id, part, index, kinds)
	}
	if exact, err := s.conf.Find(ctx, id, 1, kinds...); err != nil || len(exact) > 0 && exact[0] == id {
		return id, err
	}
	found, err := s.conf.Find(ctx, part, maxCandidates+1, kinds...)
	switch {
	case err != nil || len(found) == 0:
		return id, err
	case len(found) == 1:
		return found[0] + index, nil
	}
	return "", ambiguous(id, found)
}

// maxScannedIDs limits how many matches, across all tenants, are examined to find the caller's own.
const maxScannedIDs = 1000

// expandOwnID is like expandID, but matches only IDs that the caller may see.
func (s *Server) expandOwnID(ctx context.Context, id, part, index string, kinds []string) (string, error) {
	found, err := s.conf.Find(ctx, part, maxScannedIDs, kinds...)
	if err != nil {
		return id, err
	}
	found = slices.DeleteFunc(found, func(x string) bool {
		if slices.Contains(kinds, actions.KindAction) {
			return s.mayFollow(ctx, entropy.ActionID(x)) != nil
		}
		return s.ownJob(ctx, entropy.JobID(x)) != nil
	})
	switch {
	case len(found) == 0 || slices.Contains(found, id):
		return id, nil
	case len(found) == 1:
		return found[0] + index, nil
	}
	return "", ambiguous(id, found)
}

func ambiguous(id string, found []string) error {
	more := ""
	if len(found) > maxCandidates {
		found, more = found[:maxCandidates], " and more"
	}
	return entropy.Errorf(entropy.CodeConflict, "%s matches several IDs: %s%s", id, strings.Join(found, ", "), more).
		WithHint("use the job number, or the last characters of the ID, which differ more than the first")
}

// expandJobIDs expands short job IDs in place.
func (s *Server) expandJobIDs(ctx context.Context, ids []entropy.JobID) error {
	for i := range ids {
		id, err := s.expandID(ctx, string(ids[i]), jobKinds)
		if err != nil {
			return err
		}
		ids[i] = entropy.JobID(id)
	}
	return nil
}
