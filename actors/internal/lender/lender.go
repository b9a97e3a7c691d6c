// Package lender decides which runner gets which named actor, and when a kind's runners start and end.
//
// It does no I/O and stores nothing. A loan is only a plan: the actor's position is the fence of a commit, so an actor that
// is lent twice, as after a restart, still handles each message once.
package lender

import (
	"container/list"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
)

// Kind identifies a kind of named actors.
type Kind struct{ Tenant, Name string }

// KindOf returns the kind of a named actor or a runner.
func KindOf(j *entropy.Job) Kind {
	if j.Spec.Named != nil {
		return Kind{j.TenantName(), j.Spec.Named.Kind}
	}
	return Kind{j.TenantName(), j.RunnerOf()}
}

// Config configures a [Lender]. Its functions must not block.
type Config struct {
	Clock       func() time.Duration // stops while the control plane does
	Now         func() time.Time
	TurnTimeout func(runner *entropy.Job) time.Duration // 0 means none
	Preparing   func(runner *entropy.Job) bool          // its worker is fetching its files or building its environment
	Withdrawn   func(entropy.WorkerID) bool             // the worker takes no new jobs
	Replan      func()                                  // asks for a call of Plan
}

// Lender tracks the named actors that have messages, and the runners. It is safe for concurrent use.
type Lender struct {
	cfg Config

	mu      sync.Mutex
	now     time.Duration // the reading of cfg.Clock when mu was locked
	kinds   map[Kind]*kind
	actors  map[entropy.JobID]*actor
	runners map[entropy.JobID]*runner
	blamed  []Failure     // for the next plan
	due     time.Duration // of the next plan
}

// New returns a lender that knows no job.
func New(cfg Config) *Lender {
	return &Lender{cfg: cfg, kinds: map[Kind]*kind{}, actors: map[entropy.JobID]*actor{}, runners: map[entropy.JobID]*runner{}, due: never}
}

func (l *Lender) lock() (unlock func()) {
	l.mu.Lock()
	l.now = l.cfg.Clock()
	return l.mu.Unlock
}

// kind holds a kind's waiting actors and its runners.
type kind struct {
	Kind
	queue, suspects list.List                 // of *actor, the oldest first
	runners         []*runner                 // the oldest first
	bound           map[entropy.JobID]*runner // the runners that serve only one actor, by that actor
	single          bool                      // its newest serving runner is of that sort
	large           bool                      // a runner was; see jobs.LoanRequest.Large
	tried           bool                      // a turn has ended or hung, so large tells how much memory turns need
	changed         chan struct{}             // closed when a waiting call should look again; nil if none waits

	// busy is a clock that runs only while no runner is asking for loans. Time that passes on it is the fault of the
	// runners, and not of the control plane, so only that time calls for more of them.
	busy, ticked time.Duration
	joined       time.Duration // the reading of busy when a runner last began to serve

	blamed     int           // actors whose failure is being recorded
	submitting int           // runners that are ordered, but not submitted yet
	needed     time.Duration // when it last needed another runner
	refusal    error         // why the last runner could not be submitted
	refused    time.Duration
}

// actor is a named actor that has messages. It is either lent or waiting.
type actor struct {
	job  *entropy.Job
	kind *kind

	since, sinceBusy time.Duration // when it began to wait, by the clock and by kind.busy
	place            *list.Element // nil unless it is in a list of its kind
	strikes          int           // see suspect
	through          uint64        // the last message that can have caused its strikes

	runner *runner // nil unless it is lent
	loan   loan
}

type loan struct {
	call  uint64 // see jobs.LoanRequest.Number
	after uint64 // the actor's position
	at    time.Duration
	limit time.Duration // of one turn, or 0
}

// A runner's crash gives each of its actors two strikes, and its loss one, because a loss is usually the machine's fault.
const (
	lossStrikes  = 1
	crashStrikes = 2
)

// suspect reports whether the actor may be what ends its runners. It is lent alone and with one message, so that the next
// crash can be counted as its own failure.
func (a *actor) suspect() bool { return a.strikes >= crashStrikes }

func ready(j *entropy.Job) bool {
	return j.State == entropy.Scheduled && !j.Held && turnbox.Waiting(j) > 0
}

func (l *Lender) kind(key Kind) *kind {
	k := l.kinds[key]
	if k == nil {
		k = &kind{Kind: key, bound: map[entropy.JobID]*runner{}, ticked: l.now, needed: l.now}
		l.kinds[key] = k
	}
	k.tick(l.now)
	return k
}

// tick advances k.busy. Call it before a runner begins or stops asking.
func (k *kind) tick(now time.Duration) {
	if !slices.ContainsFunc(k.runners, func(r *runner) bool { return len(r.calls) > 0 && !r.retired && r.suspects == 0 }) {
		k.busy += now - k.ticked
	}
	k.ticked = now
}

// ring wakes the kind's waiting calls.
func (k *kind) ring() {
	if k.changed != nil {
		close(k.changed)
		k.changed = nil
	}
}

// first returns the actor that has waited longest, or nil.
func (k *kind) first() *actor {
	a, s := front(&k.queue), front(&k.suspects)
	if a == nil || s != nil && s.since <= a.since {
		return s
	}
	return a
}

func front(l *list.List) *actor {
	if e := l.Front(); e != nil {
		return e.Value.(*actor)
	}
	return nil
}

func (k *kind) waiting() int { return k.queue.Len() + k.suspects.Len() }

// ActorChanged notes a named actor's state. It ignores one that is older than the state that it has.
func (l *Lender) ActorChanged(j *entropy.Job) {
	defer l.lock()()
	a := l.actors[j.ID]
	switch {
	case a == nil && !ready(j), a != nil && j.Version <= a.job.Version:
		return
	case a == nil:
		a = &actor{job: j, kind: l.kind(KindOf(j))}
		if r := j.ActorRecord(); r.Through < r.TurnRecord().Singly {
			a.strikes, a.through = crashStrikes, r.TurnRecord().Singly
		}
		l.actors[j.ID] = a
	case a.runner == nil && ready(j), a.runner != nil && j.State == entropy.Scheduled && j.Mail().Done == a.loan.after:
		a.job = j
		return
	default:
		a.job = j
		l.withdraw(a)
	}
	if j.Mail().Done >= a.through {
		a.strikes = 0
	}
	a.since, a.sinceBusy = l.now, a.kind.busy
	l.offer(a)
}

// withdraw ends an actor's loan or its wait.
func (l *Lender) withdraw(a *actor) {
	k := a.kind
	k.tick(l.now)
	switch r := a.runner; {
	case r != nil:
		delete(r.loans, a)
		if a.runner, r.used = nil, l.now; a.suspect() {
			r.suspects--
			k.ring()
		}
	case a.place != nil:
		a.list().Remove(a.place)
		a.place = nil
	case k.bound[a.job.ID] != nil:
		k.bound[a.job.ID].next = nil
	}
}

func (a *actor) list() *list.List {
	if a.suspect() {
		return &a.kind.suspects
	}
	return &a.kind.queue
}

// offer lets a withdrawn actor wait, or forgets it if it has nothing to do. One that was given back goes to the front.
func (l *Lender) offer(a *actor) {
	k := a.kind
	switch {
	case !ready(a.job):
		delete(l.actors, a.job.ID)
		return
	case k.bound[a.job.ID] != nil:
		k.bound[a.job.ID].next = a
	case a.since < l.now:
		a.place = a.list().PushFront(a)
	default:
		a.place = a.list().PushBack(a)
	}
	k.ring()
	if k.single || !slices.ContainsFunc(k.runners, (*runner).takesAny) && k.starting() == 0 {
		l.planIn(0)
	} else {
		l.planIn(patience)
	}
}

// planIn makes sure that Plan is called within the given time.
func (l *Lender) planIn(d time.Duration) {
	if l.due > l.now+d {
		l.due = l.now
		l.cfg.Replan()
	}
}
