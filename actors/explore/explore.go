package explore

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy"
)

// Config describes one scenario to explore.
type Config struct {
	Name        string
	Spec        entropy.JobSpec
	After       bool      // the job waits for the success of another
	Assignments int       // maximum number of assignments, up to 4; 0 means 2
	Outcomes    []Outcome // how executions end; empty means success and failure
	Depth       int       // maximum number of job commands on a path; 0 means 64
	MaxStates   int       // the search stops early at this many states; 0 means 2,000,000
	Mutant      Mutant
}

func (c Config) withDefaults() Config {
	c.Assignments = cmp.Or(c.Assignments, 2)
	if len(c.Outcomes) == 0 {
		c.Outcomes = []Outcome{Succeeded, Failed}
	}
	c.Depth = cmp.Or(c.Depth, 64)
	c.MaxStates = cmp.Or(c.MaxStates, 2_000_000)
	return c
}

// Violation is a violated invariant and the shortest path to it.
type Violation struct {
	Invariant string
	Message   string
	Path      []string // the steps
}

// Error returns the invariant and what broke it.
func (v *Violation) Error() string { return v.Invariant + ": " + v.Message }

// Result summarizes an exploration.
type Result struct {
	States    int        // distinct states, including the initial one
	Steps     int        // transitions tried
	Ended     int        // states in which the job has ended
	Depth     int        // greatest depth reached
	Exhausted bool       // every reachable state was visited
	Violation *Violation // the shallowest violation; nil if all invariants hold
}

// String describes the result in one line.
func (r Result) String() string {
	return fmt.Sprintf("states=%d steps=%d ended=%d depth=%d exhausted=%t", r.States, r.Steps, r.Ended, r.Depth, r.Exhausted)
}

// node is how a state was reached.
type node struct {
	parent int32
	step   string
}

// search is an exploration in progress.
type search struct {
	cfg   Config
	seen  map[string]bool
	nodes []node
	cut   bool // there are states beyond the limits
	res   Result
}

// Run searches breadth first until it has visited every state within Config.Depth or finds a violation. It is
// deterministic.
func Run(cfg Config) Result {
	x := &search{cfg: cfg.withDefaults(), seen: make(map[string]bool)}
	first := &state{job: &entropy.Job{ID: "j"}, shadow: newShadow()}
	first.inc, first.reg = [workers]uint8{1, 1}, [workers]uint8{1, 1}
	if cfg.After {
		first.up = &entropy.Job{ID: "up", State: entropy.Running}
	}
	x.seen[first.key()] = true
	x.nodes = append(x.nodes, node{parent: -1})
	x.res.States = 1
	frontier, ids := []*state{first}, []int32{0}
	for depth := 0; depth <= x.cfg.Depth && len(frontier) > 0 && x.res.Violation == nil; depth++ {
		x.res.Depth = depth
		frontier, ids = x.level(frontier, ids, depth == x.cfg.Depth)
	}
	x.res.Exhausted = len(frontier) == 0 && !x.cut && x.res.Violation == nil
	return x.res
}

// level explores all states at one depth. Only job commands increase the depth, so that includes the states that other
// steps lead to, such as a worker's restart. It returns the states at the next depth, or none if the last argument is
// true.
func (x *search) level(frontier []*state, ids []int32, last bool) (next []*state, nextIDs []int32) {
	for f := 0; f < len(frontier); f++ {
		s := frontier[f]
		frontier[f] = nil
		w := walker{cfg: &x.cfg, s: s}
		w.expand()
		x.res.Steps += len(w.out)
		if b := x.stuck(s, w.out); b != nil {
			x.violated(ids[f], "nothing can happen any more", b)
			return nil, nil
		}
		for i := range w.out {
			o := &w.out[i]
			if o.broken != nil {
				x.violated(ids[f], o.step, o.broken)
				return nil, nil
			}
			if o.command && last {
				x.cut = x.cut || !x.seen[o.state.key()]
				continue
			}
			if !x.isNew(o, ids[f]) {
				continue
			}
			if x.cut = x.cut || x.res.States >= x.cfg.MaxStates; x.cut {
				return nil, nil
			}
			id := int32(len(x.nodes) - 1)
			if o.command {
				next, nextIDs = append(next, o.state), append(nextIDs, id)
			} else {
				frontier, ids = append(frontier, o.state), append(ids, id)
			}
		}
	}
	return next, nextIDs
}

// isNew records a state and reports whether it was unseen.
func (x *search) isNew(o *successor, parent int32) bool {
	k := o.state.key()
	if x.seen[k] {
		return false
	}
	x.seen[k] = true
	x.res.States++
	if o.state.job.State.Terminal() {
		x.res.Ended++
	}
	x.nodes = append(x.nodes, node{parent, o.step})
	return true
}

// stuck returns a violation if an unfinished job can make no progress without a user's request. That is allowed if
// the job is held or the assignment limit is reached.
func (x *search) stuck(s *state, out []successor) *broken {
	j := s.job
	if j.State.Terminal() || j.State == "" || j.Held || s.n == x.cfg.Assignments {
		return nil
	}
	moves := func(o successor) bool { return o.moved && o.step != "cancel" && o.step != "hold" || !o.command }
	if slices.ContainsFunc(out, moves) {
		return nil
	}
	return breaks("LIV-1", "the job is %s and only people can move it", j.State)
}

func (x *search) violated(at int32, step string, b *broken) {
	path := []string{step}
	for i := at; i > 0; i = x.nodes[i].parent {
		path = append(path, x.nodes[i].step)
	}
	slices.Reverse(path)
	x.res.Violation = &Violation{b.invariant, b.message, path}
}
