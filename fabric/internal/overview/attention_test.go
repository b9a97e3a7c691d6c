package overview

import (
	"cmp"
	"context"
	"strconv"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// paged is a fake service that returns one lost job or one action per page. Only the last action belongs to the user ann.
type paged struct {
	entropy.Service
	pages int
}

func (p paged) next(cursor string) (string, error) {
	n, err := strconv.Atoi(cmp.Or(cursor, "1"))
	if n == p.pages {
		return "", err
	}
	return strconv.Itoa(n + 1), err
}

func (p paged) Jobs(_ context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	next, err := p.next(f.Cursor)
	return entropy.JobPage{Next: next, Jobs: []*entropy.Job{{Attempts: []entropy.Attempt{{WorkerID: "w1"}}}}}, err
}

func (p paged) Actions(ctx context.Context, f entropy.ActionFilter) (entropy.ActionPage, error) {
	next, err := p.next(f.Cursor)
	a := &actions.Action{Principal: "person:bob"}
	if next == "" {
		a.Principal = core.PrincipalFrom(ctx).String()
	}
	return entropy.ActionPage{Next: next, Actions: []*actions.Action{a}}, err
}

// proves O-2: lost jobs and approvals are found on later pages, and a truncated list is reported as such
func TestAttentionFollowsCursors(t *testing.T) {
	ctx := core.WithPrincipal(t.Context(), core.Principal{Role: core.RolePerson, Level: core.RoleUser, Name: "ann", Tenant: "ann"})
	s := &survey{Overview: New(Config{Service: paged{pages: maxPages}}), tenant: "ann"}
	if err := cmp.Or(s.stuck(ctx), s.approvals(ctx)); err != nil || len(s.Concerns) != 2 || s.Concerns[0].Count != maxPages {
		t.Errorf("%+v, %v", s.Concerns, err)
	}
	s = &survey{Overview: New(Config{Service: paged{pages: maxPages + 1}}), tenant: "ann"}
	if s.stuck(ctx) == nil || s.approvals(ctx) == nil || len(s.Concerns) != 1 {
		t.Errorf("lists that were cut: %+v", s.Concerns)
	}
}

func TestAQuietArrayIsOneConcern(t *testing.T) {
	var idle []*entropy.Job
	for i := range maxOfKind + 1 {
		idle = append(idle, &entropy.Job{ID: entropy.MemberID("a", i), Spec: entropy.JobSpec{Array: &entropy.ArrayMember{Of: "a"}}, Activity: new(jobs.Activity)})
	}
	idle = append(idle, &entropy.Job{ID: "single", Activity: new(jobs.Activity)})
	s := &survey{Overview: New(Config{Idle: func() []*entropy.Job { return idle }}), tenant: jobs.DefaultTenant}
	if err := s.idle(t.Context()); err != nil || len(s.Concerns) != 2 || s.Concerns[0].Count != maxOfKind+1 || s.Omitted > 0 {
		t.Errorf("%+v, %v", s.Concerns, err)
	}
}
