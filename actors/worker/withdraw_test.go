package worker

import (
	"context"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// slowInputs is a control plane whose input downloads start but never finish.
type slowInputs struct{ *fabric }

func (s slowInputs) OpenBlob(ctx context.Context, hash string, offset int64) (io.ReadCloser, error) {
	_, err := s.fabric.OpenBlob(ctx, hash, offset)
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	return r, err
}

// proves J-14: a cancel also ends a job that is downloading inputs or uploading logs or artifacts, without waiting for
// the transfer.
func TestCancelBesideTheRun(t *testing.T) {
	f := newFabric(t)
	f.noAttachments, f.fault = true, always("stage", refused)
	f.startNode(Config{Service: slowInputs{f}, Exec: true})
	waits := script("true")
	waits.Inputs = []entropy.Input{{Path: "large", SHA256: f.putBlob([]byte("large")), Size: 5}}
	waits.AckTimeout = entropy.Duration(100 * time.Millisecond)
	sends := script("echo said; echo kept >out")
	sends.Artifacts = []string{"out"}
	a, b := f.submit("a", waits), f.submit("b", sends)
	f.await(t, "a fetch and an upload", func() bool { return a.acked && f.calls["blob"] > 0 && f.calls["stage"] > 0 })
	f.cancel(a)
	f.preempt(b) // b has already exited, so a preemption must not interrupt its upload
	f.awaitDone(t, a)
	var before int
	f.do(func() { before = f.calls["stage"] })
	f.await(t, "another try to send", func() bool { return f.calls["stage"] > before })
	f.cancel(b)
	f.awaitDone(t, b)
	f.do(func() {
		for _, j := range []*attempt{a, b} {
			if c := j.completion; c.Outcome != jobs.OutcomeStopped || c.Reason != entropy.ReasonCancel || len(c.Artifacts) > 0 {
				t.Errorf("%s: %+v", j.id, c)
			}
		}
		if got := f.output(b, "stdout"); got != "said\n" {
			t.Errorf("the log of a canceled job: %q", got)
		}
		f.fault = nil
	})
	if got := f.awaitFiles(t, b).Artifacts; len(got) != 1 {
		t.Errorf("the artifacts that followed the cancel: %+v", got)
	}
}

// proves J-14: a cancel ends a job whose artifacts are being hashed, and they still follow.
func TestCancelDuringCollection(t *testing.T) {
	f := newFabric(t)
	f.startNode(Config{Exec: true})
	spec := script("dd if=/dev/null of=endless bs=1048576 seek=1000000") // a sparse terabyte
	spec.Artifacts = []string{"endless"}
	a := f.submit("a", spec)
	f.await(t, "the collection", func() bool { return len(f.lastHeld) == 1 && f.lastHeld[0].Phase == jobs.PhaseFiles })
	f.cancel(a)
	if j := f.awaitState(t, a, entropy.Canceled); !j.AwaitsFiles(a.id) {
		t.Errorf("%+v", j.LastAttempt())
	}
}

// staleStop is a control plane whose answer to an earlier heartbeat overtakes its first answer to a completion.
type staleStop struct {
	*fabric
	once       sync.Once
	amend      chan func() // writes the replacement to the spool; the test decides when
	fromResult atomic.Bool // the withdrawn result has uploaded a file
	amended    atomic.Bool
}

func (s *staleStop) Complete(ctx context.Context, r jobs.CompleteRequest) ([]jobs.CompletionReply, error) {
	if reasons.StoppedInUpload.In(r.Items[0].Message) {
		s.amended.Store(true)
	}
	replies, err := s.fabric.Complete(ctx, r)
	s.once.Do(func() {
		var n *Node
		s.do(func() { n = s.node })
		for _, withdrawn := range n.out.withdraw([]jobs.StopDirective{{AssignmentID: r.Items[0].AssignmentID, Reason: entropy.ReasonSuperseded}}) {
			s.amend <- func() { n.amendWithdrawn(withdrawn) }
		}
	})
	return replies, err
}

func (s *staleStop) StageArtifact(ctx context.Context, u jobs.ArtifactUpload, r io.Reader) (int64, error) {
	if !s.amended.Load() && u.JobID == "a" {
		s.fromResult.Store(true)
	}
	return s.fabric.StageArtifact(ctx, u, r)
}

// A stop that crosses a job's completion replaces its result. Only the replacement uploads the job's changes.
func TestChangesAreUploadedOnceAfterAStaleStop(t *testing.T) {
	f, dir := &staleStop{fabric: newFabric(t), amend: make(chan func(), 1)}, t.TempDir()
	f.must(os.WriteFile(dir+"/code", nil, 0o644))
	f.startNode(Config{Service: f, Exec: true})
	a := f.runIn(t, "a", dir, "echo weights >model; ", "exit 0")
	amend := <-f.amend
	f.awaitFiles(t, f.runIn(t, "b", dir, "echo later >model; ", "exit 0")) // its files are queued behind the withdrawn result
	amend()
	got := f.awaitFiles(t, a)
	if d := got.Deliveries[0]; f.job(a).State != entropy.Succeeded || d.Problem != "" || d.Changes.Files != 1 {
		t.Errorf("%+v", got)
	}
	if f.fromResult.Load() {
		t.Error("the withdrawn result uploaded the changes too")
	}
}
