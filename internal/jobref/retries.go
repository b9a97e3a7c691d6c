package jobref

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// UnfinishedStates returns the states of jobs that have not ended.
func UnfinishedStates() []entropy.State {
	return slices.DeleteFunc(slices.Clone(entropy.States), entropy.State.Terminal)
}

// RetryIDs returns the arrays and single jobs that retry members of j and have a job in one of the states, newest
// first. It returns none if j is not an array.
func RetryIDs(ctx context.Context, s reruns.Source, j *entropy.Job, states []entropy.State) (ids []entropy.JobID, err error) {
	if j.Array == nil || j.Array.Retries == nil {
		return nil, nil
	}
	filter, seen := j.RetriesFilter(), make(map[entropy.JobID]bool)
	filter.States, filter.OmitEnv, filter.Fold = states, true, true
	for retry, err := range pages.Jobs(ctx, s.Jobs, filter) {
		if err != nil {
			return nil, err
		}
		// If j is itself a retry, the filter also selects j and the other retries of the original array.
		if id := reruns.SubmittedAs(retry); !seen[id] && (j.OriginalArray() == j.ID || slices.Contains(j.Array.Retries.Jobs, id)) {
			ids, seen[id] = append(ids, id), true
		}
	}
	return ids, nil
}

// latestRun returns what a reference of the form ARRAY.INDEX means, given the ID of that member.
func (l *lookup) latestRun(ctx context.Context, ref string, id entropy.JobID) (entropy.JobID, error) {
	exact := l.unique && ref == string(id) // a listing prints this for the first run
	if jobs.OriginalFrom(ctx) || exact && IsGenerated(ref) || ArrayName(string(id)) == "" || IsNumber(ref) && !strings.ContainsAny(ref, "._") {
		return id, nil
	}
	member, err := l.Source.Job(ctx, id)
	run := member
	if err == nil {
		run, err = reruns.FollowMember(ctx, l.Source, member)
	}
	switch code := entropy.ErrorCode(err); {
	case code == entropy.CodeNotFound || code == entropy.CodeForbidden: // an actor cannot read the retries of its children
		return id, nil
	case err != nil:
		return "", err
	case run != member && exact:
		return "", entropy.Errorf(entropy.CodeConflict, "member %s was retried, and that is also the ID of its first run", ref).
			WithHint("give %s for its first run, or %s for its latest", Of(member), Of(run))
	case run != member:
		l.note = strings.TrimPrefix(fmt.Sprintf("%s; member %s was retried; using its latest run, job %s", l.note, ref, Of(run)), "; ")
	}
	l.byID = run
	return run.ID, nil
}
