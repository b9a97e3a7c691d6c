package worker

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// failingLogs is a control plane whose first uploads of output fail.
type failingLogs struct {
	*fabric
	left atomic.Int32
	err  error
}

func (f *failingLogs) AppendLog(ctx context.Context, u jobs.LogUpload, p []byte) (int64, error) {
	if f.left.Add(-1) >= 0 {
		return 0, f.err
	}
	return f.fabric.AppendLog(ctx, u, p)
}

func TestOutputWaitsOrIsNoted(t *testing.T) {
	for name, c := range map[string]struct {
		err          error
		output, note string
	}{
		"passing":   {errors.New("too many open files"), "hello", ""},
		"permanent": {entropy.Errorf(entropy.CodeTooLarge, "no such size"), "", "standard output was not stored completely: no such size"},
	} {
		t.Run(name, func(t *testing.T) {
			virtually(t, func(t *testing.T, f *fabric) {
				f.noAttachments = true
				service := &failingLogs{fabric: f, err: c.err}
				service.left.Store(6)
				f.startNode(Config{Service: service, Handlers: map[string]Handler{"say": func(_ context.Context, r *Run) (any, error) {
					_, err := r.Stdout().Write([]byte("hello"))
					return nil, err
				}}})
				j := f.submit("a", entropy.JobSpec{Handler: "say"})
				f.awaitDone(t, j)
				f.do(func() {
					if got := j.completion; got.Outcome != jobs.OutcomeSucceeded || f.output(j, "stdout") != c.output || strings.Join(got.Notes, "") != c.note {
						t.Errorf("output %q, completion %+v", f.output(j, "stdout"), got)
					}
				})
			})
		})
	}
}

func TestOnlyUnexplainedFailuresUseUpPatience(t *testing.T) {
	r, now := newRetrier(), time.Unix(1, 0)
	if !r.again(now, true) || !r.again(now.Add(24*time.Hour), false) {
		t.Error("gave up on an error that passes")
	}
	if r.again(now.Add(24*time.Hour+uploadRetryLimit), true) {
		t.Error("never gives up")
	}
}

func TestSupersededOutputIsNoWarning(t *testing.T) {
	for code, warns := range map[entropy.Code]bool{entropy.CodeSuperseded: false, entropy.CodeTooLarge: true} {
		var log strings.Builder
		s := &session{n: &Node{log: slog.New(slog.NewTextHandler(&log, nil))}}
		if s.noteLoss(&result{}, "output", entropy.Errorf(code, "no")); (log.Len() > 0) != warns {
			t.Errorf("%s: the log is %q", code, &log)
		}
	}
}
