package actors_test

import (
	"errors"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// noUploads is a DiskStore for tenants that store only job output.
type noUploads struct{ actors.DiskStore }

func (noUploads) Uploads(string) (map[string]int64, error) { return map[string]int64{}, nil }
func (noUploads) ForgetUploads(string, []string) error     { return nil }

// brokenPuts is a store that fails to store attached output. It calls its during function before it fails.
type brokenPuts struct {
	*memjournal.Files
	during func()
}

func (s *brokenPuts) PutLogs(outputs map[entropy.AssignmentID]*jobs.Attachment) error {
	if len(outputs) == 0 {
		return nil
	}
	s.during()
	return errors.New("the disk is broken")
}

// Output that a completion carries inline counts against the disk quota while it is being stored, and stops counting if
// storing fails.
func TestAttachedOutputIsChargedOnce(t *testing.T) {
	store := &brokenPuts{Files: memjournal.NewFiles()}
	inLabWith(t, func(l *lab) { l.configure = func(c *actors.Config) { c.Store, c.Disk = store, noUploads{} } }, func(l *lab) {
		l.limit(jobs.DefaultTenant, service.TenantPolicy{MaxDisk: 100 * entropy.Unit})
		l.submit(entropy.JobSpec{Command: []string{"true"}})
		w := l.worker("w1")
		h := w.run()
		var measured []int64
		store.during = func() {
			u, err := l.sys.DiskUsage(t.Context(), jobs.DefaultTenant)
			if err != nil {
				t.Error(err)
			}
			measured = append(measured, u.Total)
		}
		for _, size := range []int{60, 40} { // two streams of 60 bytes exceed the limit; two of 40 do not
			c := jobs.Completion{JobID: h.JobID, AssignmentID: h.AssignmentID, Outcome: jobs.OutcomeSucceeded,
				Attached: &jobs.Attachment{Stdout: make([]byte, size), Stderr: make([]byte, size)}}
			r, err := l.sys.Complete(w.ctx, jobs.CompleteRequest{Incarnation: w.incarnation, Items: []jobs.Completion{c}})
			if err != nil || r[0].Verdict != jobs.VerdictReupload {
				t.Fatalf("%d bytes on each stream: %+v, %v", size, r, err)
			}
		}
		if len(measured) != 1 || measured[0] != 80 {
			t.Errorf("while output was being stored, the tenant used %v bytes", measured)
		}
		if _, err := l.sys.AppendLog(w.ctx, jobs.LogUpload{JobID: h.JobID, AssignmentID: h.AssignmentID, Stream: "stdout"}, make([]byte, 100)); err != nil {
			t.Errorf("the upload afterwards: %v", err)
		}
	})
}
