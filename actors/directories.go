package actors

import (
	"context"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy/actors/internal/dirwait"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// rechecksAtOnce limits the directories that are probed at the same time.
const rechecksAtOnce = 16

// noteAccess records a worker's answer to a probe. A permanent problem holds no job back, so that the worker refuses it.
func (s *System) noteAccess(k dirwait.Key, a *jobs.DirectoryAccess) {
	problem := ""
	if a.Temporary {
		problem = a.Problem
	}
	s.directories.Report(k, a.Worker, problem, s.cfg.Now())
}

// watchDirectories repeats the probes of the directories that jobs wait for, until ctx ends.
func (s *System) watchDirectories(ctx context.Context) {
	for retry.Sleep(ctx, dirwait.Interval) == nil {
		var all sync.WaitGroup
		for _, w := range s.directories.Due(rechecksAtOnce, s.cfg.Now()) {
			all.Go(func() { s.recheckDirectory(ctx, w) })
		}
		all.Wait()
	}
}

// recheckDirectory asks the workers that could not use a directory again, and notes whether any worker can take its jobs.
func (s *System) recheckDirectory(ctx context.Context, waiter dirwait.Waiter) {
	j, err := s.jobs.FindJob(ctx, waiter.Job)
	if err != nil || dirid.Placement(&j.Spec) == nil {
		return
	}
	p := dirid.Placement(&j.Spec)
	question := &jobs.DirectoryProbe{Dir: p.Dir, Parents: p.Parents, Submitter: j.Principal}
	if slices.ContainsFunc(waiter.Workers, s.needsAccounts) {
		question.Account = s.accounts.Fill(ctx, []jobs.Assignment{{JobID: j.ID, Submitter: j.Principal, Spec: j.Spec}})[0].Account
	}
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, w := range waiter.Workers {
		if info, _ := s.registry.Info(w); !info.Schedulable() {
			continue
		}
		all.Go(func() {
			if a := s.probe(limited, w, question); a != nil {
				s.noteAccess(waiter.Key, a)
			}
		})
	}
	all.Wait()
	if v, err := s.scheduler.Ask(ctx, scheduler.Explain{ID: j.ID}).Await(ctx); err == nil {
		hurdles := v.(*scheduler.Explained).Hurdles
		s.directories.SetStalled(waiter.Key, j.TenantName(), shipped.Name(j), len(hurdles) > 0 && hurdles[0].Code == dirwait.Hurdle)
	}
}
