package api

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// candidates is how many IDs the answer to one that is not unique names at most.
const candidates = 5

// lengthenID puts the whole ID of a job or an action in the place of a part of it that the
// path names.
func (s *Server) lengthenID(r *http.Request, of scope) error {
	var kinds []string
	switch {
	case of&ownJob != 0:
		kinds = jobKinds
	case of&ownAction != 0:
		kinds = []string{entropy.KindAction}
	default:
		return nil
	}
	id, err := s.wholeID(r.Context(), r.PathValue("id"), kinds)
	if err == nil {
		r.SetPathValue("id", id)
	}
	return err
}

// jobKinds are what the ID of a job may name.
var jobKinds = []string{entropy.KindJob, entropy.KindArray}

// wholeID returns the one ID that a part of it means, and any other ID as it is.
func (s *Server) wholeID(ctx context.Context, id string, kinds []string) (string, error) {
	part, index, short := entropy.Shortened(id)
	if !short || s.conf.Find == nil {
		return id, nil
	}
	if entropy.PrincipalFrom(ctx).Within() != "" {
		return s.ownID(ctx, id, part, index, kinds)
	}
	if exact, err := s.conf.Find(ctx, id, 1, kinds...); err != nil || len(exact) > 0 && exact[0] == id {
		return id, err
	}
	found, err := s.conf.Find(ctx, part, candidates+1, kinds...)
	switch {
	case err != nil || len(found) == 0:
		return id, err
	case len(found) == 1:
		return found[0] + index, nil
	}
	return "", ambiguous(id, found)
}

// strangers is how many IDs of other tenants a search for one's own looks past.
const strangers = 1000

// ownID does the same among what the caller's tenant has.
func (s *Server) ownID(ctx context.Context, id, part, index string, kinds []string) (string, error) {
	found, err := s.conf.Find(ctx, part, strangers, kinds...)
	if err != nil {
		return id, err
	}
	found = slices.DeleteFunc(found, func(x string) bool {
		if slices.Contains(kinds, entropy.KindAction) {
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
	if len(found) > candidates {
		found, more = found[:candidates], " and more"
	}
	return entropy.Errorf(entropy.CodeConflict, "%s matches several IDs: %s%s", id, strings.Join(found, ", "), more).
		WithHint("use the job number, or the last characters of the ID, which differ more than the first")
}

// wholeJobIDs does the same for the jobs that a body names.
func (s *Server) wholeJobIDs(ctx context.Context, ids []entropy.JobID) error {
	for i := range ids {
		id, err := s.wholeID(ctx, string(ids[i]), jobKinds)
		if err != nil {
			return err
		}
		ids[i] = entropy.JobID(id)
	}
	return nil
}
