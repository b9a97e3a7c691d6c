package analysis

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/telemetry"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
	"github.com/entropy-fabric/entropy/internal/analysis/peers"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// remediesOn reports whether automatic remedies, such as quarantining a failing worker, are enabled by the policy or by
// default.
func (e *Engine) remediesOn() bool {
	p, _ := e.system.Policy(context.Background()) // reads memory and cannot fail
	return p.Remedies == service.RemediesOn || p.Remedies == "" && e.healsByDefault
}

// Remedies returns the value of Status.Remedies: whether fixes for faulty workers and stuck jobs are applied
// automatically, only suggested, or off.
func (e *Engine) Remedies() string {
	switch {
	case e.watch == nil || e.reflex == nil || !e.reflex.HasRemedies():
		return service.RemediesOff
	case e.remediesOn():
		return service.RemediesOn
	}
	return entropy.RemediesSuggest
}

// Brakes returns the current brakes, with which the scheduler holds jobs back from failing workers.
func (e *Engine) Brakes() *brake.Set { return e.healer.Brakes() }

// Resumed stops throttling jobs on a worker or GPU, because a user has put it back into service.
func (e *Engine) Resumed(w entropy.WorkerID, gpu *jobs.Device) { e.healer.Release(w, gpu) }

// maxStuckAlarms limits how many stuck jobs the status lists.
const maxStuckAlarms = 10

// HealingAlarms returns the alarms about faulty workers and stuck jobs, and one for each restriction on a worker, such
// as a quarantine. It includes only those that the caller may see.
func (e *Engine) HealingAlarms(ctx context.Context) (all []service.Alarm) {
	workers, _ := e.system.Workers(ctx) // reads memory and cannot fail
	open := e.healer.Alarms(core.PrincipalFrom(ctx).Within())
	for i := range workers {
		w := &workers[i]
		for _, r := range w.Restrictions {
			alarm := alarms.New(alarms.Restricted, fmt.Sprintf("%s/%s/%s", w.ID, r.Tenant, r.Kind), "worker %s is %s", w.ID, r.Describe(time.Now()))
			if i := slices.IndexFunc(open, func(a peers.Alarm) bool {
				return a.Worker == w.ID && a.Tenant == r.Tenant && remedies[a.Channel] == r.Kind
			}); i >= 0 {
				alarm.Hint = open[i].Advice
			}
			if w.State != jobs.WorkerLeft || alarm.Hint != "" { // advice about a worker's jobs still matters after it has left
				all = append(all, alarm)
			}
		}
		for _, a := range unremedied(w, open) {
			all = append(all, alarms.New(a.Channel, string(w.ID)+"/"+a.Tenant, "worker %s is %s", w.ID, describe(a)))
			all[len(all)-1].Hint = a.Advice
		}
	}
	stuck := slices.DeleteFunc(open, func(a peers.Alarm) bool { return a.Channel != analysis.ChannelStuck || a.Muted })
	for _, a := range stuck[:min(len(stuck), maxStuckAlarms)] {
		all = append(all, alarms.New(alarms.Stuck, string(a.Job), "job %s is stuck: %s", a.Label, a.Why))
	}
	if n := len(stuck) - maxStuckAlarms; n > 0 {
		all = append(all, alarms.New(alarms.Stuck, "", "%d more jobs are stuck", n))
	}
	return all
}

// remedies maps the type of an alarm (its channel) to the worker restriction that is applied in response.
var remedies = map[string]jobs.RestrictionKind{entropy.ChannelFailing: jobs.RestrictQuarantined, entropy.ChannelSlow: jobs.RestrictSlow}

// unremedied returns the open, unmuted alarms about w for which w has not been quarantined or marked slow.
func unremedied(w *entropy.WorkerInfo, open []peers.Alarm) (all []peers.Alarm) {
	for _, a := range open {
		if a.Worker == w.ID && !a.Muted && a.Channel != analysis.ChannelStuck && w.Restricted(remedies[a.Channel], a.Tenant) == nil {
			all = append(all, a)
		}
	}
	return all
}

func describe(a peers.Alarm) string {
	return fmt.Sprintf("%s for tenant %s: %s", a.Channel, a.Tenant, a.Why)
}

// Workers is like [entropy.Service.Workers], but adds to each worker the open alarms that have not led to a
// restriction, such as a quarantine.
func (e *Engine) Workers(ctx context.Context) ([]entropy.WorkerInfo, error) {
	workers, err := e.system.Workers(ctx)
	open := e.healer.Alarms(core.PrincipalFrom(ctx).Within())
	for i := range workers {
		for _, a := range unremedied(&workers[i], open) {
			workers[i].Alarms = append(workers[i].Alarms, describe(a))
		}
	}
	return workers, err
}

// Job is like [entropy.Service.Job], but adds the job's estimated times.
func (e *Engine) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	j, err := e.system.Job(ctx, id)
	return e.healer.WithExpected(ctx, j, true), err
}

// Listed adds the estimated duration and end time to j, which is at index n in a job list. Estimates are based on
// earlier runs of the job. For the first ten jobs, Listed waits for those runs to be loaded. The others get an estimate
// only if their runs are already in memory.
func (e *Engine) Listed(ctx context.Context, j *entropy.Job, n int) *entropy.Job {
	return e.healer.WithExpected(ctx, j, n < 10)
}

// Explain is like [entropy.Service.Explain], but adds the estimated times, and reports if the job is stuck.
func (e *Engine) Explain(ctx context.Context, id entropy.JobID) (entropy.Explanation, error) {
	x, err := e.system.Explain(ctx, id)
	if err != nil {
		return x, err
	}
	j, err := e.Job(ctx, id)
	if err != nil {
		return x, err
	}
	if x.State == entropy.Canceled {
		adviseNamed(&x, j)
		return x, nil
	}
	if x.State == entropy.Succeeded {
		x.Notes = append(slices.Clip(x.Notes), e.doubts(j)...)
		return x, nil
	}
	x.Expected = j.Expected
	if why := e.healer.Stuck(id); why != "" && !j.PreemptRequested && !j.CancelRequested {
		x.Summary = "it seems stuck: " + why
		x.Causes = slices.Insert(x.Causes, 0, jobs.Hurdle{Code: jobs.HurdleStuck, Text: x.Summary,
			Fix: fmt.Sprintf("entropy cancel %[1]s; entropy retry %[1]s", id)})
	}
	adviseNamed(&x, j)
	x.Notes = append(slices.Clip(x.Notes), j.Remedied()...)
	if a := j.LastAttempt(); a != nil {
		for _, alarm := range e.healer.Alarms(j.TenantName()) {
			if alarm.Worker == a.WorkerID && alarm.Channel != analysis.ChannelStuck {
				x.Notes = append(x.Notes, fmt.Sprintf("worker %s, which has or had it, is %s: %s", a.WorkerID, alarm.Channel, alarm.Why))
			}
		}
	}
	return x, nil
}

// doubts returns warnings for a successful job whose worker has an open alarm for finishing jobs suspiciously fast.
// Such a job may not have done its work.
func (e *Engine) doubts(j *entropy.Job) (notes []string) {
	t := j.LastAttempt()
	for _, a := range e.healer.Alarms(j.TenantName()) {
		if a.Channel == analysis.ChannelFast && t != nil && t.WorkerID == a.Worker {
			notes = append(notes, fmt.Sprintf("worker %s is %s; %s", a.Worker, describe(a), a.Advice))
		}
	}
	return notes
}

// healingStats returns the healer's metrics.
func (e *Engine) healingStats() telemetry.HealingStats {
	st := telemetry.HealingStats{On: e.Remedies() == service.RemediesOn, Remedies: e.healer.Applied(),
		Alarms: map[string]int{entropy.ChannelFailing: 0, entropy.ChannelSlow: 0, analysis.ChannelFast: 0, analysis.ChannelStuck: 0,
			peers.ChannelBraked: 0, peers.ChannelHanging: 0},
		Restrictions: map[string]int{string(jobs.RestrictQuarantined): 0, string(jobs.RestrictSlow): 0}}
	for _, a := range e.healer.Alarms("") {
		st.Alarms[a.Channel]++
	}
	workers, _ := e.system.Workers(context.Background()) // reads memory and cannot fail
	for i := range workers {
		for _, r := range workers[i].Restrictions {
			if workers[i].State != jobs.WorkerLeft {
				st.Restrictions[string(r.Kind)]++
			}
		}
	}
	return st
}
