package actors

import (
	"context"
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// powerAlarms returns the alarms for a worker's evacuation and warnings. A completed evacuation raises no alarm
// if an operator requested it.
func powerAlarms(w *entropy.WorkerInfo) (all []service.Alarm) {
	if w.State != jobs.WorkerAlive {
		return nil
	}
	reason, report := w.EvacuationReason(), w.Evacuation
	switch done := report != nil && report.Done || report == nil && w.Running+w.Spooled == 0; { // no heartbeat may have reported it yet
	case reason == "":
	case !done:
		all = append(all, alarms.New(alarms.Evacuating, string(w.ID), "worker %s is being evacuated: %s", w.ID, reason))
	case w.Evacuating != "":
		all = append(all, alarms.New(alarms.Evacuated, string(w.ID), "worker %s is evacuated and takes no jobs: %s", w.ID, reason))
	}
	for _, warning := range w.Warnings {
		all = append(all, alarms.New(alarms.WorkerWarning, string(w.ID), "worker %s: %s", w.ID, warning))
	}
	return all
}

// hideEvacuatedJobs removes the job lists from the workers' evacuation reports if the caller is restricted to one
// tenant, because the lists may include other tenants' jobs.
func hideEvacuatedJobs(ctx context.Context, workers []entropy.WorkerInfo) []entropy.WorkerInfo {
	if core.PrincipalFrom(ctx).Within() == "" {
		return workers
	}
	for i := range workers {
		if report := workers[i].Evacuation; report != nil {
			c := *report
			c.Jobs, c.Omitted = nil, c.Omitted+len(c.Jobs)
			workers[i].Evacuation = &c
		}
	}
	return workers
}

// explainEvacuation adds the evacuations of a running job's workers to its explanation.
func (s *System) explainEvacuation(j *entropy.Job, x *entropy.Explanation) {
	if j.State != entropy.Running || j.Lease == nil {
		return
	}
	workers := []entropy.WorkerID{j.Lease.WorkerID}
	for _, m := range j.Members() {
		if m.WorkerID != j.Lease.WorkerID {
			workers = append(workers, m.WorkerID)
		}
	}
	fate := "unless the job finishes in time, it is requeued at no cost"
	if j.Spec.Retry.NoRetry {
		fate = "the job cannot be rerun (--no-retry), so it keeps running there"
	}
	for _, id := range workers {
		if w, ok := s.registry.Info(id); ok && w.EvacuationReason() != "" {
			text := fmt.Sprintf("worker %s is being evacuated (%s); %s", id, w.EvacuationReason(), fate)
			x.Causes = append(x.Causes, jobs.Hurdle{Code: jobs.HurdleEvacuation, Text: text})
			x.Summary = x.Causes[0].Text
		}
	}
}

// relaySaves asks rank 0 of a multi-node job to save a checkpoint if a rank on an evacuating worker is waiting
// for one. The worker repeats its report with every heartbeat, so errors can be ignored.
func (s *System) relaySaves(ctx context.Context, w entropy.WorkerID, report *jobs.Evacuation) {
	if report == nil {
		return
	}
	for _, e := range report.Jobs {
		if !e.AwaitsSave || e.State != jobs.EvacuatedRunning {
			continue
		}
		if j, err := s.jobs.Find(ctx, e.JobID); err == nil && j.Holder(e.AssignmentID) == w {
			s.registry.Save(j.Lease.WorkerID, jobs.SaveDirective{AssignmentID: j.Lease.AssignmentID, Evacuation: report.ID})
		}
	}
}

// releaseEvacuees is called when j has saved a checkpoint. If j is a multi-node job, members on workers that are being
// evacuated may have been waiting for that checkpoint. releaseEvacuees tells those workers to stop them.
func (s *System) releaseEvacuees(j *entropy.Job) {
	for _, m := range j.Members() {
		awaits := func(e jobs.EvacuatedJob) bool { return e.AwaitsSave && e.AssignmentID == m.AssignmentID }
		if w, ok := s.registry.Info(m.WorkerID); ok && w.Evacuation != nil && slices.ContainsFunc(w.Evacuation.Jobs, awaits) {
			s.registry.Stop(m.WorkerID, jobs.StopDirective{AssignmentID: m.AssignmentID, Reason: entropy.ReasonEvacuate})
		}
	}
}
