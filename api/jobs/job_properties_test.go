package jobs_test

import (
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves J-1, J-2, J-3, J-4, J-6, J-7, P-2
func TestJobProperties(t *testing.T) {
	testenv.SkipUnderRace(t)
	rapid.Check(t, func(t *rapid.T) {
		r := newRandomJob(rapidChooser{t})
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			r.step(t)
			if r.pick(4) == 0 {
				r.reload(t)
			}
		}
		r.replay(t)
	})
}

// This test checks the properties of TestJobProperties on more random jobs than the rapid library tries, with fixed seeds.
// proves J-1, J-2, J-3, J-4, J-6, J-7, P-2
func TestJobPropertiesSeeded(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	seen := make(map[string]int)
	for seed := range uint64(1100) {
		r := newRandomJob(seededChooser{rand.New(rand.NewPCG(seed, 2))})
		if seed >= 800 {
			r.asActor()
		}
		r.seen = func(e jobs.JobEvent) { seen[e.Type]++ }
		for range 60 {
			r.step(t)
			if r.pick(4) == 0 {
				r.reload(t)
			}
		}
		r.replay(t)
	}
	for _, typ := range jobs.JobEventTypes {
		named := typ == jobs.JobTurnsCommitted || typ == jobs.JobEffectsDelivered || typ == jobs.JobParked // only named actors have these
		if seen[typ] < 5 && !named && typ != jobs.JobMemberEnded {                                         // TestMembersProperties covers JobMemberEnded
			t.Errorf("%s happened %d times in 1,100 lives", typ, seen[typ])
		}
	}
}

// This test checks the properties of TestJobProperties on jobs with so many attempts that the oldest are dropped.
// proves J-4, J-6 beyond MaxAttemptsKept
func TestJobPropertiesLongLives(t *testing.T) {
	testenv.SkipUnderRace(t)
	forgotten, returned := 0, 0
	for seed := range uint64(25) {
		r := newRandomJob(seededChooser{rand.New(rand.NewPCG(seed, 1))})
		r.patient = true
		r.spec.NotAfter, r.spec.QueueTimeout = nil, 0
		r.spec.Retry = jobs.RetryPolicy{MaxAttempts: 1000, MaxLosses: 1000}
		r.hash = must(r.spec.SpecHash())
		r.seen = func(e jobs.JobEvent) {
			if j := r.job; e.Attrs.AssignmentID == j.LastAcked && (e.Type == jobs.JobReattached || e.Attrs.Late) && j.Attempt > jobs.MaxAttemptsKept {
				returned++
			}
		}
		for range 250 {
			r.step(t)
		}
		r.replay(t)
		if r.job.Attempt > jobs.MaxAttemptsKept {
			forgotten++
		}
	}
	if forgotten < 25/3 || returned < 25/10 {
		t.Errorf("only %d jobs outlived their record of attempts, %d came back after that", forgotten, returned)
	}
}
