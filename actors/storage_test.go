package actors_test

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

func (noUploads) Trash([]string) error                    { return nil }
func (noUploads) RemoveLogs([]entropy.AssignmentID) error { return nil }

// inLimitedLab runs a test in which the tenant ann may store 10,000 bytes.
func inLimitedLab(t *testing.T, test func(*lab)) {
	inLabWith(t, func(l *lab) { l.configure = func(c *actors.Config) { c.Disk = noUploads{} } }, func(l *lab) {
		l.limit("ann", service.TenantPolicy{MaxDisk: 10_000 * entropy.Unit})
		test(l)
	})
}

// wantStored checks the storage use of the tenant ann, both as counted incrementally and as measured after a restart.
func (l *lab) wantStored(least, most entropy.Amount) {
	l.t.Helper()
	counted := *l.use("ann").Disk / entropy.Unit
	l.crash()
	if measured := *l.use("ann").Disk / entropy.Unit; min(counted, measured) < least || max(counted, measured) > most {
		l.t.Fatalf("counted %d bytes and measured %d, want %d to %d", counted, measured, least, most)
	}
}

func jsonOfSize(n int) string { return `"` + strings.Repeat("x", n-2) + `"` }

func TestStorageCountsMessages(t *testing.T) {
	inLimitedLab(t, func(l *lab) {
		id, body := l.submit(entropy.JobSpec{Command: []string{"true"}, Tenant: "ann", Actor: true}), jsonOfSize(3000-256)
		repeat := func() {
			if n, err := l.send(id, body, "key"); n != 1 || err != nil {
				l.t.Fatalf("message %d, %v", n, err)
			}
		}
		repeat()
		repeat()
		l.wantStored(3000, 3000)
		var senders sync.WaitGroup
		for range 8 {
			senders.Go(func() { l.send(id, body, "") })
		}
		senders.Wait()
		repeat()
		_, err := l.send(id, body, "another")
		l.wantCode(err, entropy.CodeTooLarge)
		l.wantStored(9000, 9000)

		l.cancel(id)
		if _, err := l.sys.DeleteFiles(l.t.Context(), id); err != nil {
			l.t.Fatal(err)
		}
		l.wantStored(0, 0)
		_, err = l.sys.Receive(l.t.Context(), jobs.MailQuery{JobID: id})
		l.wantCode(err, entropy.CodeConflict)
	})
}

func TestStorageCountsRecords(t *testing.T) {
	inLimitedLab(t, func(l *lab) {
		large := func(id string, array *entropy.ArraySpec) entropy.Submission {
			sub := ofAnn(id)
			sub.Array, sub.Spec.Env = array, map[string]string{"A": jsonOfSize(4096 + 4000)}
			return sub
		}
		for range 2 {
			if err := l.offer(large("many", &entropy.ArraySpec{Last: 9})); err != nil {
				l.t.Fatal(err)
			}
		}
		l.wantStored(4000, 4300)
		l.wantCode(l.offer(large("a", nil), large("b", nil)), entropy.CodeTooLarge)
		l.wantStored(8000, 8600)
		w := l.worker("w1")
		h := w.run()
		c := jobs.Completion{JobID: h.JobID, AssignmentID: h.AssignmentID, Outcome: jobs.OutcomeSucceeded, Result: []byte(jsonOfSize(4096 + 5000))}
		if _, err := l.sys.Complete(w.ctx, jobs.CompleteRequest{Incarnation: w.incarnation, Items: []jobs.Completion{c}}); err != nil {
			l.t.Fatal(err)
		}
		l.wantStored(13_000, 13_600)
	})
}

func TestStorageCountsLinesAndActions(t *testing.T) {
	inLimitedLab(t, func(l *lab) {
		lines := func(id string, n int) error {
			sub := ofAnn(id)
			sub.Array = &entropy.ArraySpec{Lines: slices.Repeat([]string{jsonOfSize(1256)}, n)}
			return l.offer(sub)
		}
		l.wantCode(lines("many", 11), entropy.CodeTooLarge)
		l.wantCode(lines("few", 4), "")
		l.wantStored(4000, 4000)

		ctx := core.WithPrincipal(l.t.Context(), core.Principal{Role: core.RolePerson, Name: "ann", Level: core.RoleUser, Tenant: "ann"})
		request := func(id string) error {
			envelope := `{"id":"` + id + `","event_type":"action.requested","attrs":{"command":"ship","args":{"a":` + jsonOfSize(8096) + `}}}`
			_, err := l.sys.RequestAction(ctx, entropy.ActionRequest{Envelope: []byte(envelope)})
			return err
		}
		l.wantCode(request("a"), "")
		l.wantCode(request("b"), entropy.CodeTooLarge)
		l.wantStored(8000, 8400)
		_, err := l.sys.SetAction(ctx, "a", actions.ActionCancel, entropy.Operation{})
		l.wantCode(err, "")
		if u, err := l.sys.DiskUsage(ctx, ""); err != nil || u.Total != 4000 || u.Unpruned < 4000 {
			l.t.Errorf("after the action has ended: %+v, %v", u, err)
		}
	})
}

func TestStorageForgetsRefusedJobs(t *testing.T) {
	inLimitedLab(t, func(l *lab) {
		sub := ofAnn("refused")
		sub.Spec.Env, sub.Spec.After = map[string]string{"A": jsonOfSize(4096 + 6000)}, []entropy.Dependency{{Job: "missing"}}
		l.wantCode(l.offer(sub), entropy.CodeNotFound)
		sub.ID, sub.Spec.After = "accepted", nil
		l.wantCode(l.offer(sub), "")
	})
}

// keptLogs fails the test if logs are removed.
type keptLogs struct {
	noUploads
	t *testing.T
}

func (k keptLogs) RemoveLogs([]entropy.AssignmentID) error {
	k.t.Error("the logs were removed")
	return nil
}

func TestLogsStayUnlessTheirDeletionIsRecorded(t *testing.T) {
	inLabWith(t, func(l *lab) { l.configure = func(c *actors.Config) { c.Disk = keptLogs{t: l.t} } }, func(l *lab) {
		id := l.submit(entropy.JobSpec{Command: []string{"true"}})
		l.cancel(id)
		for _, readOnly := range []bool{true, false} {
			l.journal.mu.Lock()
			l.journal.readOnly = readOnly
			l.journal.mu.Unlock()
			if !readOnly {
				l.journal.set(func(core.Change) error { return entropy.Errorf(entropy.CodeDiskFull, "the disk is full") })
			}
			if _, err := l.sys.DeleteFiles(l.t.Context(), id); err == nil {
				l.t.Errorf("the files were deleted; the journal is read-only: %t", readOnly)
			}
		}
	})
}
