package changes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/download"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/reruns"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// members returns j or, for an array, the latest run of each member, and their indexes.
func members(ctx context.Context, service entropy.Service, j *entropy.Job) (jobs []*entropy.Job, indexes []int, err error) {
	if j.Array == nil {
		return []*entropy.Job{j}, nil, nil
	}
	jobs, err = reruns.Members(ctx, service, j.ID)
	if err = cmp.Or(err, reruns.CheckLatest(ctx, j, jobs)); err != nil {
		return nil, nil, err
	}
	indexes = make([]int, len(jobs))
	err = tree.Parallel(ctx, len(jobs), download.Concurrency, func(ctx context.Context, i int) (err error) {
		m := jobs[i] // a listing omits the history of attempts, and shows a retry as a member even if its record does not
		if indexes[i] = m.Spec.Array.Index; m.Attempt > 1 || m.Attempt > 0 && m.State != entropy.Succeeded || m.Spec.RetryOf != "" {
			jobs[i], err = service.Job(ctx, m.ID)
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return jobs, indexes, nil
}

// ref returns the shortest way to name a job on the command line.
func ref(j *entropy.Job) string {
	if j.Number == 0 {
		return string(j.ID)
	}
	return strconv.FormatUint(j.Number, 10)
}

// CheckMembers returns an error if members of an array were pruned.
func CheckMembers(j *entropy.Job) error {
	if j.Array == nil {
		return nil
	}
	pruned := int64(j.Array.Count)
	for _, n := range j.Array.States {
		pruned -= n
	}
	if pruned <= 0 {
		return nil
	}
	return entropy.Errorf(entropy.CodeNotFound, "%d of the %d members of array %s were pruned, so their files are missing", pruned, j.Array.Count, shipped.Name(j))
}

// PartialError reports that members of an array did not succeed.
type PartialError struct{ error }

// CheckSucceeded returns a [PartialError] if j is an array of which members have failed, were canceled or never started.
func CheckSucceeded(j *entropy.Job, members []*entropy.Job) error {
	if j.Array == nil {
		return nil
	}
	n := len(slices.DeleteFunc(slices.Clone(members), func(m *entropy.Job) bool { return !reruns.Unsuccessful(m) }))
	if j.State.Terminal() && CheckMembers(j) == nil {
		n += j.Array.Count - len(members)
	}
	if n == 0 {
		return nil
	}
	return PartialError{fmt.Errorf("%d of %d members of job %s did not succeed, so their results are missing or set aside; see: entropy job %[3]s",
		n, j.Array.Count, ref(j))}
}

// AwaitCancel waits for the end of a job that is being canceled, and returns its new record.
func AwaitCancel(ctx context.Context, service entropy.Service, j *entropy.Job, notef func(string, ...any)) (_ *entropy.Job, err error) {
	for poll := 0; err == nil && j.CancelRequested && !j.State.Terminal(); poll++ {
		if poll == 0 {
			notef("waiting for job %s to stop", shipped.Name(j))
		}
		if err = retry.Sleep(ctx, 250*time.Millisecond); err == nil {
			j, err = service.Job(ctx, j.ID)
		}
	}
	return j, err
}

// Senders returns the workers from which a job's files are still in transit.
func Senders(j *entropy.Job) (workers []entropy.WorkerID) {
	for i := range j.Attempts {
		for _, d := range j.Attempts[i].Deliveries {
			if d.Pending && j.FilesDeletedAt == nil {
				workers = append(workers, shipped.WorkerOf(&j.Attempts[i], d.AssignmentID))
			}
		}
	}
	return workers
}

// CheckDeletable returns CodeConflict if deleting a job's files would discard some that are still in transit.
func CheckDeletable(j *entropy.Job) error {
	workers := Senders(j)
	if len(workers) == 0 {
		return nil
	}
	return entropy.Errorf(entropy.CodeConflict, "files of job %s have not arrived from worker %s, %s", shipped.Name(j), workers[0], reasons.OnlyCopy).
		WithHint("wait for them, or discard them with --yes, DiscardFiles in Go, or discard_pending=true in the HTTP API")
}

// IsOnlyCopy reports whether err comes from [CheckDeletable].
func IsOnlyCopy(err error) bool {
	return entropy.ErrorCode(err) == entropy.CodeConflict && reasons.OnlyCopy.In(err.Error())
}

// delayed returns a delivery of the job that waits for disk space on the control plane, or nil.
func delayed(j *entropy.Job) *jobs.FileDelivery {
	for _, d := range slices.Backward(j.Deliveries()) {
		if d.Pending && d.Problem != "" {
			return &d
		}
	}
	return nil
}

// WaitsForRoom reports whether files of a finished job, or of an array's members, wait for disk space.
func WaitsForRoom(ctx context.Context, service entropy.Service, id entropy.JobID) (bool, error) {
	j, err := service.Job(ctx, id)
	if err != nil || !j.State.Terminal() {
		return false, err
	}
	jobs, _, err := members(ctx, service, j)
	for i := 0; i < len(jobs) && err == nil; i++ {
		if len(Senders(jobs[i])) > 0 { // a listing does not say why
			if j, err = service.Job(ctx, jobs[i].ID); err == nil && delayed(j) != nil {
				return true, nil
			}
		}
	}
	return false, err
}

// Await waits while a connected worker is sending files of a finished job, and returns its new record. If that takes a
// while, it tells notef why. It does not wait for disk space for recovered files or for those of an array's member, which
// would withhold the files that have arrived.
func Await(ctx context.Context, service entropy.Service, j *entropy.Job, notef func(string, ...any)) (_ *entropy.Job, err error) {
	const quickPolls = 7
	emptyPolls := 30 // after emptyPolls, a worker that holds no results counts as having lost the files
	if slices.ContainsFunc(j.Deliveries(), func(d jobs.FileDelivery) bool { return d.Pending && d.Recovered }) {
		emptyPolls = 3600 // about an hour, because a worker does not list recovered files among its results
	}
	for poll, explained := 0, false; len(Senders(j)) > 0; poll++ {
		switch d := delayed(j); {
		case d != nil && (j.Spec.Array != nil || d.Recovered && len(Senders(j)) == 1):
			return j, nil
		case explained:
		case d != nil:
			explained = true
			notef("job %s: %s", shipped.Name(j), d.Problem)
		case poll == quickPolls:
			notef("waiting for the files of job %s, which are in transit from worker %s", shipped.Name(j), Senders(j)[0])
		}
		if poll >= quickPolls {
			workers, err := service.Workers(ctx)
			sending := func(w entropy.WorkerInfo) bool {
				empty := poll > emptyPolls && w.Spooled == 0 && w.LastHeartbeat != nil && w.LastHeartbeat.After(j.FinishedAt.Add(time.Second))
				return w.State == jobs.WorkerAlive && !empty && slices.Contains(Senders(j), w.ID)
			}
			if err == nil && !slices.ContainsFunc(workers, sending) {
				return service.Job(ctx, j.ID)
			}
		}
		if poll > 0 {
			if err := retry.Sleep(ctx, 8*time.Millisecond<<min(poll, quickPolls)); err != nil {
				return nil, err
			}
		}
		if j, err = service.Job(ctx, j.ID); err != nil {
			return nil, err
		}
	}
	return j, nil
}

// CheckArrived returns an error if files are still in transit after [Await].
func CheckArrived(j *entropy.Job) error {
	if d := delayed(j); d != nil {
		return entropy.Errorf(entropy.CodeConflict, "job %s: %s", shipped.Name(j), d.Problem)
	}
	if workers := Senders(j); len(workers) > 0 {
		return entropy.Errorf(entropy.CodeConflict, "files of job %s have not arrived: worker %s is not connected, or no longer has them",
			shipped.Name(j), workers[0])
	}
	return nil
}
