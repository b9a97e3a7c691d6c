package live

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// shortJobs writes the events of short jobs into a ledger. The jobs are assigned through grants, which let a worker
// queue them and start them by itself.
type shortJobs struct {
	*rig
	at   time.Time
	last int
}

// newShortJobs returns a ledger with a queued job and 1,000 that have succeeded.
func newShortJobs(t *testing.T) *shortJobs {
	s := &shortJobs{rig: newRig(t, settings()), at: day0}
	s.submit()
	s.run(1000, entropy.JobSucceeded)
	return s
}

func (s *shortJobs) event(after time.Duration, typ, attrs string) {
	s.at = s.at.Add(after)
	e := step(ownSystem, fmt.Sprint("job:", s.last), "", "", s.at)
	e.Type, e.Tags, e.Attrs = typ, nil, []byte(attrs)
	s.ledger.put(s.t, s.at, e)
	s.ledger.rows[len(s.ledger.rows)-1].Origin = journalOrigin
}

func (s *shortJobs) submit() {
	s.last++
	s.event(time.Millisecond, entropy.JobSubmitted, `{"spec":{"name":"short"},"state":"pending"}`)
}

func (s *shortJobs) grant(after time.Duration) {
	s.event(after, entropy.JobAssigned, `{"assignment_id":"a","worker_id":"w","grant":{"pool":1,"slots":4}}`)
}

func (s *shortJobs) start() {
	s.submit()
	s.grant(time.Millisecond)
	s.event(time.Millisecond, jobs.JobStarted, `{}`)
}

func (s *shortJobs) run(n int, end string) {
	for range n {
		s.start()
		s.event(50*time.Millisecond, end, `{"reason":"exit"}`)
	}
	s.drain(s.at)
}

// found lets a minute pass, and returns the deviations of a channel. It also checks that a replay of the ledger finds
// the same deviations.
func (s *shortJobs) found(channel string) []entropy.Deviation {
	s.at = s.at.Add(time.Minute)
	s.tick(s.at)
	again := newRig(s.t, settings())
	for _, row := range s.ledger.rows {
		if row.Origin == journalOrigin {
			row.Row = uint64(len(again.ledger.rows) + 1)
			again.ledger.rows = append(again.ledger.rows, row)
		}
	}
	again.tick(s.at)
	ids := func(r *rig) []string { return slices.Sorted(maps.Keys(r.ledger.all(s.t, analysis.EntropyDeviation))) }
	if got, want := ids(again), ids(s.rig); !slices.Equal(got, want) {
		s.t.Errorf("a replay finds %v, want %v", got, want)
	}
	return s.deviations(channel)
}

func TestShortJobsAreObservedOnce(t *testing.T) {
	s := newShortJobs(t)
	before := s.engine.events
	s.run(100, entropy.JobSucceeded)
	if n := s.engine.events - before; n != 300 { // three per job: for its queue, its worker and its name
		t.Errorf("%d observations of 100 jobs", n)
	}
	if found := s.found(""); len(found) > 0 {
		t.Errorf("found %+v", found)
	}
}

// A sleeping actor is not late, however quickly the jobs of its name have ended so far.
func TestASleepingActorIsNotMissed(t *testing.T) {
	s := newShortJobs(t)
	s.run(1, jobs.JobSlept)
	for _, sleep := range []time.Duration{time.Second, time.Second, time.Hour} {
		s.event(sleep, jobs.JobEligible, `{}`)
		s.grant(time.Millisecond)
		s.event(time.Millisecond, jobs.JobStarted, `{}`)
		s.event(50*time.Millisecond, jobs.JobSlept, `{}`)
	}
	if found := s.found(analyzer.Missing); len(found) > 0 {
		t.Errorf("found %+v", found)
	}
}

func TestAShortJobThatHangsIsMissed(t *testing.T) {
	testenv.SkipUnderRace(t)
	for name, then := range map[string]func(*shortJobs){
		"as the last": func(*shortJobs) {},
		"among others": func(s *shortJobs) {
			s.tick(s.at.Add(20 * time.Second))
			s.at = s.at.Add(20 * time.Second)
			s.run(300, entropy.JobSucceeded)
		},
		"for a while": func(s *shortJobs) { s.event(5*time.Second, entropy.JobSucceeded, `{}`) },
	} {
		s := newShortJobs(t)
		s.start()
		started := s.at
		then(s)
		if found := s.found(analyzer.Missing); len(found) == 0 || found[0].Step != "started" || !found[0].Window.From.Equal(started) {
			t.Errorf("%s: found %+v", name, found)
		}
	}
}

func TestFailingShortJobsAreFound(t *testing.T) {
	s := newShortJobs(t)
	s.run(200, entropy.JobFailed)
	if found := s.found(analyzer.Outcome); len(found) == 0 || len(s.deviations(analyzer.Unseen)) == 0 {
		t.Errorf("found %+v", s.deviations(""))
	}
}

func TestGrantsMayWaitAndReturn(t *testing.T) {
	s := newShortJobs(t)
	for i := range 200 {
		s.submit()
		s.grant(time.Millisecond)
		for range i % 3 {
			s.event(time.Second, entropy.JobReleased, `{"assignment_id":"a","worker_id":"w","cause":"returned"}`)
			s.grant(time.Duration(i) * time.Second)
		}
		s.event(4*time.Second, jobs.JobStarted, `{}`)
		s.event(50*time.Millisecond, entropy.JobSucceeded, `{}`)
	}
	if found := s.found(""); len(found) > 0 {
		t.Errorf("found %+v", found)
	}
}

// A hung job is hidden from the list of alarms, but must still produce a "missing" deviation, because the rule
// restart-late-job matches that.
func TestCanceledJobsRaiseNoAlarmAndHungOnesOnlyForRules(t *testing.T) {
	s := newShortJobs(t)
	for range 600 {
		s.submit()
		s.event(time.Millisecond, entropy.JobCanceled, `{}`)
	}
	s.run(20, entropy.JobCanceled)
	s.start()
	found := slices.DeleteFunc(s.found(""), func(d entropy.Deviation) bool { return !d.Bounded })
	if len(found) != 1 || found[0].Channel != analyzer.Missing || found[0].CaseID() != fmt.Sprint("job/", s.last) {
		t.Errorf("found %+v", found)
	}
	if open := s.engine.book.list(entropy.DeviationFilter{Bounded: true, Open: true}); len(open) > 0 {
		t.Errorf("open: %+v", open)
	}
}

func TestAlarmsNameTheirTenantAndWorker(t *testing.T) {
	testenv.SkipUnderRace(t)
	for want, tenants := range map[string][]string{"a": {"a"}, "default": {""}, "": {"a", "b"}} {
		s := newShortJobs(t)
		for i := range 10 {
			s.last++
			s.event(time.Second, entropy.JobSubmitted, fmt.Sprintf(`{"spec":{"name":"short","tenant":%q},"number":%d}`, tenants[i%len(tenants)], s.last))
			s.grant(time.Millisecond)
			s.event(time.Millisecond, jobs.JobStarted, `{}`)
			s.event(50*time.Millisecond, entropy.JobFailed, `{"reason":"exit"}`)
		}
		found := s.found(analyzer.Outcome)
		if len(found) != 1 {
			t.Fatalf("found %+v", found)
		}
		if why := fmt.Sprint(found[0].Why); strings.Contains(why, "all tenants' jobs") != (len(tenants) > 1) {
			t.Errorf("jobs of %q: %s", tenants, why)
		}
		if tags := s.ledger.all(t, analysis.EntropyDeviation)[found[0].ID].Tags; tags["tenant"] != want || tags["worker"] != "w" {
			t.Errorf("jobs of %q: tags %v", tenants, tags)
		}
		for _, tenant := range []string{"a", "b", "default"} {
			if n := len(s.engine.book.listFor(tenant, entropy.DeviationFilter{Channel: analyzer.Outcome})); (n > 0) != (tenant == want) {
				t.Errorf("jobs of %q: %s sees %d alarms", tenants, tenant, n)
			}
		}
	}
}

func TestAnotherTenantsSuccessesAreNoRecovery(t *testing.T) {
	testenv.SkipUnderRace(t)
	for succeeds, want := range map[string]string{"a": analyzer.EndedNormal, "b": analyzer.EndedGivenUp} {
		s := newShortJobs(t)
		run := func(n int, tenant, end, attrs string) {
			for range n {
				s.last++
				s.event(time.Second, entropy.JobSubmitted, fmt.Sprintf(`{"spec":{"name":"short","tenant":%q},"number":%d}`, tenant, s.last))
				s.grant(time.Millisecond)
				s.event(time.Millisecond, jobs.JobStarted, `{}`)
				s.event(50*time.Millisecond, end, attrs)
			}
		}
		run(10, "a", entropy.JobFailed, `{"reason":"exit"}`)
		run(100, succeeds, entropy.JobSucceeded, `{}`)
		if found := s.found(analyzer.Outcome); len(found) != 1 || found[0].Ended != want {
			t.Errorf("after successes of %s: %+v", succeeds, found)
		}
	}
}
