package worker

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/undeclared"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// A result for which the control plane has no disk space stays in the spool, and heartbeats keep its lease. It holds no
// uploader meanwhile, and is offered again without its content.

const (
	// roomInterval is the time between two offers of a waiting result. With many results it grows by roomSpacing for each.
	roomInterval = 3 * time.Second
	roomSpacing  = 10 * time.Millisecond
	// maxOffers limits how many artifacts of a result are offered before the first is sent.
	maxOffers = 1000
)

func noRoom(err error) bool { return entropy.ErrorCode(err) == entropy.CodeDiskFull }

// mayWait reports whether a result's files wait if they do not fit. A canceled job must end first, and files that follow a
// job's end wait for a limited time, if the disk can hold them at all.
func (r *result) mayWait() bool {
	if r.reported {
		return !r.changes.tooLarge && undeclared.MayWait(r.exit.Completion.FinishedAt)
	}
	return !over(&r.exit)
}

// awaitRoom returns a refused result to its queue after a pause.
func (s *session) awaitRoom(r *result, to *queue[*result], why error) {
	o := s.n.out
	o.mu.Lock()
	first, pause := !r.waits, roomInterval+time.Duration(len(o.tracked))*roomSpacing
	r.waits = true
	o.settle(r.exit.ID()) // a new session must not wait for it before it claims jobs
	o.mu.Unlock()
	if first {
		s.n.log.Warn("cannot upload yet; the result waits in the spool",
			slog.String("job_id", string(r.exit.Completion.JobID)), slog.Any("error", why))
	}
	go func() {
		_ = retry.Sleep(s.ctx, pause) // if the session ends, the next one offers it at once
		to.put(r)
	}()
}

// offer sends empty pieces, for which the control plane sets space aside. A result that does not fit as a whole thus takes
// no space. It returns only CodeDiskFull, and leaves other errors to the upload.
func (s *session) offer(uploads []jobs.ArtifactUpload) error {
	send := func(uploads []jobs.ArtifactUpload) error {
		return tree.Parallel(s.ctx, len(uploads), tree.PacksAtOnce, func(_ context.Context, i int) error {
			_, err := s.stagePiece(uploads[i], 0, strings.NewReader(""))
			return err
		})
	}
	first := min(1, len(uploads)) // it goes alone, because its answer may be that the disk is too small
	err := send(uploads[:first])
	if err == nil {
		err = send(uploads[first:])
	}
	if noRoom(err) {
		return err
	}
	return nil
}

// offerArtifacts offers the artifact that the control plane last refused, and the large ones.
func (s *session) offerArtifacts(r *result) error {
	c := &r.exit.Completion
	var offers []jobs.ArtifactUpload
	add := func(a *entropy.Artifact) {
		offers = append(offers, jobs.ArtifactUpload{JobID: c.JobID, AssignmentID: c.AssignmentID, SHA256: a.SHA256, Size: a.Size})
	}
	if r.refused != nil {
		add(r.refused)
	}
	for _, a := range c.Artifacts {
		if a.Size >= tree.LargeFile && len(offers) < maxOffers && len(c.Artifacts) > 1 {
			add(&a)
		}
	}
	// The largest comes first, because it may show that the disk is too small.
	slices.SortStableFunc(offers, func(a, b jobs.ArtifactUpload) int { return cmp.Compare(b.Size, a.Size) })
	err := s.offer(offers)
	if err == nil {
		r.refused = nil
	}
	return err
}

// takeRefusals removes the artifacts that found no room from lost. If no others are lost, it returns one refusal.
func (r *result) takeRefusals(lost map[int]error) (refusal error) {
	for i, err := range lost {
		if noRoom(err) {
			r.refused, refusal = &r.exit.Completion.Artifacts[i], err
			delete(lost, i)
		}
	}
	if len(lost) > 0 {
		return nil
	}
	return refusal
}
