package turns

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/shortage"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const (
	// longWait is how long an actor must have waited for capacity to raise an alarm. A job that has held it as long is named.
	longWait = time.Minute
	// maxWaitingKinds bounds the kinds that one status examines, because each costs a scan of the workers and leases.
	maxWaitingKinds = 20
	maxHolders      = 5 // of each sort, in one alarm
)

// backlog is the actors of one kind that have waited for long.
type backlog struct {
	first waiter // the first by byWait
	count int
}

// overdue returns the backlogs of a tenant's kinds, or of all if tenant is "", the oldest first.
func (s *slots) overdue(tenant string) []backlog {
	s.mu.Lock()
	defer s.mu.Unlock()
	kinds, now := map[kindKey]backlog{}, time.Now()
	for _, e := range s.waiting {
		x := e.Value.(*waiter)
		if now.Sub(x.since) < longWait || tenant != "" && tenant != x.job.TenantName() {
			continue
		}
		key := kindOf(x.job)
		b := kinds[key]
		if b.count++; b.count == 1 || byWait(x, &b.first) < 0 {
			b.first = *x
		}
		kinds[key] = b
	}
	return slices.SortedFunc(maps.Values(kinds), func(a, b backlog) int { return byWait(&a.first, &b.first) })
}

// byWait orders actors by the start of their wait.
func byWait(a, b *waiter) int {
	return cmp.Or(a.since.Compare(b.since), cmp.Compare(a.job.Number, b.job.Number))
}

// WaitAlarms returns an alarm for each kind whose actors have long waited for capacity, in one tenant or, if that is "", in
// all. Alarms are sent to notification targets, so they give only the numbers of jobs, and only those of the kind's tenant.
func (m Manager) WaitAlarms(ctx context.Context, tenant string) (all []service.Alarm) {
	late := m.slots.overdue(tenant)
	for _, b := range late[:min(len(late), maxWaitingKinds)] {
		j := b.first.job
		short, err := m.cfg.Shortage(ctx, shortage.Query{ID: j.ID, Long: longWait})
		if err != nil { // the wait itself is certain
			short.Hurdle.Text = "the scheduler did not say why"
		}
		if short.Hurdle.Text == "" {
			continue
		}
		waiting, why, hint := "waiting for capacity", short.Hurdle.Text, m.remedy(ctx, &short)
		if h, fix := m.slots.trouble(j, m.cfg.Now(), jobNumber); h.Text != "" {
			if waiting, why, hint = "waiting", h.Text, fix; short.Hurdle.Code != planner.Busy {
				why += "; " + short.Hurdle.Text
			}
		} else if holders := m.describeHolders(ctx, &short, jobNumber); holders != "" {
			why += "; " + holders
		}
		a := alarms.New(alarms.ActorsWaiting, j.TenantName()+"/"+j.Spec.Named.Kind, "tenant %s has %s of kind %s %s for over a minute, such as job %d: %s",
			j.TenantName(), human.Count(b.count, "actor"), j.Spec.Named.Kind, waiting, j.Number, why)
		a.Hint = hint
		all = append(all, a)
	}
	return all
}

// remedy returns the hint of the alarm for a waiting actor.
func (s *Service) remedy(ctx context.Context, short *shortage.Report) string {
	hint := "add a worker, or end some jobs"
	switch {
	case short.Hurdle.Fix != "":
		hint = "make room with " + short.Hurdle.Fix
	case short.Advice != "":
		hint = short.Advice
	}
	stuck := short.Actors[:short.Stuck]
	if len(stuck) == 0 {
		return hint
	}
	timeout := ""
	if slices.ContainsFunc(stuck, func(id entropy.JobID) bool { j := s.slots.holder(id); return j != nil && j.Spec.RunTimeout == 0 }) {
		timeout = "give its kind a run_timeout, and "
	}
	return fmt.Sprintf("if a turn hangs, %srestart it with entropy retry %s; otherwise %s", timeout, strings.Join(s.refs(ctx, stuck, jobNumber), " "), hint)
}

// ExplainWait adds to x who holds the capacity for which a queued named actor waits, and how to get more. If its kind's
// own wakes are the cause, it says that instead.
func (m Manager) ExplainWait(ctx context.Context, j *entropy.Job, x *entropy.Explanation) error {
	if j.Spec.Named == nil {
		return nil
	}
	short, err := m.cfg.Shortage(ctx, shortage.Query{ID: j.ID, Long: longWait})
	if err != nil {
		return err
	}
	if h, hint := m.slots.trouble(j, m.cfg.Now(), actorName); h.Text != "" && short.Hurdle.Text != "" {
		others := slices.DeleteFunc(x.Causes, func(c jobs.Hurdle) bool { return c.Code == planner.Busy || c.Code == planner.Turn })
		x.Causes, x.Notes = slices.Insert(others, 0, h), append(slices.Clip(x.Notes), hint)
		return nil
	}
	if holders := m.describeHolders(ctx, &short, actorName); holders != "" {
		x.Notes = append(slices.Clip(x.Notes), holders)
	}
	if short.Advice != "" {
		x.Notes = append(slices.Clip(x.Notes), "to make room, "+short.Advice)
	}
	return nil
}

func jobNumber(j *entropy.Job) string {
	if j.Number == 0 {
		return string(j.ID)
	}
	return strconv.FormatUint(j.Number, 10)
}

// actorName returns KIND/NAME for a named actor, and the number of any other job.
func actorName(j *entropy.Job) string {
	if j.Spec.Named == nil {
		return jobNumber(j)
	}
	return j.Spec.Named.String()
}

// refs applies ref to the first few jobs. It gives the ID of a job that it cannot read.
func (s *Service) refs(ctx context.Context, ids []entropy.JobID, ref func(*entropy.Job) string) (all []string) {
	for _, id := range ids[:min(len(ids), maxHolders)] {
		j, err := s.cfg.Jobs.Journal.Job(ctx, id)
		if err != nil {
			j = &entropy.Job{ID: id}
		}
		all = append(all, ref(j))
	}
	return all
}

// describeHolders returns a clause about the jobs that hold the capacity, the actors first, or "" if there are none.
func (s *Service) describeHolders(ctx context.Context, short *shortage.Report, ref func(*entropy.Job) string) string {
	var holders []string
	add := func(own []entropy.JobID, foreign int, noun string) {
		first := s.refs(ctx, own, ref)
		if len(own) > len(first) {
			first = append(first, "…")
		}
		if len(own) > 0 {
			holders = append(holders, human.Count(len(own), noun)+human.InBrackets(strings.Join(first, ", ")))
		}
		if foreign > 0 {
			holders = append(holders, human.Count(foreign, noun)+" of other tenants")
		}
	}
	add(short.Actors, short.ForeignActors, "busy actor")
	add(short.Jobs, short.ForeignJobs, "long job")
	if holders == nil {
		return ""
	}
	return "the capacity is held by " + strings.Join(holders, " and ")
}
