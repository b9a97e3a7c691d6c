package fleetcmd

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/uidrange"
)

const policyLong = `Show and change how the scheduler chooses jobs: gates that reserve slots for high-priority
jobs, how fast waiting jobs gain priority, when a worker is reserved for a large job, which
jobs may preempt others, and the limits of time and memory. See also entropy queue and
entropy tenant.`

func policyCommand(a *cli.App) *cobra.Command {
	group := a.Group(&cobra.Command{Use: "policy", Short: "Show and change the scheduling policy", Long: policyLong})
	show := &cobra.Command{Use: "show", Aliases: []string{"ls", "list"}, Short: "Show the scheduling policy", Args: cli.Argument(0, 0, "")}
	group.AddCommand(a.ClientCommand(show, func(ctx context.Context, client cli.Client, _ []string) error {
		p, err := client.Policy(ctx)
		if err != nil {
			return err
		}
		return a.One(p, func() error { return policyTable(&p).Write(a.Stdout) })
	}))
	group.AddCommand(policySetCommand(a))
	group.AddCommand(policyCommandCommand(a))
	return group
}

func policyTable(p *entropy.Policy) *cli.Table {
	t := new(cli.Table)
	t.Row("SETTING", "VALUE")
	t.Row("aging step", p.AgingStepOrDefault().String())
	t.Row("reserve after", p.ReserveAfterOrDefault().String())
	preempt := "off"
	if p.PreemptPriority != nil {
		preempt = "for priority " + strconv.Itoa(*p.PreemptPriority) + " and higher"
	}
	t.Row("preempt", preempt)
	t.Row("retries at once", limit(p.MaxRetrying))
	t.Row("reassign after", cmp.Or(shownDuration(p.ReassignAfter), "lease expiry"))
	if p.MultiNodeLease > 0 {
		t.Row("multi-node lease", p.MultiNodeLease.String())
	}
	if p.QuietAfter > 0 {
		t.Row("quiet after", p.QuietAfter.String())
	}
	if p.IdleGPUAfter > 0 {
		t.Row("idle GPU after", p.IdleGPUAfter.String())
	}
	if p.NextJobNumber > 0 {
		t.Row("job numbers", "from "+strconv.FormatUint(p.NextJobNumber, 10))
	}
	if p.UIDRange != "" {
		t.Row("UID range", p.UIDRange)
	}
	limitRows(t, p.Limits)
	if p.ShowGPUHolders != nil && *p.ShowGPUHolders {
		t.Row("GPU holders", "shown to everyone")
	}
	if p.NoRequeue {
		t.Row("sbatch default", "--no-requeue")
	}
	if p.Remedies != "" {
		t.Row("remedies", p.Remedies)
	}
	for _, g := range p.Gates {
		t.Row("gate", strconv.Itoa(g.Slots)+" slots for priority "+strconv.Itoa(g.Priority)+" and higher")
	}
	for _, name := range slices.Sorted(maps.Keys(p.Tenants)) {
		t.Row("tenant "+name, tenantWords(p.Tenants[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(p.Queues)) {
		t.Row("queue "+name, queueWords(p.Queues[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(p.Commands)) {
		t.Row("command "+name, commandWords(p.Command(name)))
	}
	return t
}

// shownDuration formats d, or returns "" for 0.
func shownDuration(d entropy.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

func limit(n int) string {
	if n == 0 {
		return "no limit"
	}
	return strconv.Itoa(n)
}

func queueWords(q service.QueuePolicy) string {
	var words []string
	if q.Paused {
		words = append(words, "paused"+human.InBrackets(q.Reason))
	}
	if q.MaxRunning > 0 {
		words = append(words, "runs at most "+strconv.Itoa(q.MaxRunning))
	}
	if q.MaxRetrying > 0 {
		words = append(words, "retries at most "+strconv.Itoa(q.MaxRetrying))
	}
	if q.ReassignAfter > 0 {
		words = append(words, "reassigns jobs of unresponsive workers after "+q.ReassignAfter.String())
	}
	if len(words) == 0 {
		return "no limit"
	}
	return strings.Join(words, ", ")
}

// policyTries limits the attempts at a policy update that conflicts with concurrent updates.
const policyTries = 5

// changePolicy reads the policy, applies edit and saves the result. It starts over after a conflict.
func changePolicy(ctx context.Context, a *cli.App, reason string, edit func(*entropy.Policy) error) (entropy.Policy, error) {
	var none entropy.Policy
	client, err := a.Connect()
	if err != nil {
		return none, err
	}
	for try := 1; ; try++ {
		p, err := client.Policy(ctx)
		if err != nil {
			return none, err
		}
		if err := edit(&p); err != nil {
			return none, err
		}
		var now entropy.Policy
		op := entropy.Operation{ID: entropy.NewID(), Reason: reason}
		sending := a.NewPatience(cli.SendPatience)
		err = sending.Do(ctx, func() (err error) {
			now, err = client.SetPolicy(ctx, p, op)
			return err
		})
		if entropy.ErrorCode(err) != entropy.CodeConflict || try == policyTries {
			return now, err
		}
	}
}

// policyFlags holds the flags of "entropy policy set". An omitted flag leaves its setting unchanged.
type policyFlags struct {
	aging, reserve    time.Duration
	reassign, lease   time.Duration
	nextNumber        uint64
	uidRange          string
	preempt, remedies string
	quiet, idleGPU    time.Duration
	retrying          int
	noRequeue         bool
	showHolders       bool
	limits            limitFlags
	gates             []string
	reason            string
}

func policySetCommand(a *cli.App) *cobra.Command {
	var f policyFlags
	c := &cobra.Command{Use: "set", Short: "Change the scheduling policy",
		Long: "Change the scheduling policy. Settings that you omit are unchanged.", Args: cli.Argument(0, 0, ""),
		Example: `  entropy policy set --gate 4@50 --preempt-priority 80
  entropy policy set --gate none --max-retrying 20`}
	s := c.Flags()
	cli.DurationVar(s, &f.aging, "aging-step", 0, "a waiting job gains one priority level per `DURATION`; 0 means 1m")
	cli.DurationVar(s, &f.reserve, "reserve-after", 0, "reserve a worker for the first job in line after it has waited this `DURATION`; 0 means 5m")
	s.StringVar(&f.preempt, "preempt-priority", "", "let jobs of this `PRIORITY` or higher preempt preemptible jobs; off disables preemption")
	s.IntVar(&f.retrying, "max-retrying", 0, "allow at most `N` retried jobs to be queued or running at once; 0 means no limit")
	cli.DurationVar(s, &f.reassign, "reassign-after", 0,
		"reassign an unresponsive worker's jobs after this `DURATION`, unless the job or its queue sets one; 0 means when the leases expire")
	cli.DurationVar(s, &f.lease, "multi-node-lease", 0,
		"`DURATION` of a multi-node job's lease; a longer one outlasts longer outages, but replaces a dead host later; 0 means 1m")
	cli.DurationVar(s, &f.quiet, "quiet-after", 0, "tell a job's owner when it has shown no activity for this `DURATION`; 0 means 15m")
	cli.DurationVar(s, &f.idleGPU, "idle-gpu-after", 0, "tell a job's owner when it has left a GPU idle for this `DURATION`; 0 means 30m")
	s.Uint64Var(&f.nextNumber, "next-job-number", 0, "continue the job numbers at `N`, for example above those of an earlier Slurm cluster")
	s.StringVar(&f.uidRange, "uid-range", "",
		"allot the UIDs `FIRST-LAST` for lasting accounts; users outside it get new accounts; empty means "+uidrange.Default)
	s.StringArrayVar(&f.gates, "gate", nil,
		"reserve slots for jobs of at least a priority, as `SLOTS@PRIORITY`; replaces all existing gates, and none removes them (repeatable)")
	s.StringVar(&f.remedies, "remedies", "", "`MODE` of the remedies for failing and slow workers and stuck jobs: on, or suggest to only suggest them")
	s.BoolVar(&f.noRequeue, "no-requeue", false, "make --no-requeue the default of sbatch; --no-requeue=false undoes it")
	s.BoolVar(&f.showHolders, "show-gpu-holders", false,
		"show every user who holds each GPU, since when, and the time limit; --show-gpu-holders=false undoes it")
	f.limits.register(s)
	s.StringVar(&f.reason, "reason", "", "reason to record in the event log")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		if s.NFlag() == 0 {
			return cli.Usagef("no setting was given").WithHint("add a flag, as in entropy policy set --max-retrying 20")
		}
		p, err := changePolicy(ctx, a, f.reason, func(p *entropy.Policy) error { return cmp.Or(f.edit(p, s.Changed), f.limits.edit(p, s.Changed)) })
		if err != nil {
			return err
		}
		return a.One(p, func() error { return policyTable(&p).Write(a.Stdout) })
	})
}

func (f *policyFlags) edit(p *entropy.Policy, given func(flag string) bool) error {
	if given("aging-step") {
		p.AgingStep = entropy.Duration(f.aging)
	}
	if given("reserve-after") {
		p.ReserveAfter = entropy.Duration(f.reserve)
	}
	if given("reassign-after") {
		p.ReassignAfter = entropy.Duration(f.reassign)
	}
	if given("multi-node-lease") {
		p.MultiNodeLease = entropy.Duration(f.lease)
	}
	if given("quiet-after") {
		p.QuietAfter = entropy.Duration(f.quiet)
	}
	if given("idle-gpu-after") {
		p.IdleGPUAfter = entropy.Duration(f.idleGPU)
	}
	if given("next-job-number") {
		p.NextJobNumber = f.nextNumber
	}
	if given("uid-range") {
		p.UIDRange = cmp.Or(f.uidRange, uidrange.Default)
	}
	if given("no-requeue") {
		p.NoRequeue = f.noRequeue
	}
	if given("show-gpu-holders") {
		p.ShowGPUHolders = &f.showHolders
	}
	if given("remedies") {
		p.Remedies = f.remedies
	}
	if given("max-retrying") {
		p.MaxRetrying = f.retrying
	}
	if given("preempt-priority") {
		p.PreemptPriority = nil
		if f.preempt != "off" {
			n, err := strconv.Atoi(f.preempt)
			if err != nil {
				return cli.Usagef("invalid --preempt-priority %q", f.preempt).WithHint("use a priority such as 80, or off")
			}
			p.PreemptPriority = &n
		}
	}
	if !given("gate") {
		return nil
	}
	return f.editGates(p)
}

func (f *policyFlags) editGates(p *entropy.Policy) error {
	p.Gates = nil
	for _, text := range f.gates {
		if text == "none" && len(f.gates) == 1 {
			return nil
		}
		slots, priority, _ := strings.Cut(text, "@")
		n, err := strconv.Atoi(slots)
		at, err2 := strconv.Atoi(priority)
		if err != nil || err2 != nil {
			return cli.Usagef("invalid --gate %q", text).WithHint("write SLOTS@PRIORITY, as in 4@50")
		}
		p.Gates = append(p.Gates, service.Gate{Slots: n, Priority: at})
	}
	return nil
}
