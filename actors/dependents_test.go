package actors_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/reruns"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// pipeline is a random graph of jobs and arrays. A piece of work is a job with its retries, identified by the original job's ID.
type pipeline struct {
	*lab
	w     *node
	rng   *rand.Rand
	work  []entropy.JobID
	needs map[entropy.JobID][]entropy.JobID
	done  map[entropy.JobID]bool
}

func newPipeline(l *lab, seed uint64) *pipeline {
	p := &pipeline{l, l.worker("w"), rand.New(rand.NewPCG(seed, 0)), nil, map[entropy.JobID][]entropy.JobID{}, map[entropy.JobID]bool{}}
	var names []entropy.JobID
	parts := map[entropy.JobID][]entropy.JobID{}
	for i := range 6 {
		var after, needs []entropy.JobID
		for _, k := range p.rng.Perm(len(names))[:min(len(names), p.rng.IntN(3))] {
			after, needs = append(after, names[k]), append(needs, parts[names[k]]...)
		}
		id := entropy.JobID(fmt.Sprint("j", i))
		sub := entropy.Submission{ID: id, Spec: once(after...)}
		if sub.Spec.Name, parts[id] = string(id), []entropy.JobID{id}; p.rng.IntN(2) == 0 {
			sub.Array, parts[id] = &entropy.ArraySpec{Last: 2}, []entropy.JobID{id + ".0", id + ".1", id + ".2"}
			names, parts[id+".1"] = append(names, id+".1"), []entropy.JobID{id + ".1"}
		}
		for _, part := range parts[id] {
			p.work, p.needs[part] = append(p.work, part), needs
		}
		names = append(names, id)
		l.t.Log("submit", parts[id], "after", after)
		l.all(sub)
	}
	return p
}

func (p *pipeline) workOf(id entropy.JobID) entropy.JobID {
	if old := p.job(id).Spec.RetryOf; old != "" {
		return p.workOf(old)
	}
	return id
}

// step ends one job, if any is ready.
func (p *pipeline) step(code int) bool {
	if p.pass(tick); p.states()[entropy.Pending] == 0 {
		return false
	}
	work := p.workOf(p.w.end(code))
	p.t.Log(work, "exits with", code)
	if p.done[work] || slices.ContainsFunc(p.needs[work], func(id entropy.JobID) bool { return !p.done[id] }) {
		p.t.Fatalf("%s ran twice or too early; done: %v", work, p.done)
	}
	p.done[work] = code == 0
	return true
}

// failed returns an original job and its retries, newest first, if all of them have failed. Otherwise it returns nil.
func (p *pipeline) failed(work entropy.JobID) []*entropy.Job {
	p.pass(tick)
	all, err := pages.Collect(pages.Jobs(p.t.Context(), p.sys.Jobs, entropy.JobFilter{Name: p.job(work).Spec.Name}))
	p.wantCode(err, "")
	all = slices.DeleteFunc(all, func(j *entropy.Job) bool { return p.workOf(j.ID) != work })
	if slices.ContainsFunc(all, func(j *entropy.Job) bool { return j.State != entropy.Failed }) {
		return nil
	}
	return all
}

func (p *pipeline) retry(id entropy.JobID, dependents bool) {
	r := entropy.BulkRequest{Verb: entropy.VerbRetry, IDs: []entropy.JobID{id}, Dependents: dependents, Operation: entropy.Operation{ID: entropy.NewID()}}
	for range 2 { // repeat the request, as if the reply had been lost
		reply, err := p.sys.Bulk(p.t.Context(), r)
		if p.t.Log("retry", id, dependents, reply.Items, err); entropy.ErrorCode(err) != entropy.CodeConflict {
			p.wantCode(err, "")
		}
	}
}

// With any mix of retry methods, each job or one of its retries succeeds exactly once, after its dependencies.
func TestRetriesOfRandomPipelines(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	for seed := range testenv.Count(20, 400) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inLab(t, func(l *lab) {
				p, always := newPipeline(l, uint64(seed)), seed%2 == 0
				for range 30 {
					work := p.work[p.rng.IntN(len(p.work))]
					switch runs, choice := p.failed(work), p.rng.IntN(8); {
					case choice == 0:
						l.t.Log("recover", p.recover())
					case choice < 4 || runs == nil:
						p.step(min(1, p.rng.IntN(3)))
					case choice < 6:
						p.retry(runs[p.rng.IntN(len(runs))].ID, always || p.rng.IntN(2) == 0)
					default:
						p.retry(reruns.SubmittedAs(runs[p.rng.IntN(len(runs))]), always || p.rng.IntN(2) == 0)
					}
				}
				l.t.Log("recover", p.recover())
				for _, work := range p.work {
					if runs := p.failed(work); runs != nil && !always { // a retry without --dependents skipped this job
						p.retry(runs[0].ID, false)
					}
					for p.step(0) {
					}
					if !p.done[work] {
						l.t.Fatalf("%s never succeeded", work)
					}
				}
			})
		})
	}
}

func TestABulkRetryFollowsItsOwnRetries(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.worker("w")
		l.all(entropy.Submission{ID: "a", Spec: once()}, entropy.Submission{ID: "b", Spec: once("a"), Array: &entropy.ArraySpec{Last: 1}}, entropy.Submission{ID: "c", Spec: once("b")})
		w.end(1)
		l.pass(tick)
		_, err := l.sys.Bulk(l.t.Context(), entropy.BulkRequest{Verb: entropy.VerbRetry, Filter: entropy.JobFilter{States: []entropy.State{entropy.Failed}}})
		l.wantCode(err, "")
		if l.pass(tick); l.states()[entropy.Scheduled] != 3 {
			t.Errorf("jobs by state: %v", l.states())
		}
	})
}

func TestARetriedDependentKeepsWhatHeldItBack(t *testing.T) {
	for _, array := range []*entropy.ArraySpec{nil, {}} {
		inLab(t, func(l *lab) {
			w, later, expired := l.worker("w"), once("build"), once("build")
			l.all(entropy.Submission{ID: "build", Spec: once()})
			now := l.job("build").CreatedAt
			later.NotBefore, expired.NotAfter = new(now.Add(time.Hour)), new(now.Add(time.Second))
			l.all(entropy.Submission{ID: "held", Spec: once("build"), Hold: true, Array: array}, entropy.Submission{ID: "later", Spec: later, Array: array},
				entropy.Submission{ID: "expired", Spec: expired, Array: array})
			w.end(1)
			l.pass(tick)
			l.pass(2 * time.Second)
			l.wantRecovered(4)
			w.end(0)
			if l.pass(tick); len(w.claim(3)) > 0 {
				t.Errorf("array %t: a dependent has started; jobs by state: %v", array != nil, l.states())
			}
		})
	}
}
