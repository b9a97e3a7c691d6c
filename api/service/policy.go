package service

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Policy holds the cluster's scheduling, quota, command and retention settings. Each change journals the whole
// document. The zero value means the defaults.
type Policy struct {
	Version uint64 `json:"version"` // number of changes so far

	// AgingStep is the waiting time that raises a job's effective priority by one. 0 means one minute.
	AgingStep core.Duration `json:"aging_step,omitzero"`
	// Gates reserve slots for urgent jobs. Each gate keeps Slots of the fleet's slots for jobs submitted with at least
	// its Priority.
	Gates []Gate `json:"gates,omitempty"`
	// Tenants holds per-tenant weights and limits. Unlisted tenants have equal weight.
	Tenants map[string]TenantPolicy `json:"tenants,omitempty"`
	// Queues holds the settings of paused or limited queues.
	Queues map[string]QueuePolicy `json:"queues,omitempty"`
	// ReserveAfter is how long the job at the head of the queue waits before a worker is reserved for it. That worker
	// then accepts only backfill jobs that will finish in time. 0 means five minutes.
	ReserveAfter core.Duration `json:"reserve_after,omitzero"`
	// PreemptPriority is the lowest submitted priority with which a waiting job may preempt preemptible jobs. Nil
	// disables preemption.
	PreemptPriority *int `json:"preempt_priority,omitempty"`
	// MaxRetrying bounds how many jobs on a second or later attempt are queued or
	// running at once, so that an outage does not become a storm of retries. 0
	// means no bound.
	MaxRetrying int `json:"max_retrying,omitempty"`
	// ReassignAfter is how long an unresponsive worker keeps its jobs, unless the job or its queue overrides it. 0 means
	// until the leases expire.
	ReassignAfter core.Duration `json:"reassign_after,omitzero"`
	// Commands maps command names to their action policies. The key [AnyCommand] applies to unlisted commands.
	Commands map[string]actions.CommandPolicy `json:"commands,omitempty"`
	// Retention determines how long finished jobs and actions are kept.
	Retention Retention `json:"retention,omitzero"`
	// Remedies determines whether fixes for failing or slow workers and stuck jobs are applied automatically
	// (RemediesOn) or only suggested (RemediesSuggest). "" means on, except in a data directory created by a release
	// without remedies. [Status] reports the effective value.
	Remedies string `json:"remedies,omitempty"`
	// NoRequeue makes --no-requeue the default of sbatch.
	NoRequeue bool `json:"no_requeue,omitempty"`
	// MultiNodeLease is the lease TTL for new attempts of multi-node jobs, if it is longer than the normal TTL. 0 means
	// one minute, or the normal TTL if that is configured to be shorter than its default.
	MultiNodeLease core.Duration `json:"multi_node_lease,omitzero"`
	// QuietAfter is how long a running job may show no activity before its owner is told. 0 means 15 minutes.
	QuietAfter core.Duration `json:"quiet_after,omitzero"`
	// IdleGPUAfter is how long a job may leave a GPU idle before its owner is told. 0 means 30 minutes.
	IdleGPUAfter core.Duration `json:"idle_gpu_after,omitzero"`
	// NextJobNumber is the lowest number that a new job gets.
	NextJobNumber uint64 `json:"next_job_number,omitempty"`
	// UIDRange is the range of UIDs for users' lasting accounts, as FIRST-LAST. "" means 2010000000-2139999999. A user
	// who has no UID in the range gets a new account.
	UIDRange string `json:"uid_range,omitempty"`
	// ShowGPUHolders shows every user who holds each GPU, since when, and the time limit. In a change, nil keeps the
	// current value.
	ShowGPUHolders *bool `json:"show_gpu_holders,omitempty"`
	// Limits are the default and the maximum of each job's time limit and memory. In a change, nil keeps the current ones.
	Limits *JobLimits `json:"limits,omitempty"`
}

// JobLimits apply when a job is submitted or edited. 0 means no default or no maximum.
type JobLimits struct {
	DefaultRunTimeout core.Duration `json:"default_run_timeout,omitzero"` // 0 means MaxRunTimeout
	MaxRunTimeout     core.Duration `json:"max_run_timeout,omitzero"`
	DefaultMemory     jobs.Amount   `json:"default_mem,omitempty"` // bytes for each node; required with MaxMemory
	MaxMemory         jobs.Amount   `json:"max_mem,omitempty"`
}

func (l *JobLimits) validate(bad plain.Report) {
	switch {
	case l == nil:
	case min(l.DefaultRunTimeout, l.MaxRunTimeout) < 0 || min(l.DefaultMemory, l.MaxMemory) < 0:
		bad("limits must not be negative")
	case l.DefaultMemory > jobs.MaxAmount || l.DefaultMemory%jobs.Unit != 0:
		bad("the default memory must be a whole number of bytes, and at most a petabyte")
	case l.MaxRunTimeout > 0 && l.DefaultRunTimeout > l.MaxRunTimeout:
		bad("the default time limit (%s) is above the maximum (%s)", l.DefaultRunTimeout, l.MaxRunTimeout)
	case l.MaxMemory > 0 && l.DefaultMemory == 0:
		bad("a maximum for memory needs a default (--default-mem), because a job that requests no memory has no limit")
	case l.MaxMemory > 0 && l.DefaultMemory > l.MaxMemory:
		bad("the default memory is above the maximum")
	}
}

// Values of Policy.Remedies and Status.Remedies.
const (
	RemediesOn      = "on"      // remedies for failing or slow workers and stuck jobs are applied automatically
	RemediesSuggest = "suggest" // a person may accept each remedy
	RemediesOff     = "off"     // only in a status: the rules or the analyzer are disabled, or no rule has a remedy
)

// Gate reserves slots for urgent jobs.
type Gate struct {
	Slots    int `json:"slots"`
	Priority int `json:"priority"`
}

// TenantPolicy holds a tenant's fair-share weight and limits.
type TenantPolicy struct {
	Weight     float64     `json:"weight"`                // relative share; 0 means 1, as for unlisted tenants
	MaxRunning int         `json:"max_running,omitempty"` // jobs with a live lease; 0 means no limit
	MaxGPUs    jobs.Amount `json:"max_gpus,omitempty"`    // GPUs in use at once; 0 means no limit
	GPUHours   jobs.Amount `json:"gpu_hours,omitempty"`   // GPU hours per week (see WeekOf); 0 means no limit
	MaxQueued  int         `json:"max_queued,omitempty"`  // waiting jobs, beyond which submissions are refused; 0 means no limit
	MaxStorage jobs.Amount `json:"max_storage,omitempty"` // bytes of artifacts, output and messages that block submissions; 0 means no limit

	// MaxDisk limits the total bytes that the tenant stores and is enforced on each write; see [DiskUsage]. 0 means no
	// limit.
	MaxDisk jobs.Amount `json:"max_disk,omitempty"`
	// MaxSlots limits the slots that the tenant's jobs hold at once; each member of a multi-node job holds one. 0 means no limit.
	MaxSlots int `json:"max_slots,omitempty"`
	// MaxPriority is the highest priority that the tenant's jobs may have. It must not be negative. Nil means no limit.
	MaxPriority *int `json:"max_priority,omitempty"`
}

// CheckPriority returns CodeForbidden if priority exceeds the tenant's MaxPriority.
func (p *Policy) CheckPriority(tenant string, priority int) error {
	if most := p.Tenants[tenant].MaxPriority; most != nil && priority > *most {
		return core.Errorf(core.CodeForbidden, "priority %d is above the limit of %d for tenant %s", priority, *most, tenant).
			WithHint("use --priority %d or lower, or ask an operator to raise the tenant's --max-priority", *most)
	}
	return nil
}

func (t *TenantPolicy) validate(name string, bad plain.Report) {
	if err := core.ValidateID("tenant", name); err != nil {
		bad("%w", err)
	}
	if !(t.Weight >= 0 && t.Weight <= MaxWeight) || *t == (TenantPolicy{}) {
		bad("tenant %s: weight is %v; it must be greater than 0 and at most %v", name, t.Weight, float64(MaxWeight))
	}
	if min(t.MaxRunning, t.MaxQueued, t.MaxSlots, plain.Value(t.MaxPriority)) < 0 || min(t.MaxGPUs, t.GPUHours, t.MaxStorage, t.MaxDisk) < 0 {
		bad("tenant %s: its limits must not be negative", name)
	}
}

// QueuePolicy is the state and the limits of one queue. 0 means no limit.
type QueuePolicy struct {
	Paused      bool   `json:"paused,omitempty"`
	Reason      string `json:"reason,omitempty"`       // human-readable reason for the pause
	MaxRunning  int    `json:"max_running,omitempty"`  // jobs with a live lease
	MaxRetrying int    `json:"max_retrying,omitempty"` // as Policy.MaxRetrying, within the queue

	ReassignAfter core.Duration `json:"reassign_after,omitzero"` // overrides Policy.ReassignAfter
}

// WeekOf returns the start of the week that contains t: Monday at midnight UTC. [TenantPolicy.GPUHours] are counted
// from then.
func WeekOf(t time.Time) time.Time {
	y, m, d := t.UTC().Date()
	return time.Date(y, m, d-(int(t.UTC().Weekday())+6)%7, 0, 0, 0, 0, time.UTC)
}

// Defaults and limits of [Policy].
const (
	DefaultAgingStep    = time.Minute
	DefaultReserveAfter = 5 * time.Minute
	MaxPolicyEntries    = 1000
	MaxWeight           = 1e6
)

// maxNextJobNumber leaves headroom within the 32 bits that Slurm tools use for job numbers.
const maxNextJobNumber = 1_000_000_000

// KindPolicy is the entity kind of the policy; its one entity is PolicyID.
const (
	KindPolicy    = "policy"
	PolicyID      = "scheduling"
	PolicyChanged = "policy.changed"
	PolicySchema  = 1
)

// AgingStepOrDefault returns the waiting time that raises a job's effective priority by one.
func (p *Policy) AgingStepOrDefault() time.Duration {
	return cmp.Or(p.AgingStep.D(), DefaultAgingStep)
}

// ReserveAfterOrDefault returns how long a job waits before a worker is reserved for it.
func (p *Policy) ReserveAfterOrDefault() time.Duration {
	return cmp.Or(p.ReserveAfter.D(), DefaultReserveAfter)
}

// ReassignAfterIn returns how long an unresponsive worker keeps a queue's jobs, unless a job overrides it.
func (p *Policy) ReassignAfterIn(queue string) time.Duration {
	return cmp.Or(p.Queues[queue].ReassignAfter.D(), p.ReassignAfter.D())
}

// Weight returns a tenant's weight, which is always positive.
func (p *Policy) Weight(tenant string) float64 {
	return cmp.Or(p.Tenants[tenant].Weight, 1)
}

// Validate reports everything that is wrong with p, in one [core.Error].
func (p *Policy) Validate() error {
	var problems []error
	bad := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	if p.AgingStep < 0 || p.AgingStep.D() > 365*24*time.Hour || p.ReserveAfter < 0 || p.MaxRetrying < 0 || p.ReassignAfter < 0 {
		bad("aging_step, reserve_after, reassign_after and max_retrying must not be negative")
	}
	if p.MultiNodeLease < 0 || p.MultiNodeLease.D() > 24*time.Hour {
		bad("multi_node_lease must be between 0 and 24h")
	}
	if min(p.QuietAfter, p.IdleGPUAfter) < 0 {
		bad("quiet_after and idle_gpu_after must not be negative")
	}
	if p.NextJobNumber > maxNextJobNumber {
		bad("next_job_number must be at most %d", maxNextJobNumber)
	}
	if max(len(p.Gates), len(p.Tenants), len(p.Queues), len(p.Commands)) > MaxPolicyEntries {
		bad("at most %d gates, tenants, queues and commands are allowed", MaxPolicyEntries)
	}
	for _, g := range p.Gates {
		if g.Slots < 1 || g.Priority < jobs.MinPriority || g.Priority > jobs.MaxPriority {
			bad("gate of %d slots at priority %d: it needs at least one slot and a priority from %d to %d", g.Slots, g.Priority, jobs.MinPriority, jobs.MaxPriority)
		}
	}
	if q := p.PreemptPriority; q != nil && (*q < jobs.MinPriority || *q > jobs.MaxPriority) {
		bad("preempt_priority is %d; it must be from %d to %d", *q, jobs.MinPriority, jobs.MaxPriority)
	}
	for name, t := range p.Tenants {
		t.validate(name, bad)
	}
	for name, q := range p.Queues {
		if err := core.ValidateID("queue", name); err != nil {
			bad("%w", err)
		}
		if q.MaxRunning < 0 || q.MaxRetrying < 0 || q.ReassignAfter < 0 || len(q.Reason) > jobs.MaxMessage {
			bad("queue %s: its limits must not be negative", name)
		}
	}
	for name, c := range p.Commands {
		validateCommandPolicy(name, &c, bad)
	}
	if p.Remedies != "" && p.Remedies != RemediesOn && p.Remedies != RemediesSuggest {
		bad("remedies is %.40q; it must be on or suggest", p.Remedies)
	}
	p.Retention.validate(bad)
	p.Limits.validate(bad)
	if len(problems) == 0 {
		return nil
	}
	return core.Errorf(core.CodeInvalid, "policy: %s", strings.ReplaceAll(errors.Join(problems...).Error(), "\n", "; "))
}

// Change returns the change that replaces p with the policy next, which the caller must have validated.
func (p *Policy) Change(next Policy, principal string, op core.Operation, now time.Time) (core.Event, *Policy, error) {
	next.Version = p.Version + 1
	attrs, err := json.Marshal(policyAttrs{&next, principal, plain.Cut(op.Reason), op.ID})
	if err != nil {
		return core.Event{}, nil, fmt.Errorf("encode policy: %w", err)
	}
	return core.Event{ID: core.NewID(), TS: now.UTC().Truncate(time.Millisecond), Type: PolicyChanged, IdempotencyKey: op.ID,
		Source: core.Source{System: plain.System}, Attrs: attrs, Schema: PolicySchema}, &next, nil
}

type policyAttrs struct {
	Policy    *Policy `json:"policy"`
	Principal string  `json:"principal,omitempty"`
	Reason    string  `json:"reason,omitempty"`
	Operation string  `json:"operation_id,omitempty"`
}

// Entity implements [core.Document]: there is one policy.
func (p *Policy) Entity() (id string, version uint64) {
	return core.Entity(KindPolicy, PolicyID), p.Version
}

// Apply applies e to p. On error, p is unchanged.
func (p *Policy) Apply(e core.Event) error {
	var a policyAttrs
	if err := json.Unmarshal(e.Attrs, &a); err != nil {
		return fmt.Errorf("decode %s: %w", e.Type, err)
	}
	if e.Type != PolicyChanged || a.Policy == nil || a.Policy.Version != p.Version+1 {
		return fmt.Errorf("policy: event %s does not follow version %d", e.Type, p.Version)
	}
	*p = *a.Policy
	return nil
}

// TenantUse is a tenant's current resource usage.
type TenantUse struct {
	Running  int         `json:"running"`   // jobs with a live lease
	Queued   int         `json:"queued"`    // jobs waiting for any reason
	GPUs     jobs.Amount `json:"gpus"`      // GPUs in use
	GPUHours jobs.Amount `json:"gpu_hours"` // GPU hours used since Monday; see WeekOf
	// Storage is the bytes that count against MaxStorage; nil for a tenant without that limit.
	Storage *jobs.Amount `json:"storage"`

	Slots int          `json:"slots,omitempty"` // slots in use
	Disk  *jobs.Amount `json:"disk,omitempty"`  // bytes that count against MaxDisk; nil for a tenant without that limit
}

// TenantInfo holds a tenant's weight, limits and usage.
type TenantInfo struct {
	Name string `json:"name"`
	TenantPolicy
	Use TenantUse `json:"use"`
}

// TenantList is a list of tenants, by name.
type TenantList struct {
	Tenants []TenantInfo `json:"tenants"`
}

// Command returns the policy for a command. An entry that sets only Executor inherits its other fields from
// [actions.AnyCommand].
func (p *Policy) Command(name string) actions.CommandPolicy {
	c, ok := p.Commands[name]
	if ok && (c.Executor == "" || c != actions.CommandPolicy{Executor: c.Executor}) {
		return c
	}
	rest := p.Commands[actions.AnyCommand]
	rest.Executor = cmp.Or(c.Executor, rest.Executor)
	return rest
}

const maxCommandRate = 1e6

// validateCommandPolicy reports what is wrong with the policy of a command.
func validateCommandPolicy(name string, c *actions.CommandPolicy, bad plain.Report) {
	if name != actions.AnyCommand {
		if err := actions.ValidateCommand(name); err != nil {
			bad("commands: %w", err)
		}
	}
	switch cmp.Or(c.Mode, actions.CommandAllow) {
	case actions.CommandAllow, actions.CommandAsk, actions.CommandDryRun, actions.CommandDeny:
	default:
		bad("command %s: mode is %q; it must be allow, ask, dry_run or deny", name, plain.Cut(string(c.Mode)))
	}
	switch c.Executor {
	case "", actions.ByFabric, actions.BySubscriber:
	default:
		bad("command %s: executor is %q; it must be fabric or subscriber", name, plain.Cut(string(c.Executor)))
	}
	if !(c.Rate >= 0 && c.Rate <= maxCommandRate) || c.Burst < 0 || c.Burst > maxCommandRate ||
		c.BreakAfter < 0 || c.BreakFor < 0 || c.BreakFor.D() > actions.MaxTTL {
		bad("command %s: rate, burst, break_after and break_for must not be negative, and rate and burst must be at most %v", name, float64(maxCommandRate))
	}
}
