package actors

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/dirwait"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

var _ jobs.BatchService = (*System)(nil)

const (
	// probeTimeout is how long workers have to report whether they can see a directory. Once enough workers for the job
	// have confirmed that they can, the remaining ones get only probeGrace more.
	probeTimeout = 5 * time.Second
	probeGrace   = 250 * time.Millisecond
	// maxProbed bounds the workers that one probe asks. Any worker checks again before it runs the job.
	maxProbed = jobs.MaxMembers
)

// ProbeDirectory implements jobs.BatchService.
func (s *System) ProbeDirectory(ctx context.Context, p jobs.DirectoryProbe) (jobs.DirectoryReport, error) {
	report := jobs.DirectoryReport{Workers: []jobs.DirectoryAccess{}, NoRequeue: s.policy.Load().NoRequeue, Lasting: true, Here: true}
	if len(p.Needs) > jobs.MaxAlternatives {
		return report, entropy.Errorf(entropy.CodeInvalid, "needs has %d alternatives, at most %d are allowed", len(p.Needs), jobs.MaxAlternatives)
	}
	workers := s.toProbe(&p)
	if p.Dir.Inode == 0 { // without an inode, workers cannot tell whether they see the same directory
		return report, nil
	}
	if err := p.Dir.Validate(); err != nil {
		return report, err
	}
	workers = workers[:min(len(workers), maxProbed)]
	r, err := s.gate.Begin(ctx, true)
	if err != nil {
		return report, err
	}
	question := &jobs.DirectoryProbe{Dir: p.Dir, Submitter: r.Owner()}
	if slices.ContainsFunc(workers, s.needsAccounts) {
		job := jobs.Assignment{Submitter: r.Owner(), Spec: entropy.JobSpec{Tenant: core.PrincipalFrom(ctx).Within()}}
		question.Account = s.accounts.Fill(ctx, []jobs.Assignment{job})[0].Account
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	answers := make(chan *jobs.DirectoryAccess, len(workers))
	for _, w := range workers {
		go func() { answers <- s.probe(ctx, w, question) }()
	}
	missing := max(p.Nodes, 1)
	for range workers {
		a := <-answers
		if a == nil {
			continue
		}
		s.noteAccess(dirwait.Key{Owner: r.Owner(), Path: p.Dir.Path, Inode: p.Dir.Inode}, a)
		if report.Workers = append(report.Workers, *a); a.Problem == "" {
			if missing--; missing == 0 {
				defer time.AfterFunc(probeGrace, cancel).Stop()
			}
		}
	}
	slices.SortFunc(report.Workers, func(a, b jobs.DirectoryAccess) int { return cmp.Compare(a.Worker, b.Worker) })
	return report, nil
}

// toProbe returns the workers that could take the job now, in random order.
func (s *System) toProbe(p *jobs.DirectoryProbe) (list []entropy.WorkerID) {
	spec := &entropy.JobSpec{AnyOf: p.Needs, Batch: new(entropy.Batch)}
	for _, w := range s.registry.List() {
		if w.Schedulable() && w.Offers(spec) && !slices.Contains(p.Exclude, w.ID) {
			list = append(list, w.ID)
		}
	}
	rand.Shuffle(len(list), func(i, k int) { list[i], list[k] = list[k], list[i] })
	return list
}

// probe sends a directory probe to one worker. It returns nil if the worker did not answer.
func (s *System) probe(ctx context.Context, w entropy.WorkerID, p *jobs.DirectoryProbe) *jobs.DirectoryAccess {
	s.scheduler.Tell(scheduler.Withdraw{Worker: w}) // wake a dormant worker by ending its long poll for jobs
	conn, err := s.tunnels.Open(ctx, w, jobs.TunnelOrder{Probe: p})
	if err != nil {
		return nil
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	answer := &jobs.DirectoryAccess{Worker: w}
	in := json.NewDecoder(io.LimitReader(conn, 1<<13))
	if in.Decode(&answer.Problem) != nil {
		return nil
	}
	if answer.Problem != "" {
		_ = in.Decode(&answer.Temporary) // without it, the problem counts as permanent
	}
	return answer
}
