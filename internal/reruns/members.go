package reruns

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// Members returns the latest runs of an array's members, sorted by index and without their environment variables.
func Members(ctx context.Context, service Source, array entropy.JobID) ([]*entropy.Job, error) {
	members, err := pages.Collect(pages.Jobs(ctx, service.Jobs, entropy.JobFilter{OmitEnv: true, Array: array}))
	members = slices.DeleteFunc(members, func(j *entropy.Job) bool { return j.Spec.Array == nil })
	slices.SortFunc(members, func(x, y *entropy.Job) int { return x.Spec.Array.Index - y.Spec.Array.Index })
	return members, err
}

// RetriesOf lists the jobs that retry an array's members.
func RetriesOf(j *entropy.Job) string {
	if j.Array == nil || j.Array.Retries == nil {
		return ""
	}
	jobs := j.Array.Retries.Jobs
	var ids []string
	for _, id := range jobs[:min(len(jobs), 5)] {
		ids = append(ids, string(id))
	}
	if more := len(jobs) - len(ids); more > 0 {
		ids = append(ids, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(ids, ", ")
}

// CheckLatest returns an error if members, the result of [Members], lacks the array's retries because the caller cannot
// read them. The original members' files would be mistaken for the results.
func CheckLatest(ctx context.Context, array *entropy.Job, members []*entropy.Job) error {
	isRetry := func(j *entropy.Job) bool { return j.ID != entropy.MemberID(array.ID, j.Spec.Array.Index) }
	if array.Array.Retries == nil || jobs.OriginalFrom(ctx) || slices.ContainsFunc(members, isRetry) {
		return nil
	}
	return unreadable(array)
}

func unreadable(array *entropy.Job) error {
	return entropy.Errorf(entropy.CodeForbidden, "array %s was retried by %s, which you cannot read; an actor can read only its descendants",
		array.ID, RetriesOf(array)).WithHint("pass the results to a child with --input-from, or use --original for the files of the first run")
}

// FollowMember returns the retry that supersedes an array member, or j if there is none.
func FollowMember(ctx context.Context, service Source, j *entropy.Job) (*entropy.Job, error) {
	if j.Spec.Array == nil || !j.State.Terminal() || j.State == entropy.Succeeded || jobs.OriginalFrom(ctx) {
		return j, nil
	}
	array, err := service.Job(ctx, j.Spec.Array.Of)
	if entropy.ErrorCode(err) == entropy.CodeNotFound || err == nil && (array.Array == nil || array.Array.Retries == nil) {
		return j, nil
	}
	if err != nil {
		return nil, err
	}
	filter := array.RetriesFilter()
	filter.OmitEnv = true
	retries, err := pages.Collect(pages.Jobs(ctx, service.Jobs, filter))
	if err == nil && len(retries) == 0 {
		err = unreadable(array)
	}
	current := array.FollowRetries([]*entropy.Job{j}, retries)
	if err != nil || current[0] == j {
		return j, err
	}
	return service.Job(ctx, current[0].ID) // job listings omit the attempt history
}
