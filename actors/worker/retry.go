package worker

import (
	"errors"
	"log/slog"
	"net/url"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// uploadPatience is how long an upload may fail for a reason that is not known to pass,
// while the control plane answers other calls, before the result is reported with a note.
const uploadPatience = 30 * time.Minute

// roomPatience is the same for a last checkpoint that the control plane has no room for. It is
// short because the job's next attempt waits meanwhile, and so do other results.
const roomPatience = 2 * time.Minute

// retrier paces the tries to upload one part of a result.
type retrier struct {
	wait     *retry.Backoff
	last     time.Time     // of the last failure
	failing  time.Duration // counts against the patience
	patience time.Duration
}

func newRetrier() *retrier { return &retrier{wait: newBackoff(), patience: uploadPatience} }

// again reports whether to repeat an upload that failed at now. Counts says whether the
// time since the last failure counts against the patience.
func (t *retrier) again(now time.Time, counts bool) bool {
	if counts && !t.last.IsZero() {
		t.failing += now.Sub(t.last)
	}
	t.last = now
	return t.failing < t.patience
}

// retryUpload waits before the next try of an upload, and reports false if there is to be
// none. With passing, the error is known to pass, so there is no time limit.
func (s *session) retryUpload(t *retrier, r *result, what string, err error, passing bool) bool {
	if s.ctx.Err() != nil {
		return false
	}
	s.failed(err)
	if t.last.IsZero() {
		s.n.log.Warn("cannot upload yet; the result waits in the spool",
			slog.String("part", what), slog.String("job_id", string(r.exit.Completion.JobID)), slog.Any("error", err))
	}
	return t.again(time.Now(), !passing && s.n.connected(t.last)) && t.wait.Wait(s.ctx)
}

// passes reports whether err is a shortage on either side, or a request that got no answer.
func passes(err error) bool {
	_, unanswered := errors.AsType[*url.Error](err)
	code := entropy.ErrorCode(err)
	return unanswered || system.Shortage(err) || code == entropy.CodeDiskFull || code == entropy.CodeOverloaded
}

// noteLoss adds a note about a part of a result that will never be stored, and logs it. A superseded
// upload is no reason to warn: usually the result was accepted whole, and only the answer was lost.
func (s *session) noteLoss(r *result, what string, err error) {
	r.losses = append(r.losses, handler.Cut(what+": "+err.Error()))
	if entropy.ErrorCode(err) == entropy.CodeSuperseded {
		return
	}
	s.n.log.Warn("part of a result is lost", slog.String("what", what), slog.String("job_id", string(r.exit.Completion.JobID)), slog.Any("error", err))
}
