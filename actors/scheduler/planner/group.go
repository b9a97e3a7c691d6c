package planner

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
)

// group is the queue of the jobs that differ only in age and priority: they can
// run on the same workers and compete by their keys alone.
type group struct {
	name     groupName
	index    int // of its bit in every worker's set
	queue    *queueState
	tenant   *tenant
	spec     entropy.JobSpec // only what the demand, queue and tenant say
	priority int             // as submitted: for gates and preemption
	needs    []need
	nodes    *entropy.Nodes // of jobs on several hosts; else nil
	roles    []*role        // of their members, by rank
	gpus     entropy.Amount // the most that a job holds by one of the needs, with as few members as it may have
	excluded []entropy.WorkerID
	failedOn []entropy.WorkerID // its jobs prefer other workers
	work     string             // of the job that was added last; see workOf
	jobs     jobHeap
	searched time.Time // until when there is no second look for a worker to reserve
	waiting  int       // jobs, with those that wait for their concurrency key
	why      string    // what kept its first job waiting when [Planner.Note] last looked
}

// need is one alternative of a group.
type need struct {
	entropy.Need
	amounts []amount
	gpu     entropy.Amount
}

// amount is how much of one resource, by its number; see Planner.resource.
type amount struct {
	resource int
	n        entropy.Amount
}

// magnitude is how long a job may run, to a factor of two, −1 without a bound:
// only the first job of a group may pass a reservation, and a short one should not
// wait behind a long one.
func magnitude(runTimeout time.Duration) int {
	if runTimeout == 0 {
		return -1
	}
	return bits.Len64(uint64(runTimeout / time.Second))
}

// groupName is equal for jobs that belong to one group.
type groupName struct {
	handler, image, queue, tenant string
	needs                         string
	priority, magnitude           int
	level                         level
	preemptible, newFileRules     bool
	fragile                       bool   // its jobs allow no retry
	earmarked                     bool   // see earmark.go
	retry                         string // of retries: the workers that they failed on, and their work, which decides how long they wait
}

func (n *groupName) compare(o *groupName) int {
	c := cmp.Or(cmp.Compare(n.handler, o.handler), cmp.Compare(n.image, o.image), cmp.Compare(n.needs, o.needs), cmp.Compare(n.queue, o.queue),
		cmp.Compare(n.tenant, o.tenant), n.priority-o.priority, n.magnitude-o.magnitude, n.level.order()-o.level.order(), cmp.Compare(n.retry, o.retry))
	return cmp.Or(c, cmp.Compare(strconv.FormatBool(n.preemptible), strconv.FormatBool(o.preemptible)),
		cmp.Compare(strconv.FormatBool(n.newFileRules), strconv.FormatBool(o.newFileRules)),
		cmp.Compare(strconv.FormatBool(n.fragile), strconv.FormatBool(o.fragile)),
		cmp.Compare(strconv.FormatBool(n.earmarked), strconv.FormatBool(o.earmarked)))
}

func nameOf(j *entropy.Job) groupName {
	s := &j.Spec
	retry := ""
	if failedOn := j.FailedOn(); len(failedOn) > 0 {
		retry = fmt.Sprintf("%q%s", failedOn, workOf(s))
	}
	return groupName{s.Handler, s.Image, j.QueueName(), j.TenantName(), needsOf(j), s.Priority, magnitude(s.RunTimeout.D()), level{}, s.Preemptible,
		len(s.Inputs)+len(s.Artifacts) > 0 && s.Demand().NewFileRules, s.Nodes == nil && !s.AllowsRetry(), false, retry}
}

// needsOf returns equal text for jobs that can run on the same workers.
func needsOf(j *entropy.Job) string {
	s := &j.Spec
	// most jobs: no formatting by reflection
	if len(s.AnyOf) == 0 && len(s.Resources) == 0 && len(j.Excluded) == 0 && s.GPU == "" && s.GPUMemory == 0 && s.Nodes == nil {
		return s.RequireKey()
	}
	var alternatives strings.Builder
	for _, n := range s.Needs() {
		alternatives.WriteString((&entropy.JobSpec{Require: n.Require}).RequireKey() + "\x02" +
			n.Resources.String() + "\x02" + n.GPU + "\x02" + n.GPUMemory.String() + "\x01")
	}
	if n := s.Nodes; n != nil {
		fmt.Fprint(&alternatives, "\x03", *n)
	}
	excluded := slices.Clone(j.Excluded)
	slices.Sort(excluded)
	return fmt.Sprintf("%s\x00%q", &alternatives, excluded)
}

// group returns the group of a job, made if there is none.
func (p *Planner) group(j *entropy.Job) *group {
	name := nameOf(j)
	name.level = p.levelOf(j)
	if g := p.groups[name]; g != nil {
		return g
	}
	spec := j.Spec.Demand()
	g := &group{name: name, queue: p.queue(j.QueueName()), tenant: p.tenant(j.TenantName()),
		spec: spec.Spec(), priority: j.Spec.Priority, nodes: j.Spec.Nodes, excluded: slices.Clone(j.Excluded)}
	g.spec.Queue, g.jobs.index, g.failedOn = j.QueueName(), &p.queued, j.FailedOn()
	for _, n := range g.spec.Needs() {
		nd := p.need(n)
		g.needs, g.gpus = append(g.needs, nd), max(g.gpus, nd.gpu)
	}
	if g.nodes != nil {
		g.roles = p.rolesOf(g)
		g.gpus = g.gpusOf(g.fewest())
	}
	return p.addGroup(g)
}

// addGroup makes a new, empty group known.
func (p *Planner) addGroup(g *group) *group {
	if n := len(p.freeIndexes); n > 0 {
		g.index, p.freeIndexes = p.freeIndexes[n-1], p.freeIndexes[:n-1]
	} else {
		g.index = p.lastIndex
		p.lastIndex++
	}
	p.groups[g.name] = g
	p.idle++
	g.tenant.groups = append(g.tenant.groups, g)
	for _, w := range p.workers {
		w.consider(g)
	}
	return g
}

// fewest returns how many slots a job of the group takes at least.
func (g *group) fewest() int {
	if g.nodes == nil {
		return 1
	}
	return g.nodes.Fewest()
}

func (p *Planner) need(n entropy.Need) need {
	out := need{Need: n, gpu: n.Resources[entropy.ResourceGPU]}
	for name, a := range n.Resources {
		if name != entropy.ResourceGPU {
			out.amounts = append(out.amounts, amount{p.resource(name), a})
		}
	}
	slices.SortFunc(out.amounts, func(a, b amount) int { return a.resource - b.resource })
	return out
}

// resource returns the number of a resource; the same name has always the same.
func (p *Planner) resource(name string) int {
	if n, ok := p.resources[name]; ok {
		return n
	}
	n := len(p.resources)
	p.resources[name] = n
	return n
}

// drop forgets a group without jobs.
func (p *Planner) drop(g *group) {
	if g.waiting > 0 || p.groups[g.name] != g {
		return
	}
	delete(p.groups, g.name)
	g.tenant.groups = slices.DeleteFunc(g.tenant.groups, func(o *group) bool { return o == g })
	p.freeIndexes = append(p.freeIndexes, g.index)
	for _, w := range p.workers {
		w.able.clear(g.index)
		for i := range g.needs {
			delete(w.takes, &g.needs[i])
		}
		if g.nodes != nil {
			clear(w.takes) // it knows the needs of their roles, too
		}
	}
}
