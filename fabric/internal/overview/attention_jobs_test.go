package overview

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/problems"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// queueLab is a fake service with a real journal. It reports that jobs whose IDs start with "never" can never run.
type queueLab struct {
	entropy.Service
	journal   *journal.Journal
	explained int
}

func (l *queueLab) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	return l.journal.Job(ctx, id)
}

func (l *queueLab) Explain(_ context.Context, id entropy.JobID) (entropy.Explanation, error) {
	l.explained++
	return entropy.Explanation{Never: strings.HasPrefix(string(id), "never"), Summary: "no such worker"}, nil
}

// submit stores n jobs, and lets the function vary modify each one first.
func (l *queueLab) submit(t *testing.T, tenant, name string, n int, vary func(i int, s *jobs.Submit)) {
	t.Helper()
	changes := make([]core.Change, n)
	for i := range changes {
		j := &entropy.Job{ID: entropy.JobID(fmt.Sprint(name, i))}
		cmd := jobs.Submit{Spec: entropy.JobSpec{Name: name, Tenant: tenant, Command: []string{"true"}}}
		vary(i, &cmd)
		check := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		var err error
		cmd.SpecHash, err = cmd.Spec.SpecHash()
		check(err)
		d, err := j.Decide(cmd, time.Now())
		check(err)
		next, err := j.Next(d.Events)
		check(err)
		changes[i] = core.Change{Entity: core.Entity(entropy.KindJob, string(j.ID)), Before: j, State: next}
		for k := range d.Events {
			e, err := d.Events[k].Envelope()
			check(err)
			changes[i].Events = append(changes[i].Events, e)
		}
	}
	if _, err := l.journal.Append(t.Context(), changes...); err != nil {
		t.Fatal(err)
	}
}

// proves O-2, S-1: a job that can never run is reported to its user, even if many held and runnable jobs are ahead of
// it in the queue.
func TestNeverBehindALongQueue(t *testing.T) {
	j, err := journal.Open(t.Context(), journal.Config{Path: filepath.Join(t.TempDir(), "journal.db")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = j.Close() })
	l := &queueLab{journal: j}
	summary := []jobs.Waiting{{Never: true, Job: "never-bob0", Jobs: 9, Text: "no such worker"}}
	o := New(Config{Service: l, Journal: j.Reader})
	check := func(cut bool, want ...string) {
		t.Helper()
		s := &survey{Overview: o, tenant: "ann"}
		for _, w := range summary {
			s.list.Open = append(s.list.Open, problems.Problem{Waiting: &w})
		}
		err := s.unrunnable(t.Context())
		var got []string
		for _, c := range s.Concerns {
			got = append(got, c.Title)
		}
		if !slices.Equal(got, want) || cut != (err != nil) {
			t.Errorf("%q, %v; want %q", got, err, want)
		}
	}
	own := func(i int, s *jobs.Submit) { s.Spec.Require = map[string]string{"host": fmt.Sprint(s.Spec.Name, i)} }
	l.submit(t, "bob", "never-bob", 1, own)
	l.submit(t, "ann", "never-held", 60, func(i int, s *jobs.Submit) { own(i, s); s.Hold = true })
	l.submit(t, "ann", "healthy", 60, func(i int, s *jobs.Submit) { s.Spec.ConcurrencyKey = fmt.Sprint("key", i) })
	if check(false); l.explained != 1 {
		t.Errorf("%d jobs were explained, want one for all healthy jobs", l.explained)
	}
	l.submit(t, "ann", "never", 2, own)
	const both = "never and 1 other job can never run"
	check(false, both)
	l.submit(t, "ann", "varied", maxExplained, own)
	summary = append(summary, jobs.Waiting{Never: true, Job: "varied999", Jobs: 9, Text: "another reason"})
	check(true, both, "varied can never run")
}

// failedJobs is a service whose jobs have all failed.
type failedJobs struct{ entropy.Service }

func (failedJobs) Job(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
	return &entropy.Job{ID: id, State: entropy.Failed}, nil
}

// The scheduler's summary can lag behind the journal.
func TestAnEndedJobIsNotListedAsUnrunnable(t *testing.T) {
	s := &survey{Overview: New(Config{Service: failedJobs{}})}
	s.list.Open = []problems.Problem{{Waiting: &jobs.Waiting{Never: true, Job: "a", Jobs: 1}}}
	if err := s.unrunnable(t.Context()); err != nil || len(s.Concerns) > 0 {
		t.Errorf("%+v, %v", s.Concerns, err)
	}
}

func TestRejectedMessagesStayInTheirTenant(t *testing.T) {
	now := time.Now()
	o := New(Config{Kinds: func() []service.Concern {
		return []service.Concern{{Key: "rejected:ann/cart", At: &now, Job: &entropy.Job{Spec: entropy.JobSpec{Tenant: "ann"}}}}
	}})
	for tenant, want := range map[string]int{"": 1, "ann": 1, "bob": 0} {
		s := &survey{Overview: o, tenant: tenant}
		if err := s.kinds(t.Context()); err != nil || len(s.Concerns) != want {
			t.Errorf("tenant %q sees %d concerns, want %d: %v", tenant, len(s.Concerns), want, err)
		}
	}
}
