package planner

import (
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/human"
)

// TooFewHosts is the hurdle code for a multi-node job that needs more matching workers than the fleet has.
const TooFewHosts = "too_few_hosts"

// memberImpossible reports whether a heterogeneous multi-node job has a member that no worker could run.
func (x *explainer) memberImpossible() bool {
	if x.g.nodes == nil || len(x.g.nodes.Members) == 0 {
		return false
	}
	for rank, r := range x.g.roles[:x.g.fewest()] {
		if slices.ContainsFunc(x.p.nodes, func(n *node) bool { return n.worker.Offers(r.spec) }) || len(x.p.nodes) == 0 {
			continue
		}
		for i := range r.needs {
			x.missing(&r.needs[i], x.p.nodes)
		}
		for i := range x.hurdles {
			x.hurdles[i].Text = fmt.Sprintf("member %d: %s", rank, x.hurdles[i].Text)
		}
		break
	}
	return len(x.hurdles) > 0
}

// tooFew reports whether too few workers match a multi-node job, even counting busy, lost and draining ones.
func (x *explainer) tooFew() bool {
	n := x.g.nodes
	if n == nil {
		return false
	}
	const fix = "entropy worker --server URL --token-file FILE"
	var handlersOnly []string
	for _, o := range x.p.nodes {
		if !o.worker.RunsCommands() {
			handlersOnly = append(handlersOnly, string(o.worker.ID))
		}
	}
	switch fit := x.g.capacity(x.able); {
	case fit >= n.Fewest():
		return false
	case n.Share || len(n.Members) > 0:
		x.add(TooFewHosts, fix, "it needs capacity for %s at once, but even if all workers were idle, member %d would not fit",
			human.Count(n.Fewest(), "member"), fit)
	default:
		x.add(TooFewHosts, fix, "it needs %s at once, but only %s could run one of its members", human.Count(n.Fewest(), "host"), human.Count(len(x.able), "worker"))
	}
	if len(handlersOnly) > 0 {
		x.add(NoLabel, "", "workers with only Go handlers cannot run multi-node jobs: %s", human.Some(handlersOnly, 3))
	}
	if len(x.g.excluded) > 0 {
		x.add(ExcludedByAll, "entropy job "+string(x.e.id()), "%s refused it or failed while running it", human.Count(len(x.g.excluded), "worker"))
	}
	return true
}

// hosts explains how many of the hosts that a multi-node job needs are free, and when the rest will be.
func (x *explainer) hosts() {
	n, free, noun := x.g.nodes, 0, "hosts"
	if n.Share {
		noun = "places for members"
	}
	var hosts []*host
	before := len(x.hurdles)
	for _, o := range x.schedulable {
		if o.seenBy(x.g).slots < 1 || !x.withheld(o) {
			hosts = append(hosts, x.p.hostNow(o, x.e, x.now))
		}
	}
	seats := x.g.seat(hosts, n.Most)
	if got := len(seated(seats)); got >= n.Fewest() {
		x.hurdles = x.hurdles[:before]
		if left := x.p.remainingWait(x.e, got); got < n.Most && left > 0 {
			x.add(Busy, "", "%d of %d %s are free; it waits for the rest until %s, then runs on fewer", got, n.Most, noun, x.now.Add(left).UTC().Format(time.RFC3339))
		}
		return
	}
	for _, s := range seats[:n.Fewest()] {
		if s.host != nil {
			free++
		}
	}
	code, fix, rest := x.rest()
	x.add(code, fix, "%d of %d %s are free; %s", free, n.Fewest(), noun, rest)
	if x.p.block != nil && x.p.block.entry.record == x.e.record {
		x.add(Reserved, "", "capacity that becomes free on %s is reserved for it", human.Some(names(x.p.block.nodes), 3))
	}
}

// rest explains why the remaining hosts of a multi-node job are unavailable.
func (x *explainer) rest() (code, fix, text string) {
	fewest := x.g.fewest()
	seats, at := x.g.forecast(x.schedulable, fewest)
	if len(seats) < fewest {
		why, fix := x.absent()
		return NoneSchedulable, fix, human.Some(why, 3)
	}
	for _, s := range seats {
		if r := s.host.node.reserved; r != nil && r.entry.record != x.e.record {
			return Reserved, "entropy explain " + string(r.entry.id()), fmt.Sprintf("%s is reserved for %s, which is ahead of it", s.host.node.worker.ID, r.entry.id())
		}
	}
	fix = x.prioritize()
	if at.IsZero() {
		return Busy, fix, "the rest are running jobs without --run-timeout, so the wait cannot be estimated"
	}
	return Busy, fix, "the rest should be free at about " + at.UTC().Format(time.RFC3339) + ", based on the run timeouts of their jobs"
}
