package actors_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// large submits an array named "big" with the given number of members, and lets the feeder create the first of them.
func (l *lab) large(members int) {
	l.t.Helper()
	spec := once()
	spec.Command = []string{"part", "@"}
	l.all(entropy.Submission{ID: "big", Spec: spec, Array: &entropy.ArraySpec{Last: members - 1, Replace: "@"}})
	l.pass(time.Second)
}

// cancelMembers cancels, one by one, the members of "big" with an index in [from, to).
func (l *lab) cancelMembers(from, to int) {
	l.t.Helper()
	for i := from; i < to; i++ {
		if _, err := l.sys.Cancel(l.t.Context(), entropy.MemberID("big", i), entropy.Operation{}); err != nil {
			l.t.Fatal(err)
		}
	}
	l.pass(time.Second)
}

func (l *lab) wantPending(made, all int64) {
	l.t.Helper()
	st, err := l.sys.Status(l.t.Context())
	got := []int64{l.states()[entropy.Pending], st.Jobs[entropy.Pending], l.job("big").Array.States[entropy.Pending], int64(l.use(jobs.DefaultTenant).Queued)}
	if want := []int64{made, all, all, all}; err != nil || !slices.Equal(got, want) {
		l.t.Fatalf("pending in the journal, the status, the array and the quota: %v, want %v; %v", got, want, err)
	}
}

// proves J-10: an array of a million jobs creates members as earlier ones start, even after a crash or a full disk. New
// members reflect the operations applied to the whole array.
func TestLargeArray(t *testing.T) {
	inLab(t, func(l *lab) {
		l.large(jobs.MaxLargeArray)
		l.wantPending(2000, jobs.MaxLargeArray)
		if j := l.want("big.999999", entropy.Pending); !slices.Equal(j.Spec.Command, []string{"part", "999999"}) {
			t.Errorf("the last member runs %q", j.Spec.Command)
		}
		_, alone := l.sys.Cancel(l.t.Context(), "big.5000", entropy.Operation{})
		for what, err := range map[string]error{"cancel": alone, "take the ID of": l.offer(entropy.Submission{ID: "big.5000"}), "wait for": l.offer(entropy.Submission{Spec: once("big.5000")})} {
			if entropy.ErrorCode(err) != entropy.CodeConflict {
				t.Errorf("%s an unmade member: %v", what, err)
			}
		}
		if _, err := l.sys.Prioritize(l.t.Context(), "big", 7, entropy.Operation{}); err != nil {
			t.Fatal(err)
		}
		l.crash()
		l.wantPending(2000, jobs.MaxLargeArray)
		l.journal.set(func(ch core.Change) error {
			if ch.Entity == "array:big" {
				return entropy.Errorf(entropy.CodeDiskFull, "full")
			}
			return nil
		})
		l.worker("w1").end(0)
		l.pass(time.Second)
		l.wantPending(1999, jobs.MaxLargeArray-1)
		l.journal.set(nil)
		l.pass(time.Minute)
		l.wantPending(2999, jobs.MaxLargeArray-1)
		if j := l.job("big.2999"); j.Version == 0 || j.Priority() != 7 || j.Spec.Command[1] != "2999" {
			t.Errorf("a later member: %+v", j)
		}
	})
}

// proves J-10: canceling by filter includes members that are not yet created. Their dependents fail, and a retry
// includes those members.
func TestLargeArrayCanceled(t *testing.T) {
	inLab(t, func(l *lab) {
		l.large(50_000)
		l.all(entropy.Submission{ID: "sum", Spec: once("big")})
		r := entropy.BulkRequest{Verb: entropy.VerbCancel, Filter: entropy.JobFilter{Array: "big"}, DryRun: true}
		if reply, err := l.sys.Bulk(l.t.Context(), r); err != nil || reply.Matched != 50_000 {
			t.Fatalf("%d match, %v", reply.Matched, err)
		}
		for r.DryRun = false; ; {
			reply, err := l.sys.Bulk(l.t.Context(), r)
			if err != nil {
				t.Fatal(err)
			}
			if r.Filter.Cursor = reply.Next; reply.Next == "" {
				break
			}
		}
		l.pass(time.Second)
		l.want("sum", entropy.Failed)
		l.want("big.49999", entropy.Canceled)
		l.wantPending(0, 0)
		if j := l.want("big", entropy.Canceled); j.Array.States[entropy.Canceled] != 50_000 {
			t.Errorf("%v", j.Array)
		}
		again, err := l.sys.Retry(l.t.Context(), "big", entropy.Operation{})
		if err != nil || again.Array.States[entropy.Pending] != 50_000 || again.Array.Last != 49_999 {
			t.Fatalf("the retry: %+v, %v", again, err)
		}
	})
}

// An array stops creating members, and reports why, when an older job already has a member's ID.
func TestLargeArrayMeetsAnOlderJob(t *testing.T) {
	inLab(t, func(l *lab) {
		l.all(entropy.Submission{ID: "big.1500", Spec: once()})
		l.large(20_000)
		l.cancelMembers(0, 1000)
		if j := l.want("big", entropy.Canceled); !strings.Contains(j.Message, "big.1500, which is already in use") {
			t.Errorf("the array says %q", j.Message)
		}
	})
}

// A tenant's limit counts the members that would be made later.
func TestLargeArrayAndQuota(t *testing.T) {
	inLab(t, func(l *lab) {
		l.limit(jobs.DefaultTenant, service.TenantPolicy{MaxQueued: 20_000})
		if err := l.offer(entropy.Submission{Array: &entropy.ArraySpec{Last: 20_000}}); entropy.ErrorCode(err) != entropy.CodeForbidden {
			t.Fatalf("one too many: %v", err)
		}
		l.large(20_000)
		l.large(20_000) // a duplicate submission uses no quota
		l.wantPending(2000, 20_000)
	})
}

// proves J-10: filters on submission time also apply to members that are not yet created.
func TestLargeArrayFiltered(t *testing.T) {
	inLab(t, func(l *lab) {
		l.large(50_000)
		big := l.job("big")
		for _, c := range []struct {
			filter entropy.JobFilter
			want   int64
		}{
			{entropy.JobFilter{Queue: jobs.DefaultQueue, Since: big.CreatedAt}, 50_000},
			{entropy.JobFilter{Queue: jobs.DefaultQueue, Until: big.CreatedAt}, 0},
		} {
			r, err := l.sys.Bulk(l.t.Context(), entropy.BulkRequest{Verb: entropy.VerbCancel, Filter: c.filter, DryRun: true})
			if err != nil || r.Matched != c.want {
				t.Errorf("%+v matches %d, want %d: %v", c.filter, r.Matched, c.want, err)
			}
		}
	})
}
