package accounts_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/accounts"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

func open(store *memjournal.Store, uids string) *accounts.Registry {
	return &accounts.Registry{Journal: memjournal.Open(store), Now: time.Now, Policy: func() *entropy.Policy { return &entropy.Policy{UIDRange: uids} }}
}

func fill(r *accounts.Registry, submitter, tenant string) jobs.Assignment {
	return r.Fill(context.Background(), []jobs.Assignment{{Submitter: submitter, Spec: entropy.JobSpec{Tenant: tenant}}})[0]
}

func uid(r *accounts.Registry, user string) int { return fill(r, "person:"+user, "lab").Account.UID }

func TestOneAccountForEachUserAndTenant(t *testing.T) {
	store := memjournal.New()
	const four = "40000-40003"
	seen := map[int]bool{}
	for _, same := range [][]string{{"lab", "person:alice"}, {"lab", "person:lab"}, {"other", "person:alice"},
		{"lab", "admin:1", "admin:2", "admin:executor", "schedule:nightly", "tenant:lab", ""}} {
		first := fill(open(store, four), same[1], same[0]).Account.UID
		if seen[first] || first < 40000 || first > 40003 {
			t.Errorf("%v got UID %d after %v", same, first, seen)
		}
		seen[first] = true
		for _, submitter := range same[1:] {
			if got := fill(open(store, four), submitter, same[0]).Account.UID; got != first {
				t.Errorf("after a restart, %q has UID %d, want %d", submitter, got, first)
			}
		}
	}
	if a := fill(open(store, four), "person:bob", "lab"); a.Account != nil || !strings.Contains(a.AccountError, "widen --uid-range") {
		t.Errorf("in a full range: %+v, %q", a.Account, a.AccountError)
	}
	before := uid(open(store, four), "alice")
	if moved, widened := uid(open(store, ""), "alice"), uid(open(store, "30000-50000"), "alice"); moved < 2010000000 || widened != before {
		t.Errorf("UID %d became %d in the default range, and %d in a wider one", before, moved, widened)
	}
}

func TestRemovedUsersJobsKeepTheOldAccount(t *testing.T) {
	r := open(memjournal.New(), "")
	added := []time.Time{time.Unix(100, 0)}
	r.UsersAdded = func(string) []time.Time { return added }
	r.FindJob = func(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
		return &entropy.Job{CreatedAt: time.Unix(map[entropy.JobID]int64{"old": 150, "new": 200}[id], 0)}, nil
	}
	old := fill(r, "person:alice", "").Account.UID
	added = append(added, time.Unix(200, 0))
	got := r.Fill(t.Context(), []jobs.Assignment{{JobID: "old", Submitter: "person:alice"}, {JobID: "new", Submitter: "person:alice"},
		{JobID: "new", Submitter: "person:alice", Spec: entropy.JobSpec{Array: &entropy.ArrayMember{Of: "old"}}}})
	if got[0].Account.UID != old || got[1].Account.UID == old || got[2].Account.UID != old {
		t.Errorf("old UID %d; old job %+v, new job %+v, late member of an old array %+v", old, got[0].Account, got[1].Account, got[2].Account)
	}
}

func TestRestoreReusesNoUID(t *testing.T) {
	for uids, reports := range map[string]bool{"": false, "40000-40019": true} {
		var lost []jobs.Account
		for round := range 3 { // the original, and two restores of one empty backup
			r := open(memjournal.New(), uids)
			if reports {
				if err := r.Adopt(t.Context(), "w", lost); err != nil {
					t.Fatal(err)
				}
			}
			for i := range 6 {
				lost = append(lost, *fill(r, fmt.Sprint("person:u", round, "-", i), "lab").Account)
			}
			seen := map[int]bool{}
			for _, a := range lost {
				if got := uid(r, a.User); got != a.UID || seen[got] {
					t.Errorf("range %q, round %d: %+v now has UID %d; reused: %t", uids, round, a, got, seen[got])
				}
				seen[a.UID] = true
			}
		}
	}
}

func TestReportsChangeNoAccount(t *testing.T) {
	store := memjournal.New()
	alice := *fill(open(store, "40002-40002"), "person:alice", "lab").Account
	moved, stolen, foreign := alice, alice, jobs.Account{UID: 40001, Cluster: "other", Tenant: "lab", User: "bob"}
	moved.UID, stolen.User = 40000, "bob"
	r := open(store, "40000-40003")
	if err := r.Adopt(t.Context(), "w", []jobs.Account{moved, stolen, foreign, {}}); err != nil {
		t.Fatal(err)
	}
	if a, b := uid(r, "alice"), uid(r, "bob"); a != 40002 || b != 40003 {
		t.Errorf("alice has UID %d, and bob %d", a, b)
	}
}

type fullJournal struct{ accounts.Journal }

func (fullJournal) Append(context.Context, ...core.Change) (entropy.Position, error) {
	return entropy.Position{}, errors.New("disk full")
}

func TestNoAccountBeforeItIsDurable(t *testing.T) {
	r := open(memjournal.New(), "")
	r.Journal = fullJournal{r.Journal}
	for range 2 {
		if a := fill(r, "person:alice", "lab"); a.Account != nil || !strings.Contains(a.AccountError, "disk full") {
			t.Errorf("got %+v, %q", a.Account, a.AccountError)
		}
	}
}
