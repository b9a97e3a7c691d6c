package fabric

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/telemetry"
	"github.com/entropy-fabric/entropy/fabric/internal/healing"
	"github.com/entropy-fabric/entropy/fabric/internal/notices"
	"github.com/entropy-fabric/entropy/internal/analysis/peers"
)

// inProcess are the commands that need the control plane's own state. They also run without a bus.
var inProcess = slices.Concat(healing.Commands, notices.Commands)

// openHealing makes the healer and the notifier, before anything is appended to the journal.
func (c *Control) openHealing(ctx context.Context) (err error) {
	if c.healsByDefault, err = c.journal.RemediesByDefault(ctx); err != nil {
		return err
	}
	c.healsByDefault = c.healsByDefault && c.cfg.Builtin == nil // an admin who limits the built-in commands opts in
	if c.healer, err = healing.Open(ctx, c.journal); err != nil {
		return err
	}
	if c.notifier, err = notices.Open(c.journal, c.cfg.Executors.Notify, c.dir.Join(notifiedFile)); err != nil {
		return badExecutors(err)
	}
	if c.cfg.Bus.Off {
		c.direct = newDirectOrders()
		c.registerInProcess(c.direct)
	}
	return nil
}

// notifiedFile holds the time up to which the notifications of ended jobs were requested.
const notifiedFile = "notified"

// connectHealing gives both what they need of the running control plane.
func (c *Control) connectHealing(ctx context.Context) error {
	c.healer.Connect(healing.Config{System: c.system, Ledger: c.ledger, Analyzer: c.watch, Logger: c.cfg.Logger})
	return c.notifier.Connect(ctx, notices.Config{Service: c.Service(), Ledger: c.ledger, Secrets: c.vault.UsedBy, Logger: c.cfg.Logger})
}

// runHealing runs the healer, the notifier and, without a bus, their commands, until ctx ends.
func (c *Control) runHealing(ctx context.Context) {
	var all sync.WaitGroup
	all.Go(func() { c.healer.Run(ctx) })
	all.Go(func() { c.notifier.Run(ctx) })
	c.runDirect(ctx)
	all.Wait()
}

func (c *Control) registerInProcess(to executor.Registry) {
	c.healer.Register(to)
	c.notifier.Register(to)
}

// remediesOn reports whether the policy, or else the age of the data directory, allows remedies.
func (c *Control) remediesOn() bool {
	p, _ := c.system.Policy(context.Background()) // it is in memory
	return p.Remedies == entropy.RemediesOn || p.Remedies == "" && c.healsByDefault
}

// remedies returns the value of Status.Remedies.
func (c *Control) remedies() string {
	switch {
	case c.watch == nil || c.reflex == nil || !c.reflex.HasRemedies():
		return entropy.RemediesOff
	case c.remediesOn():
		return entropy.RemediesOn
	}
	return entropy.RemediesSuggest
}

// maxStuckAlarms bounds the stuck jobs that a status names.
const maxStuckAlarms = 10

// healingAlarms returns the open alarms and the remedies in force that the caller may see.
func (c *Control) healingAlarms(ctx context.Context) (lines []string) {
	workers, _ := c.Service().Workers(ctx) // they are in memory
	for i := range workers {
		w := &workers[i]
		for _, r := range w.Restrictions {
			if w.State != entropy.WorkerLeft {
				lines = append(lines, fmt.Sprintf("worker %s is %s", w.ID, r.Describe(time.Now())))
			}
		}
		for _, a := range w.Alarms {
			lines = append(lines, fmt.Sprintf("worker %s is %s", w.ID, a))
		}
	}
	stuck := slices.DeleteFunc(c.healer.Alarms(entropy.PrincipalFrom(ctx).Within()), func(a peers.Alarm) bool { return a.Channel != entropy.ChannelStuck })
	for _, a := range stuck[:min(len(stuck), maxStuckAlarms)] {
		lines = append(lines, fmt.Sprintf("job %s is stuck: %s", a.Job, a.Why))
	}
	if n := len(stuck) - maxStuckAlarms; n > 0 {
		lines = append(lines, fmt.Sprintf("%d more jobs are stuck", n))
	}
	return lines
}

// Workers implements [entropy.Service]. It adds the alarms that have no remedy in force.
func (s service) Workers(ctx context.Context) ([]entropy.WorkerInfo, error) {
	workers, err := s.System.Workers(ctx)
	for _, a := range s.control.healer.Alarms(entropy.PrincipalFrom(ctx).Within()) {
		kind := entropy.RestrictQuarantined
		if a.Channel == entropy.ChannelSlow {
			kind = entropy.RestrictSlow
		}
		i, found := slices.BinarySearchFunc(workers, a.Worker, func(w entropy.WorkerInfo, id entropy.WorkerID) int { return cmp.Compare(w.ID, id) })
		if found && a.Channel != entropy.ChannelStuck && workers[i].Restricted(kind, a.Tenant) == nil {
			workers[i].Alarms = append(workers[i].Alarms, fmt.Sprintf("%s for tenant %s: %s", a.Channel, a.Tenant, a.Why))
		}
	}
	return workers, err
}

// Job implements [entropy.Service]. It adds the expected times.
func (s service) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	j, err := s.System.Job(ctx, id)
	return s.control.healer.WithExpected(ctx, j, true), err
}

// Jobs implements [entropy.Service]. It adds the expected times.
func (s service) Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	page, err := s.System.Jobs(ctx, f)
	for i, j := range page.Jobs {
		page.Jobs[i] = s.control.listed(ctx, j, i)
	}
	return page, err
}

// listed returns the n-th job of a list with its expected times. Only the first few wait for
// their earlier runs to be read.
func (c *Control) listed(ctx context.Context, j *entropy.Job, n int) *entropy.Job {
	return c.healer.WithExpected(ctx, j, n < 10)
}

// Explain implements [entropy.Service]. It adds the expected times, and that a job is stuck.
func (s service) Explain(ctx context.Context, id entropy.JobID) (entropy.Explanation, error) {
	x, err := s.System.Explain(ctx, id)
	if err != nil || x.State.Terminal() {
		return x, err
	}
	j, err := s.Job(ctx, id)
	if err != nil {
		return x, err
	}
	x.Expected = j.Expected
	if why := s.control.healer.Stuck(id); why != "" && !j.PreemptRequested && !j.CancelRequested {
		x.Summary = "it seems stuck: " + why
		x.Causes = slices.Insert(x.Causes, 0, entropy.Hurdle{Code: entropy.HurdleStuck, Text: x.Summary, Fix: fmt.Sprintf("entropy cancel %[1]s; entropy retry %[1]s", id)})
	}
	x.Notes = append(slices.Clip(x.Notes), j.Remedied()...)
	if a := j.LastAttempt(); a != nil {
		for _, alarm := range s.control.healer.Alarms(j.TenantName()) {
			if alarm.Worker == a.WorkerID && alarm.Channel != entropy.ChannelStuck {
				x.Notes = append(x.Notes, fmt.Sprintf("worker %s, which has or had it, is %s: %s", a.WorkerID, alarm.Channel, alarm.Why))
			}
		}
	}
	return x, nil
}

// healingStats gives telemetry the healer's figures.
func (c *Control) healingStats() telemetry.HealingStats {
	st := telemetry.HealingStats{On: c.remedies() == entropy.RemediesOn, Remedies: c.healer.Applied(),
		Alarms:       map[string]int{entropy.ChannelFailing: 0, entropy.ChannelSlow: 0, entropy.ChannelStuck: 0},
		Restrictions: map[string]int{string(entropy.RestrictQuarantined): 0, string(entropy.RestrictSlow): 0}}
	for _, a := range c.healer.Alarms("") {
		st.Alarms[a.Channel]++
	}
	workers, _ := c.system.Workers(context.Background()) // they are in memory
	for i := range workers {
		for _, r := range workers[i].Restrictions {
			if workers[i].State != entropy.WorkerLeft {
				st.Restrictions[string(r.Kind)]++
			}
		}
	}
	return st
}
