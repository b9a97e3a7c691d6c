//go:build unix

// Package plane runs one control plane of a synchronous pair. It keeps the plane's role on
// disk, replicates the data directory to the partner or from it, and starts and stops the
// control plane proper as the rules of package failover demand.
package plane

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// Host is the control plane that a [Plane] starts and stops.
type Host interface {
	// Serve opens the control plane on a listener, and runs it until ctx ends. It calls opened in between.
	Serve(ctx context.Context, api net.Listener, opened func()) error
	// TakeOver makes the directory a control plane's, in a new generation. A crash may repeat it.
	TakeOver(ctx context.Context, r Record) error
	// Demote makes the directory a standby's, if it is not.
	Demote(ctx context.Context, r Record) error
	// Health returns the running control plane's trouble with its storage, if any.
	Health() error
	// Position returns the running control plane's position, or "".
	Position() string
}

// Config configures a [Plane].
type Config struct {
	Dir, Journal string      // the data directory, which the caller has locked, and the journal's name in it
	Data         replica.Dir // the same directory
	Without      []string    // files that are not replicated
	Witness      string      // the worker that this plane wants as the witness
	Secure       bool        // the API uses TLS
	LeaseTTL     time.Duration
	Settings     func() replica.Settings // those that both planes should share
	Version      string
	Logger       *slog.Logger
}

// The timeouts decide how soon a failure is handled, never whether that is safe.
const (
	pollInterval    = 250 * time.Millisecond // between idle rounds, hellos, and questions to the witness
	overdueAfter    = time.Second            // a primary without a confirmation stops counting workers' silence
	primaryClaims   = 2 * time.Second
	refuseAfter     = 4 * time.Second // it refuses requests instead of holding them
	standbyClaims   = 5 * time.Second // later than the primary, so that a cut link alone causes no failover
	startClaims     = 30 * time.Second
	unhealthyClaims = 15 * time.Second // added for an unhealthy plane, so that a healthy partner comes first
	longestRound    = 15 * time.Second // for which a serving primary waits while the standby makes progress
	streamTimeout   = 2 * time.Minute  // for one read or write of the replication stream
)

// Plane is safe for concurrent use.
type Plane struct {
	cfg       Config
	host      Host
	listener  *link.Listener
	wake      chan struct{} // has a token when a round is wanted
	run, boot string        // the IDs of this process, and of its host's boot
	checks    *backup.Checks

	writing sync.Mutex // held while the record changes; mu is not held for the write, because the disk may hang

	mu      sync.Mutex
	record  *Record       // nil: this control plane has no partner yet
	changed chan struct{} // closed and replaced with each change below
	term    *term

	begun, confirmed uint64       // rounds
	ship             *backup.Ship // of the stream to the partner; nil: there is none
	stream           *link.Conn
	heard            time.Time // the last confirmation, or the last bytes from the primary
	claimAt          time.Time
	partner          hello // as last heard
	partnerAt        time.Time
	partnerCrashes   recent
	stalls           recent // of this plane as a standby
	working          bool   // the stream waits for this host, not for the link
	unsent           int64  // bytes of small files since the last round began
	trouble          string // why the planes do not replicate
	broken           bool   // the last round could not be stored
	stranger         bool   // something else answers at the partner's address
	forcing          bool   // an operator wants it to claim now
	stopping         bool   // the process is ending
	witnesses        map[string]sighting

	health     health
	history    failover.History // at most what this plane has on disk
	acked      failover.Mark    // at most what both planes have
	replicated uint64           // the pairing in which this process last completed a round
	settings   replica.Settings
	kept       []string // see [replica.Dir.Kept]
}

// term is a time in which the plane leads, or follows.
type term struct {
	ctx      context.Context
	end      context.CancelFunc
	leads    bool
	ready    bool // the directory is prepared for it
	serving  bool // the control plane has opened
	closed   bool // the barrier lets nothing pass any more
	streams  sync.WaitGroup
	shipping sync.Mutex // held by the stream to the partner
	retryAt  time.Time  // under shipping: when a stream that failed on this host is tried again
}

// New returns a plane that serves on l. The data directory need not belong to a pair yet.
func New(cfg Config, host Host, l net.Listener) (*Plane, error) {
	r, err := ReadRecord(cfg.Dir)
	p := &Plane{cfg: cfg, host: host, listener: &link.Listener{Listener: l}, record: r, wake: make(chan struct{}, 1),
		changed: make(chan struct{}), claimAt: time.Now().Add(startClaims), witnesses: make(map[string]sighting),
		run: rand.Text(), health: health{damaged: make(map[string]bool)}, settings: cfg.Settings()}
	p.checks = cfg.Data.Checks(p.damaged)
	p.boot, _ = boottime.BootID() // it only serves a warning
	return p, err
}

// Run leads and follows in turn, until ctx ends or the control plane fails.
func (p *Plane) Run(ctx context.Context) error {
	links, unlink := context.WithCancel(context.WithoutCancel(ctx))
	var all sync.WaitGroup
	all.Go(func() { p.listener.Serve(func(conn net.Conn) { p.accept(links, conn) }) })
	all.Go(func() { p.report(links) })
	all.Go(func() { p.watchHealth(links) })
	defer context.AfterFunc(ctx, func() { p.update(func() { p.stopping = true }) })()
	defer func() { unlink(); p.listener.Close(); all.Wait() }()
	for ctx.Err() == nil {
		if err := p.runTerm(ctx, links); err != nil {
			return err
		}
	}
	return nil
}

func (p *Plane) runTerm(ctx, links context.Context) (err error) {
	p.writing.Lock() // the change that ended the last term may not be on disk yet
	p.mu.Lock()
	r := p.current()
	t := &term{leads: r.Leads()}
	t.ctx, t.end = context.WithCancel(links)
	p.term, p.trouble = t, ""
	p.mu.Unlock()
	p.writing.Unlock()
	defer func() {
		p.update(func() { t.closed = true })
		t.end()
		t.streams.Wait()
	}()
	switch {
	case r.Role == failover.Fenced:
		return errFenced(p.cfg.Dir, r)
	case r.Takeover:
		if err := p.host.TakeOver(links, r); err != nil {
			return err
		}
		return p.change(func(r *Record) { r.Takeover = false })
	case t.leads:
		return p.lead(ctx, t)
	}
	p.follow(ctx, t)
	return nil
}

// current returns the record. A control plane without a partner counts as alone.
func (p *Plane) current() Record {
	if p.record == nil {
		return Record{State: failover.State{Role: failover.Alone}}
	}
	return *p.record
}

func (p *Plane) snapshot() Record {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current()
}

// update calls f under the lock, and wakes all who wait.
func (p *Plane) update(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	p.broadcast()
}

func (p *Plane) broadcast() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// await returns when done, which it calls under the lock, is true.
func (p *Plane) await(ctx context.Context, done func() bool) error {
	for {
		p.mu.Lock()
		ok, changed := done(), p.changed
		p.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// change applies f, which it calls under the lock, to the record. The new record is on disk before
// anybody sees it, but a plane that has lost the lead stops serving even if its disk fails.
func (p *Plane) change(f func(*Record)) error {
	p.writing.Lock()
	defer p.writing.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	old, next := p.current(), p.current()
	if f(&next); next == old || next.ID == "" {
		return nil
	}
	p.annotate(old, &next)
	if old.Leads() && !next.Leads() {
		p.endTerm()
	}
	p.mu.Unlock()
	err := next.Write(p.cfg.Dir)
	p.mu.Lock()
	if err != nil {
		return fmt.Errorf("cannot record the role: %s", link.Cause(err))
	}
	p.record = &next
	if next.Role != old.Role {
		p.cfg.Logger.Warn("this control plane's role in its pair has changed", "role", next.Role, "was", old.Role, "pairing", next.N, "partner", next.Address)
	}
	if next.Paired() && !old.Paired() {
		p.hear(next.Role)
	}
	if next.Leads() != old.Leads() || next.Takeover || next.Role == failover.Fenced {
		p.endTerm()
	}
	p.broadcast()
	return nil
}

func (p *Plane) endTerm() {
	if t := p.term; t != nil {
		t.closed = true
		t.end()
		p.broadcast()
	}
}

// annotate records with what, and why, a plane goes on alone.
func (p *Plane) annotate(old Record, next *Record) {
	if next.Role == old.Role {
		return
	}
	if next.Base = (failover.History{}); next.Role == failover.Alone && p.replicated == next.N && !p.broken {
		next.Base = p.history
	}
	switch problem := p.partnerProblem(); {
	case !next.Takeover || p.forcing:
		next.Cause = ""
		return
	case problem != "":
		next.Cause = "the primary was unhealthy: " + problem
	case p.partner.State.Role == failover.Behind:
		next.Cause = "the primary's data was older than the standby's"
	case p.partner.Stopping:
		next.Cause = "the primary was stopped"
	default:
		next.Cause = "the primary did not answer"
	}
	if p.partner.State.ID != "" && p.partner.Run == "" {
		next.Cause += "; it ran an older release, so clients of the embedded NATS server must create their durable consumers again"
	}
	if differ := p.settings.Differences(p.partner.Settings); differ != "" {
		next.Cause += "; these settings are different now: " + differ
	}
}

// hear notes a sign of life from the partner, which puts off the claim.
func (p *Plane) hear(r failover.Role) {
	p.heard = time.Now()
	if p.claimAt = p.heard.Add(standbyClaims); r == failover.Primary {
		p.claimAt = p.heard.Add(primaryClaims)
	}
}

// claimWait is how long Force waits for the witness.
const claimWait = 3 * time.Second

// Force promotes the plane: with the witness's grant if it can get one, else without. It
// returns once the directory is a control plane's.
func (p *Plane) Force(ctx context.Context) error {
	p.update(func() { p.forcing = true })
	defer p.update(func() { p.forcing = false })
	asking, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	_ = p.await(asking, func() bool { return p.current().Claim().Witness == "" }) // without a grant it goes on below
	if err := p.change(func(r *Record) { r.State = r.Force(time.Now().UnixMilli()) }); err != nil {
		return err
	}
	return p.await(ctx, func() bool { return !p.current().Takeover })
}

var errReplaced = entropy.Errorf(entropy.CodeUnavailable, "this control plane is stopping, or the other one of its pair has taken over").
	WithHint("list both control planes in --server, separated by a comma")

func errFenced(dir string, r Record) error {
	return entropy.Errorf(entropy.CodeConflict,
		"the control plane at %s was promoted by force, so this one must not serve; %s is unchanged, and may hold work that the other lacks", r.Address, dir).
		WithHint("to make this host the standby again, run entropy standby --sync with a new --data directory")
}
