package planner

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// The codes of the hurdles (reasons why a job cannot start), in the order in which the planner checks them.
const (
	NoWorkers       = "no_workers"        // no worker has ever joined
	NoHandler       = "no_handler"        // no worker offers the job's Go handler
	NoRuntime       = "no_container"      // no worker runs container images
	OldRelease      = "old_release"       // the workers that would match are too old
	NoLabel         = "no_label"          // no worker carries a required label
	NoMatch         = "no_worker_matches" // each label exists, but not all on one worker
	NoGPU           = "no_gpu"            // no worker has a suitable GPU
	TooLarge        = "too_large"         // more of a resource than any worker has
	ExcludedByAll   = "excluded"          // every matching worker refused it or failed while running it
	NoneSchedulable = "not_schedulable"   // the matching workers are lost, draining or quarantined
	QueuePaused     = "queue_paused"
	QueueLimit      = "queue_limit"
	TenantLimit     = "tenant_limit"
	GateClosed      = "gate"
	KeyHeld         = "concurrency_key"
	ArrayLimit      = "array_limit" // its array has reached its limit of running members
	Reserved        = "reserved"    // the free capacity is reserved for another job
	GPUAside        = "gpu_aside"   // a suitable GPU is out of service
	Busy            = "busy"        // the matching workers are full
	Turn            = "turn"        // other tenants or older and more urgent jobs go first
	Unclaimed       = "next_claim"  // no obstacle: the next worker to request work gets it
)

const unclaimedText = "nothing is blocking it: there is capacity on %s, and it starts when that worker next requests work"

// maxCounted caps the count of jobs that are ahead of the one being explained.
const maxCounted = 10_000

// Explain returns the reasons why a queued job is not running, the most important first. The second result is true if
// the current fleet could never run the job. For a job that is not queued, Explain returns no reasons.
func (p *Planner) Explain(id entropy.JobID, now time.Time) (hurdles []jobs.Hurdle, never bool) {
	e := p.queued.get(id)
	if !e.exists() {
		return nil, false
	}
	x := &explainer{p: p, e: e, g: e.group, now: p.tick(now)}
	if x.noDirectory() {
		return x.hurdles, false
	}
	if x.memberImpossible() || x.impossible() || x.tooFew() {
		x.allMissingGPUs()
		return x.hurdles, true
	}
	if x.noneSchedulable() {
		return x.hurdles, false
	}
	x.policies()
	x.key()
	if x.room(); slices.ContainsFunc(x.hurdles, func(h jobs.Hurdle) bool { return h.Code == Busy }) {
		x.unfit()
		x.allMissingGPUs()
	}
	if len(x.hurdles) == 0 {
		x.turn()
	}
	most := &x.g.tenant.policy
	return x.hurdles, most.MaxGPUs > 0 && x.g.gpus > most.MaxGPUs || most.MaxSlots > 0 && x.g.fewest() > most.MaxSlots
}

type explainer struct {
	p           *Planner
	e           entry
	g           *group
	now         time.Time
	able        []*node // workers that could run the job if they were idle
	schedulable []*node // the schedulable ones among them
	hurdles     []jobs.Hurdle
}

func (x *explainer) add(code, fix, format string, args ...any) {
	x.hurdles = append(x.hurdles, jobs.Hurdle{Code: code, Text: fmt.Sprintf(format, args...), Fix: fix})
}

func (x *explainer) nodes() []*node {
	var all []*node
	for _, id := range slices.Sorted(maps.Keys(x.p.workers)) {
		all = append(all, x.p.workers[id])
	}
	return all
}

// impossible reports whether no worker could ever run the job, and if so adds the reasons.
func (x *explainer) impossible() bool {
	all := x.nodes()
	for _, n := range all {
		if n.able.has(x.g.index) {
			x.able = append(x.able, n)
		}
	}
	if len(x.able) > 0 {
		return false
	}
	if len(all) == 0 {
		x.add(NoWorkers, "entropy worker --server URL --token-file FILE", "no worker has joined yet")
		return true
	}
	spec := x.g.spec
	if spec.Handler != "" && !slices.ContainsFunc(all, func(n *node) bool { return slices.Contains(n.worker.Handlers, spec.Handler) }) {
		x.add(NoHandler, "", "no worker provides the Go handler %q; start a worker whose program registers it", spec.Handler)
	}
	withoutImage := spec
	withoutImage.Image = ""
	if spec.Image != "" && slices.ContainsFunc(all, func(n *node) bool { return n.worker.Offers(&withoutImage) }) {
		x.add(NoRuntime, "", "no matching worker can run container images; install or repair podman or docker on one, or check its --container-runtime")
	}
	if spec.Handler == "" && !slices.ContainsFunc(all, func(n *node) bool { return n.worker.RunsCommands() }) {
		x.add(NoWorkers, "entropy worker --server URL --token-file FILE", "no worker runs commands; those that have joined run only Go handlers")
	}
	if x.lacksLevel(all) {
		return true
	}
	for i := range x.g.needs {
		x.missing(&x.g.needs[i], all)
	}
	if len(x.hurdles) == 0 {
		x.excluded(all)
	}
	return true
}

// lacksLevel reports whether some workers lack only the level that the job needs, and if so adds a hurdle.
func (x *explainer) lacksLevel(all []*node) bool {
	anyLevel := x.g.spec
	anyLevel.Require = maps.Clone(anyLevel.Require)
	delete(anyLevel.Require, jobs.LabelLevel)
	old := slices.DeleteFunc(slices.Clone(all), func(n *node) bool { return n.worker.Offers(&x.g.spec) || !n.worker.Offers(&anyLevel) })
	if len(old) > 0 {
		x.add(OldRelease, "entropy workers", "it needs a newer release than that of %s; upgrade a worker, and let its running jobs finish", human.Some(names(old), 3))
	}
	return len(old) > 0
}

// missing explains each label or resource in n that no worker has. n is one of the job's alternative sets of
// requirements.
func (x *explainer) missing(n *need, all []*node) {
	which := ""
	if len(x.g.needs) > 1 {
		which = "alternative " + n.String() + ": "
	}
	vanished, lacking := x.missingGPUs(n), false
	for _, k := range slices.Sorted(maps.Keys(n.Require)) {
		label := k + "=" + n.Require[k]
		if !slices.ContainsFunc(all, func(o *node) bool { return o.worker.Carries(map[string]string{k: n.Require[k]}) }) {
			if lacking = true; k == jobs.ResourceGPU && vanished {
				continue
			}
			if k == jobs.LabelWorker {
				x.add(NoLabel, "entropy workers", "%sit must run on worker %s, but no worker has that name", which, n.Require[k])
				continue
			}
			x.add(NoLabel, "entropy worker --label "+label, "%sno worker has the label %s%s%s", which, label, labelValues(all, k), sameModel(all, k, n.Require[k]))
		}
	}
	var matching []*node
	for _, o := range all {
		if o.worker.Carries(n.Require) {
			matching = append(matching, o)
		}
	}
	if len(matching) == 0 && !lacking && len(n.Require) > 0 {
		x.add(NoMatch, "entropy workers", "%sno single worker has all of the required labels (%s)", which, labels(n.Require))
	}
	for _, name := range slices.Sorted(maps.Keys(n.Resources)) {
		if name != jobs.ResourceGPU || !x.noGPU(which, n, matching) && !vanished {
			x.tooLarge(which, name, n.Resources[name], matching)
		}
	}
}

// tooLarge adds a hurdle if no matching worker has enough of a resource.
func (x *explainer) tooLarge(which, name string, want entropy.Amount, matching []*node) {
	var most entropy.Amount
	var who entropy.WorkerID
	for _, n := range matching {
		if has := n.worker.Resources[name]; has > most {
			most, who = has, n.worker.ID
		}
	}
	switch {
	case len(matching) == 0 || most >= want:
	case most == 0:
		x.add(TooLarge, "entropy worker --resource "+name+"="+want.String(), "%sit requests %s %s, but no matching worker has any", which, name, want)
	case name == jobs.ResourceMemory: // a worker that offered more than it has would not help
		has := int64(most / entropy.Unit)
		x.add(TooLarge, fmt.Sprintf("%s%s --mem %dMi", reasons.EditCommand, x.e.id(), max(has>>20, 1)),
			"%sit requests %s of memory, but the largest worker has only %s (%s)", which, human.Size(int64(want/entropy.Unit)), human.Size(has), who)
	case name == entropy.ResourceCPU:
		x.add(TooLarge, fmt.Sprintf("%s%s --cpus %s", reasons.EditCommand, x.e.id(), most),
			"%sit requests cpu %s, but the largest worker has only %s (%s)", which, want, most, who)
	default:
		x.add(TooLarge, "entropy worker --resource "+name+"="+want.String(),
			"%sit requests %s %s, but the largest worker has only %s (%s)", which, name, want, most, who)
	}
}

func (x *explainer) excluded(all []*node) {
	var names []string
	for _, n := range all {
		if n.worker.Offers(&x.g.spec) {
			names = append(names, string(n.worker.ID))
		}
	}
	if len(names) == 0 {
		x.add(NoMatch, "entropy workers", "no single worker meets all of its requirements")
		return
	}
	if x.g.name.batch {
		x.add(ExcludedByAll, "entropy workers",
			"every matching worker (%s) is named in --exclude, does not share the job's directory, or has refused or failed the job", human.Some(names, 3))
		return
	}
	if x.g.name.here {
		x.add(ExcludedByAll, "entropy workers",
			"every matching worker (%s) does not share the job's directory, or has refused or failed the job", human.Some(names, 3))
		return
	}
	x.add(ExcludedByAll, fmt.Sprintf("entropy cancel %[1]s; entropy retry %[1]s", x.e.id()),
		"every matching worker refused it or failed while running it (%s); cancel and retry the job to try those workers again", human.Some(names, 3))
}

// noneSchedulable reports whether none of the matching workers is schedulable, and if so adds a hurdle.
func (x *explainer) noneSchedulable() bool {
	x.schedulable = slices.DeleteFunc(slices.Clone(x.able), func(n *node) bool { return !n.worker.Schedulable() })
	if len(x.schedulable) > 0 {
		return false
	}
	why, fix := x.absent()
	x.add(NoneSchedulable, fix, "no matching worker is accepting jobs: %s", human.Some(why, 3))
	return true
}

// unfit adds a hurdle for the first worker that could run the job but is too old, or reports itself unfit.
func (x *explainer) unfit() {
	for _, n := range x.able {
		switch w := n.worker; {
		case w.State != jobs.WorkerAlive:
		case w.TooOld():
			x.add(OldRelease, "entropy status", "worker %s could run it but needs an upgrade", w.ID)
			return
		case w.Unfit != "":
			x.add(NoneSchedulable, "", "worker %s could run it but is unfit: %s", w.ID, w.Unfit)
			return
		}
	}
}

// absent returns the reasons why workers that could run the job are not schedulable, and a suggested fix.
func (x *explainer) absent() (why []string, fix string) {
	for _, n := range x.able {
		w := n.worker
		switch {
		case w.Schedulable():
			continue
		case w.State == jobs.WorkerLost:
			why = append(why, string(w.ID)+" is lost")
		case w.State == jobs.WorkerLeft:
			why = append(why, string(w.ID)+" has left")
		case w.TooOld():
			why = append(why, string(w.ID)+" needs an upgrade")
		case w.Unfit != "":
			why = append(why, string(w.ID)+" is unfit"+human.InBrackets(w.Unfit))
		case w.Quarantined:
			why = append(why, string(w.ID)+" is quarantined")
		case w.EvacuationReason() != "":
			why = append(why, string(w.ID)+" is evacuated"+human.InBrackets(w.EvacuationReason()))
		default:
			why = append(why, string(w.ID)+" is draining")
		}
		if fix == "" && w.State == jobs.WorkerAlive && w.Evacuating == "" && w.Unfit == "" && !w.TooOld() {
			fix = "entropy worker resume " + string(w.ID)
		}
	}
	return why, fix
}

// policies explains which queue limits, tenant limits and gates (slots reserved for higher priorities) block the job.
func (x *explainer) policies() {
	q, name := x.g.queue, x.g.spec.Queue
	if q.policy.Paused {
		x.add(QueuePaused, "entropy queue resume "+name, "its queue %s is paused%s", name, human.InBrackets(q.policy.Reason))
	}
	if q.policy.MaxRunning > 0 && q.running-q.loans.credit(x.g.name.level).jobs >= q.policy.MaxRunning {
		x.add(QueueLimit, fmt.Sprintf("entropy queue set %s --max-running %d", name, q.running+1),
			"its queue %s has reached its limit of %s running at once", name, human.Count(q.running, "job"))
	}
	t, lent := x.g.tenant, x.g.tenant.loans.credit(x.g.name.level)
	if most := t.policy.MaxRunning; most > 0 && t.running-lent.jobs >= most {
		x.add(TenantLimit, fmt.Sprintf("entropy tenant set %s --max-running %d", t.name, t.running+1),
			"its tenant %s has reached its limit of %s running at once", t.name, human.Count(t.running, "job"))
	}
	if most, need := t.policy.MaxSlots, x.g.fewest(); most > 0 && t.slots-lent.slots+need > most {
		x.add(TenantLimit, fmt.Sprintf("entropy tenant set %s --max-slots %d", t.name, t.slots+need),
			"its tenant %s is using %d of its limit of %s, and this job needs %d", t.name, t.slots, human.Count(most, "slot"), need)
	}
	if most := t.policy.MaxGPUs; most > 0 && x.g.gpus > 0 && t.gpus+x.g.gpus > most {
		x.add(TenantLimit, fmt.Sprintf("entropy tenant set %s --max-gpus %s", t.name, t.gpus+x.g.gpus),
			"its tenant %s is using %s of its limit of %s GPUs, and this job requests %s",
			t.name, t.gpus, most, x.g.gpus)
	}
	if most := t.policy.GPUHours; x.g.gpus > 0 && t.hours.spent(most, x.p.now) {
		enough := 2 * most
		for t.hours.spent(enough, x.p.now) {
			enough *= 2
		}
		x.add(TenantLimit, fmt.Sprintf("entropy tenant set %s --gpu-hours %s", t.name, enough),
			"its tenant %s has used its weekly quota of %s GPU hours, which resets on %s",
			t.name, most, x.p.origin.Add(time.Duration(x.p.nextWeek*float64(time.Second))).UTC().Round(time.Second).Format("Monday 2006-01-02 15:04 MST"))
	}
	ungated := slices.ContainsFunc(x.schedulable, func(n *node) bool { return n.hasActorSlot(&x.g.needs[0]) })
	for i, g := range x.p.policy.Gates {
		if !ungated && x.p.closes(i, x.g.priority, x.g.fewest(), x.g.name.level) {
			x.add(GateClosed, "entropy policy set --gate none",
				"%d of the %d slots are reserved for jobs submitted with priority %d or higher, and the others are in use; its priority is %d",
				g.Slots, x.p.slots, g.Priority, x.g.priority)
		}
	}
}

func (x *explainer) key() {
	l := x.e.lane
	if l == nil || !l.key.full() && l.head.record == x.e.record {
		return
	}
	switch k := l.key; {
	case k.calls:
		x.add(ArrayLimit, "", "its pool runs at most %s at a time (max_workers), and others are ahead of it", human.Count(k.most, "call"))
	case k.array && k.full():
		x.add(ArrayLimit, "", "its array runs at most %s at a time and has reached that limit", human.Count(k.most, "member"))
	case k.array:
		x.add(ArrayLimit, "entropy explain "+string(l.head.id()), "its array runs at most %s at a time, and %s is ahead of it",
			human.Count(k.most, "member"), l.head.id())
	case k.full():
		holder := slices.Min(slices.Collect(maps.Keys(k.holders)))
		x.add(KeyHeld, "entropy explain "+string(holder), "only one job with the concurrency key %s runs at a time, and %s is running", k.name, holder)
	default:
		x.add(KeyHeld, "entropy explain "+string(l.head.id()), "only one job with the concurrency key %s runs at a time, and %s is ahead of it", k.name, l.head.id())
	}
}

// room explains that the job is waiting for capacity, unless some worker has free capacity that the job may use.
func (x *explainer) room() {
	if x.g.nodes != nil {
		x.hosts()
		return
	}
	kept, free := "", 0
	var soonest time.Time
	before, usable := len(x.hurdles), 0
	for _, n := range x.schedulable {
		i := n.seenBy(x.g).fits(x.g.needs)
		if i >= 0 && x.withheld(n) {
			continue
		}
		if usable++; i >= 0 {
			if n.reserved == nil || n.reserved.entry.record == x.e.record || x.p.mayBackfill(n, x.g, &x.g.needs[i], x.now) {
				x.hurdles = x.hurdles[:before]
				return
			}
			kept = string(n.reserved.entry.id())
		}
		if n.seenBy(x.g).hasSlot(&x.g.needs[0]) {
			free++
		}
		if at, _ := x.p.roomAt(n, x.g); !at.IsZero() && (soonest.IsZero() || at.Before(soonest)) {
			soonest = at
		}
	}
	when := ""
	if !soonest.IsZero() && x.g.actorKind == "" { // another runner may get that capacity
		when = "; based on run timeouts, capacity will be free at " + soonest.UTC().Format(time.RFC3339) + " at the latest"
	}
	aside, only := x.aside()
	switch {
	case only:
	case kept != "":
		x.add(Reserved, "entropy explain "+kept, "the free capacity is reserved for %s, which has waited longer", kept)
	case usable == 0: // the job avoids every schedulable worker, and x.withheld has explained why
		if why, fix := x.absent(); len(why) > 0 {
			x.add(NoneSchedulable, fix, "no other matching worker is accepting jobs: %s", human.Some(why, 3))
		}
	case free == 0:
		x.noSlot(usable, when)
	default:
		x.add(Busy, x.prioritize(), "no matching worker has enough free resources (%s)%s", x.g.needs[0].String(), when)
	}
	if aside != nil {
		x.hurdles = append(x.hurdles, *aside)
	}
	if n := x.p.reservations[x.e.id()]; n != nil {
		x.add(Reserved, "", "worker %s is reserved for it: capacity that becomes free there is held for this job", n.worker.ID)
	}
}

// prioritize returns the command that puts the job first among its tenant's queued jobs, or as
// far ahead as the highest priority allows. It returns "" if the job's priority is that high already.
func (x *explainer) prioritize() string {
	const usual = 50 // the lowest priority to suggest; it leaves room for more urgent jobs
	level, step := int64(x.e.level), int64(x.p.policy.AgingStepOrDefault())
	needed := int64(usual)
	for _, g := range x.g.tenant.groups {
		if g.jobs.Len() > 0 && g.jobs.first().before(x.e) {
			needed = max(needed, level+(x.e.key-g.jobs.first().key)/step+1)
		}
	}
	if most := x.g.tenant.policy.MaxPriority; most != nil {
		needed = min(needed, int64(*most))
	}
	if needed = min(needed, jobs.MaxPriority); needed <= level {
		return ""
	}
	return fmt.Sprintf("entropy prioritize --priority %d %s", needed, x.e.id())
}

// turn explains which jobs and tenants are ahead of a job that nothing else blocks.
func (x *explainer) turn() {
	if len(x.schedulable) > 0 && !slices.ContainsFunc(x.schedulable, func(n *node) bool { return !n.renewing }) {
		x.add(Unclaimed, "", renewingText, human.Some(names(x.schedulable), 3))
		return
	}
	if x.runnerTurn() {
		return
	}
	ahead := 0
	for _, g := range x.g.tenant.groups {
		if ahead > maxCounted || !slices.ContainsFunc(x.schedulable, func(n *node) bool { return n.able.has(g.index) }) {
			continue
		}
		for i := range g.jobs.Len() {
			if e := g.jobs.at(i); e.overtakes(x.e) || e.before(x.e) && !x.e.overtakes(e) {
				ahead++
			}
			if ahead > maxCounted {
				break
			}
		}
	}
	var before []string
	for _, t := range x.p.inOrder() {
		if t == x.g.tenant {
			break
		}
		before = append(before, t.name)
	}
	tenants := ""
	if len(before) > 0 {
		tenants = fmt.Sprintf("; tenants that have used less of their fair share go first: %s", human.Some(before, 3))
	}
	switch {
	case ahead > maxCounted:
		x.add(Turn, x.prioritize(), "more than %d older or higher-priority jobs of its tenant are ahead of it%s", maxCounted, tenants)
	case ahead > 0:
		x.add(Turn, x.prioritize(), "it is queued behind %s of its tenant (older or of higher priority)%s", human.Count(ahead, "job"), tenants)
	case tenants != "":
		x.add(Turn, fmt.Sprintf("entropy tenant set %s --weight %g", x.g.tenant.name, 2*x.p.policy.Weight(x.g.tenant.name)),
			"it is first in line for its tenant%s", tenants)
	default:
		x.add(Unclaimed, "", unclaimedText, human.Some(names(x.schedulable), 3))
	}
}

func names(nodes []*node) (out []string) {
	for _, n := range nodes {
		out = append(out, string(n.worker.ID))
	}
	return out
}

func labels(m map[string]string) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, k+"="+m[k])
	}
	return strings.Join(parts, ", ")
}

// labelValues describes the values that the workers have for a label.
func labelValues(all []*node, key string) string {
	values := make(map[string]bool)
	for _, n := range all {
		if v, ok := n.worker.Labels[key]; ok {
			values[v] = true
		}
	}
	if len(values) == 0 {
		return ""
	}
	return "; " + key + " is " + human.Some(slices.Sorted(maps.Keys(values)), 3)
}

// String returns a human-readable description of the requirements.
func (n *need) String() string {
	var parts []string
	if len(n.Require) > 0 {
		parts = append(parts, labels(n.Require))
	}
	resources := maps.Clone(n.Resources)
	if which := n.describeGPU(); which != "" {
		delete(resources, jobs.ResourceGPU)
		parts = append(parts, n.gpu.String()+" GPU "+which)
	}
	if len(resources) > 0 {
		parts = append(parts, resources.String())
	}
	if len(parts) == 0 {
		return "a slot"
	}
	return strings.Join(parts, ", ")
}
