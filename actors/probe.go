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
	"github.com/entropy-fabric/entropy/actors/internal/lockname"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

var _ entropy.BatchService = (*System)(nil)

const (
	// probeTimeout is how long workers have to answer a directory probe, and probeGrace how long the
	// others have once enough of them see the directory.
	probeTimeout = 5 * time.Second
	probeGrace   = 250 * time.Millisecond
	// maxProbed bounds the workers that one probe asks. Any worker checks again before it runs the job.
	maxProbed = entropy.MaxMembers
)

// ProbeDirectory implements entropy.BatchService.
func (s *System) ProbeDirectory(ctx context.Context, p entropy.DirectoryProbe) (entropy.DirectoryReport, error) {
	report := entropy.DirectoryReport{Workers: []entropy.DirectoryAccess{}, NoRequeue: s.policy.Load().NoRequeue, Lasting: true}
	if len(p.Needs) > entropy.MaxAlternatives {
		return report, entropy.Errorf(entropy.CodeInvalid, "needs has %d alternatives, at most %d are allowed", len(p.Needs), entropy.MaxAlternatives)
	}
	workers := s.toProbe(&p)
	report.Outdated = slices.DeleteFunc(slices.Sorted(slices.Values(workers)), func(w entropy.WorkerID) bool { return !s.outdatedForBatch(w) })
	if p.Dir.Inode == 0 { // there is nothing to compare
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
	question := &entropy.DirectoryProbe{Dir: p.Dir, Submitter: r.Owner()}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	answers := make(chan *entropy.DirectoryAccess, len(workers))
	for _, w := range workers {
		go func() { answers <- s.probe(ctx, w, question) }()
	}
	missing := max(p.Nodes, 1)
	for range workers {
		a := <-answers
		if a == nil {
			continue
		}
		if report.Workers = append(report.Workers, *a); a.Problem == "" {
			if missing--; missing == 0 {
				defer time.AfterFunc(probeGrace, cancel).Stop()
			}
		}
	}
	slices.SortFunc(report.Workers, func(a, b entropy.DirectoryAccess) int { return cmp.Compare(a.Worker, b.Worker) })
	return report, nil
}

// toProbe returns the workers that could take the job now, in random order.
func (s *System) toProbe(p *entropy.DirectoryProbe) (list []entropy.WorkerID) {
	spec := &entropy.JobSpec{AnyOf: p.Needs, Batch: new(entropy.Batch)}
	for _, w := range s.registry.List() {
		if w.Schedulable() && w.Offers(spec) && !slices.Contains(p.Exclude, w.ID) {
			list = append(list, w.ID)
		}
	}
	rand.Shuffle(len(list), func(i, k int) { list[i], list[k] = list[k], list[i] })
	return list
}

// probe asks one worker. Nil means that it did not answer.
func (s *System) probe(ctx context.Context, w entropy.WorkerID, p *entropy.DirectoryProbe) *entropy.DirectoryAccess {
	s.scheduler.Tell(scheduler.Withdraw{Worker: w}) // it may rest; the end of its claim wakes it
	conn, err := s.tunnels.Open(ctx, w, entropy.TunnelOrder{Probe: p})
	if err != nil {
		return nil
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	answer := &entropy.DirectoryAccess{Worker: w}
	if json.NewDecoder(io.LimitReader(conn, 1<<13)).Decode(&answer.Problem) != nil {
		return nil
	}
	return answer
}

// outdatedForBatch reports whether a worker runs batch jobs as an earlier release does.
func (s *System) outdatedForBatch(id entropy.WorkerID) bool {
	w, _ := s.registry.Info(id)
	return w.Labels[entropy.LabelBatch] != "" && w.Labels[slurm.LabelLocks] == ""
}

// explainBatch adds what workers have said of a batch job's directory, and whether its worker is outdated.
func (s *System) explainBatch(j *entropy.Job, x *entropy.Explanation) {
	if j.Spec.Batch == nil || len(j.Attempts) == 0 {
		return
	}
	if w := j.LastAttempt().WorkerID; s.outdatedForBatch(w) {
		x.Notes = append(x.Notes, slurm.OutdatedWarning(string(w)))
	}
	switch _, last := j.Refusals(); {
	case last == nil || j.State == entropy.Running || j.State.Terminal():
	case slurm.IsLockWait(last.Message):
		x.Causes = slices.DeleteFunc(x.Causes, func(h entropy.Hurdle) bool { return h.Code != entropy.HurdleHeld })
		x.Causes = append(x.Causes, entropy.Hurdle{Code: entropy.HurdleLost, Text: last.Message})
		x.Summary = x.Causes[0].Text
	case j.Excludes(last.WorkerID):
		x.Notes = append(x.Notes, "worker "+string(last.WorkerID)+" refused it: "+last.Message)
	}
}

// withLostLocks returns the assignments with their LostLocks. It does not change list.
func (s *System) withLostLocks(ctx context.Context, list []entropy.Assignment) []entropy.Assignment {
	for i := range list {
		if names := lockname.Lost(&list[i], func(id entropy.JobID) (*entropy.Job, error) { return s.jobs.FindJob(ctx, id) }); names != nil {
			list = slices.Clone(list)
			list[i].LostLocks = names
		}
	}
	return list
}
