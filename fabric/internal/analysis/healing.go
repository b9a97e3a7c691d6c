package analysis

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/telemetry"
	"github.com/entropy-fabric/entropy/internal/analysis/peers"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// remediesOn reports whether the policy, or else the age of the data directory, allows remedies.
func (e *Engine) remediesOn() bool {
	p, _ := e.system.Policy(context.Background()) // it is in memory
	return p.Remedies == entropy.RemediesOn || p.Remedies == "" && e.healsByDefault
}

// Remedies returns the value of Status.Remedies.
func (e *Engine) Remedies() string {
	switch {
	case e.watch == nil || e.reflex == nil || !e.reflex.HasRemedies():
		return entropy.RemediesOff
	case e.remediesOn():
		return entropy.RemediesOn
	}
	return entropy.RemediesSuggest
}

// maxStuckAlarms bounds the stuck jobs that a status names.
const maxStuckAlarms = 10

// HealingAlarms returns the open alarms and the remedies in force that the caller may see.
func (e *Engine) HealingAlarms(ctx context.Context) (all []entropy.Alarm) {
	workers, _ := e.system.Workers(ctx) // they are in memory
	open := e.healer.Alarms(entropy.PrincipalFrom(ctx).Within())
	for i := range workers {
		w := &workers[i]
		for _, r := range w.Restrictions {
			if w.State != entropy.WorkerLeft {
				subject := fmt.Sprintf("%s/%s/%s", w.ID, r.Tenant, r.Kind)
				all = append(all, alarms.New(alarms.Restricted, subject, "worker %s is %s", w.ID, r.Describe(time.Now())))
			}
		}
		for _, a := range unremedied(w, open) {
			all = append(all, alarms.New(a.Channel, string(w.ID)+"/"+a.Tenant, "worker %s is %s", w.ID, describe(a)))
		}
	}
	stuck := slices.DeleteFunc(open, func(a peers.Alarm) bool { return a.Channel != entropy.ChannelStuck })
	for _, a := range stuck[:min(len(stuck), maxStuckAlarms)] {
		all = append(all, alarms.New(alarms.Stuck, string(a.Job), "job %s is stuck: %s", a.Job, a.Why))
	}
	if n := len(stuck) - maxStuckAlarms; n > 0 {
		all = append(all, alarms.New(alarms.Stuck, "", "%d more jobs are stuck", n))
	}
	return all
}

// unremedied returns the open alarms about a worker that have no remedy in force.
func unremedied(w *entropy.WorkerInfo, open []peers.Alarm) (all []peers.Alarm) {
	for _, a := range open {
		kind := entropy.RestrictQuarantined
		if a.Channel == entropy.ChannelSlow {
			kind = entropy.RestrictSlow
		}
		if a.Worker == w.ID && a.Channel != entropy.ChannelStuck && w.Restricted(kind, a.Tenant) == nil {
			all = append(all, a)
		}
	}
	return all
}

func describe(a peers.Alarm) string {
	return fmt.Sprintf("%s for tenant %s: %s", a.Channel, a.Tenant, a.Why)
}

// Workers is that of [entropy.Service]. It adds the alarms that have no remedy in force.
func (e *Engine) Workers(ctx context.Context) ([]entropy.WorkerInfo, error) {
	workers, err := e.system.Workers(ctx)
	open := e.healer.Alarms(entropy.PrincipalFrom(ctx).Within())
	for i := range workers {
		for _, a := range unremedied(&workers[i], open) {
			workers[i].Alarms = append(workers[i].Alarms, describe(a))
		}
	}
	return workers, err
}

// Job is that of [entropy.Service]. It adds the expected times.
func (e *Engine) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	j, err := e.system.Job(ctx, id)
	return e.healer.WithExpected(ctx, j, true), err
}

// Listed returns the n-th job of a list with its expected times. Only the first few wait for
// their earlier runs to be read.
func (e *Engine) Listed(ctx context.Context, j *entropy.Job, n int) *entropy.Job {
	return e.healer.WithExpected(ctx, j, n < 10)
}

// Explain is that of [entropy.Service]. It adds the expected times, and that a job is stuck.
func (e *Engine) Explain(ctx context.Context, id entropy.JobID) (entropy.Explanation, error) {
	x, err := e.system.Explain(ctx, id)
	if err != nil || x.State.Terminal() {
		return x, err
	}
	j, err := e.Job(ctx, id)
	if err != nil {
		return x, err
	}
	x.Expected = j.Expected
	if why := e.healer.Stuck(id); why != "" && !j.PreemptRequested && !j.CancelRequested {
		x.Summary = "it seems stuck: " + why
		x.Causes = slices.Insert(x.Causes, 0, entropy.Hurdle{Code: entropy.HurdleStuck, Text: x.Summary,
			Fix: fmt.Sprintf("entropy cancel %[1]s; entropy retry %[1]s", id)})
	}
	x.Notes = append(slices.Clip(x.Notes), j.Remedied()...)
	if a := j.LastAttempt(); a != nil {
		for _, alarm := range e.healer.Alarms(j.TenantName()) {
			if alarm.Worker == a.WorkerID && alarm.Channel != entropy.ChannelStuck {
				x.Notes = append(x.Notes, fmt.Sprintf("worker %s, which has or had it, is %s: %s", a.WorkerID, alarm.Channel, alarm.Why))
			}
		}
	}
	return x, nil
}

// healingStats returns the healer's metrics.
func (e *Engine) healingStats() telemetry.HealingStats {
	st := telemetry.HealingStats{On: e.Remedies() == entropy.RemediesOn, Remedies: e.healer.Applied(),
		Alarms:       map[string]int{entropy.ChannelFailing: 0, entropy.ChannelSlow: 0, entropy.ChannelStuck: 0},
		Restrictions: map[string]int{string(entropy.RestrictQuarantined): 0, string(entropy.RestrictSlow): 0}}
	for _, a := range e.healer.Alarms("") {
		st.Alarms[a.Channel]++
	}
	workers, _ := e.system.Workers(context.Background()) // they are in memory
	for i := range workers {
		for _, r := range workers[i].Restrictions {
			if workers[i].State != entropy.WorkerLeft {
				st.Restrictions[string(r.Kind)]++
			}
		}
	}
	return st
}
