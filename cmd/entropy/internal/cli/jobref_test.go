package cli_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/jobref"
)

const generated = "20000001-0000-7000-8000-00000000abcd"

// jobList is a control plane that knows a fixed list of jobs.
type jobList struct {
	cli.Client
	jobs     []*entropy.Job
	requests int
}

func (s *jobList) ResolveJob(ctx context.Context, ref jobs.Ref) (jobs.Resolved, error) {
	return jobref.Resolver{Source: s, Now: time.Now}.Resolve(ctx, ref)
}

func (s *jobList) Job(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
	s.requests++
	if _, _, short := core.Shortened(string(id)); short && strings.HasPrefix(generated, string(id)) {
		id = generated
	}
	if i := slices.IndexFunc(s.jobs, func(j *entropy.Job) bool { return j.ID == id }); i >= 0 {
		return s.jobs[i], nil
	}
	return nil, entropy.Errorf(entropy.CodeNotFound, "job %s not found", id)
}

func (s *jobList) Jobs(_ context.Context, f entropy.JobFilter) (page entropy.JobPage, err error) {
	s.requests++
	for _, j := range s.jobs {
		if f.Selects(j) && (j.Array == nil || f.Number != 0) {
			page.Jobs = append(page.Jobs, j)
		}
	}
	return page, nil
}

func TestResolveJob(t *testing.T) {
	named := func(id entropy.JobID, number uint64, name string) *entropy.Job {
		return &entropy.Job{ID: id, Number: number, Spec: entropy.JobSpec{Name: name}}
	}
	s := &jobList{jobs: []*entropy.Job{
		named(generated, 1, "two words"), named("a", 2, "twice"), named("b", 3, "twice"), named("2", 4, "a"),
		named("arr", 5, "sweep"), named("arr.0", 6, "sweep"), named("arr.3", 7, "sweep"), named("late", 20000001, "1"),
	}}
	s.jobs[4].Array = new(jobs.ArraySummary)
	s.jobs[5].Spec.Array, s.jobs[6].Spec.Array = &entropy.ArrayMember{Of: "arr"}, &entropy.ArrayMember{Of: "arr", Index: 3}
	for ref, want := range map[string]string{
		"a": "a", "1": generated, "#2": "a", "5": "arr", "5.3": "arr.3", "#5.3": "arr.3", "5_3": "arr.3", "5_0": "arr.0", "3_1": "3_1", "7": "arr.3",
		"2":        "2 entropy: warning: 2 is both a job ID and a job number; using the ID (for the number, write '#2')\n",
		"20000001": "late", "20000001-0": generated, "two words": generated, "sweep": "arr",
		"99": "99", "3.1": "3.1", "03": "03", "nothing": "nothing",
		"twice": "conflict", "#99": "not_found", "../etc": "invalid", "": "invalid",
	} {
		var stderr strings.Builder
		id, err := (&cli.App{Stderr: &stderr, Env: func(string) string { return "" }, Now: time.Now}).ResolveJob(t.Context(), s, ref)
		got := strings.TrimSuffix(string(id)+" "+stderr.String(), " ")
		if err != nil {
			got = string(entropy.ErrorCode(err))
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", ref, got, want)
		}
	}
}

func (*jobList) Session(context.Context) (core.SessionInfo, error) {
	return core.SessionInfo{Role: core.RolePerson, Name: "ann"}, nil
}

func TestLastAndRetriedNames(t *testing.T) {
	job := func(id, retryOf entropy.JobID, name, user string) *entropy.Job {
		return &entropy.Job{ID: id, Principal: "person:" + user, Spec: entropy.JobSpec{Name: name, RetryOf: retryOf}}
	}
	scheduled, member := job("cron", "", "", "ann"), job("arr.0", "", "sweep", "ann")
	scheduled.Spec.Labels, member.Spec.Array = map[string]string{schedules.LabelSchedule: "nightly"}, &entropy.ArrayMember{Of: "arr"}
	s := &jobList{jobs: []*entropy.Job{job("other", "", "", "bob"), scheduled,
		job("c", "b", "chain", "ann"), job("b", "a", "chain", "ann"), job("a", "", "chain", "ann"),
		job("q", "gone", "pruned", "ann"), job("p", "gone", "pruned", "ann"), job("again", "arr.0", "sweep", "ann"), member}}
	check := func(ref string, want entropy.JobID) {
		t.Helper()
		if id, err := (&cli.App{Env: func(string) string { return "" }, Now: time.Now}).ResolveJob(t.Context(), s, ref); id != want || err != nil {
			t.Errorf("%s: got %q, %v; want %s", ref, id, err, want)
		}
	}
	for ref, want := range map[string]entropy.JobID{"last": "c", "last.7": "c.7", "chain": "c", "pruned": "q", "sweep": "arr"} {
		check(ref, want)
	}
	s.jobs = append(s.jobs, job("named", "", "last", "bob"))
	check("last", "named")
}

// pagedList lists one job per page.
type pagedList struct{ jobList }

func (s *pagedList) Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	page, err := s.jobList.Jobs(ctx, f)
	if page.Jobs = page.Jobs[len(f.Cursor):]; len(page.Jobs) > 1 {
		page.Jobs, page.Next = page.Jobs[:1], f.Cursor+"+"
	}
	return page, err
}

func (s *pagedList) ResolveJob(ctx context.Context, ref jobs.Ref) (jobs.Resolved, error) {
	return jobref.Resolver{Source: s, Now: time.Now}.Resolve(ctx, ref)
}

func TestSharedName(t *testing.T) {
	s := new(pagedList)
	for i := range 100 {
		s.jobs = append(s.jobs, &entropy.Job{ID: entropy.JobID(fmt.Sprint("j", i)), Principal: "person:ann", State: entropy.Failed, Spec: entropy.JobSpec{Name: "x"}})
	}
	s.jobs[0].Principal, s.jobs[0].State, s.jobs[1].State = "person:bob", entropy.Running, entropy.Running
	a := &cli.App{Stderr: new(strings.Builder), Env: func(string) string { return "" }, Now: time.Now}
	if id, err := a.ResolveJob(t.Context(), s, "x"); id != "j1" || err != nil || s.requests > 6 {
		t.Errorf("got %q, %v in %d requests; want j1 in at most 6", id, err, s.requests)
	}
	s.jobs[99].State = entropy.Pending
	if _, err := a.ResolveJob(t.Context(), s, "x"); entropy.ErrorCode(err) != entropy.CodeConflict || !strings.Contains(err.Error(), "j99") {
		t.Errorf("got %v; want a conflict that names the unfinished j99", err)
	}
}
