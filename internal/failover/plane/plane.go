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
	"os"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
	"github.com/entropy-fabric/entropy/internal/files/floor"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// Host is the control plane that a [Plane] starts and stops.
type Host interface {
	// Serve opens the control plane on a listener, calls opened, and then serves until ctx is done.
	Serve(ctx context.Context, api net.Listener, opened func()) error
	// TakeOver promotes the data directory and starts a new generation of the journal, which supersedes the old
	// primary's. It may be called again after a crash.
	TakeOver(ctx context.Context, r Record) error
	// Demote converts the data directory to a standby's copy, unless it already is one.
	Demote(ctx context.Context, r Record) error
	// Health returns the running control plane's storage error, if any.
	Health() error
	// Position returns the running control plane's position, or "".
	Position() string
}

// Config configures a [Plane].
type Config struct {
	Dir, Journal string      // the data directory, which the caller has locked, and the journal's name in it
	Data         replica.Dir // the same directory
	Without      []string    // files that are not replicated
	Witness      string      // the name of the worker configured as the witness
	Secure       bool        // the API uses TLS
	Discover     bool        // search the local networks for a partner that has moved
	LeaseTTL     time.Duration
	Settings     func() replica.Settings // returns the settings that both planes should share
	Version      string
	Logger       *slog.Logger
}

// These timeouts determine how quickly a failure is handled. Safety does not depend on them.
const (
	pollInterval    = 250 * time.Millisecond // between replication rounds when idle, and between polls of the partner or the witness
	overdueAfter    = time.Second            // without a confirmation for this long, a primary stops timing out its workers
	primaryClaims   = 2 * time.Second
	refuseAfter     = 4 * time.Second // without a confirmation for this long, a primary refuses requests instead of holding them
	standbyClaims   = 5 * time.Second // the standby's delay before asking to take over; above primaryClaims, so a broken link causes no failover
	startClaims     = 30 * time.Second
	unhealthyClaims = 15 * time.Second // extra delay for an unhealthy plane, so that a healthy partner asks the witness first
	longestRound    = 15 * time.Second // the longest that a serving primary waits for a standby that is making progress
	streamTimeout   = 2 * time.Minute  // for one read or write of the replication stream
)

// Plane runs one control plane of a pair. It is safe for concurrent use.
type Plane struct {
	cfg       Config
	host      Host
	listener  *link.Listener
	wake      chan struct{} // signaled to request a round
	run, boot string        // the IDs of this process, and of its host's boot
	hostname  string
	checks    *backup.Checks

	writing sync.Mutex // held while the record changes; mu is not held for the write, because the disk may hang

	mu      sync.Mutex
	record  *Record       // nil until this control plane has a partner
	changed chan struct{} // closed and replaced whenever a field below changes
	term    *term

	begun, confirmed uint64       // the numbers of the last rounds begun and confirmed
	ship             *backup.Ship // sends the replication stream; nil if there is none
	stream           *link.Conn
	heard            time.Time // when the last confirmation, or the last data from the primary, arrived
	claimAt          time.Time
	partner          hello // the partner's latest hello
	partnerAt        time.Time
	partnerCrashes   recent
	stalls           recent // the times at which this plane stalled as a standby
	working          bool   // the stream is busy with local work, not waiting for the link
	unsent           int64  // total bytes of the small files passed to SendAhead since the last round began
	trouble          string // why the planes do not replicate
	broken           bool   // the last round could not be stored
	stranger         bool   // a server outside the pair answers at the partner's address
	lost             bool   // the partner did not answer the last call to its address
	caller           string // the address from which the partner last called
	forcing          bool   // an operator is forcing a promotion, so ask the witness at once
	stopping         bool   // the process is ending
	inherited        string // the witness in the cluster's settings; see storeWitness
	witnesses        map[string]sighting

	health     health
	space      *floor.Space     // the state of the disk after a recent round that this plane stored
	history    failover.History // the position of the local data; never ahead of what is on disk
	acked      failover.Mark    // a position that both planes are known to have reached
	replicated uint64           // the pairing in which this process last completed a round
	settings   replica.Settings
	kept       []string // paths of the copies of replaced data that [replica.Dir.Keep] has saved
}

// term is a period during which the plane either leads or follows.
type term struct {
	ctx      context.Context
	end      context.CancelFunc
	leads    bool
	ready    bool // the data directory is ready to be replicated
	serving  bool // the control plane has opened
	closed   bool // Barrier fails from now on
	streams  sync.WaitGroup
	shipping sync.Mutex // held by the stream to the partner
	retryAt  time.Time  // when a stream that failed locally may be retried; guarded by shipping
}

// New returns a plane that serves on l. The data directory need not belong to a pair yet.
func New(cfg Config, host Host, l net.Listener) (*Plane, error) {
	r, err := ReadRecord(cfg.Dir)
	p := &Plane{cfg: cfg, host: host, listener: &link.Listener{Listener: l}, record: r, wake: make(chan struct{}, 1),
		changed: make(chan struct{}), claimAt: time.Now().Add(startClaims), witnesses: make(map[string]sighting),
		run: rand.Text(), health: health{damaged: make(map[string]bool)}}
	if r == nil {
		p.listener.API() // this plane is certain to serve, so let clients wait for it
	} else {
		p.settings = cfg.Settings()
	}
	p.checks = cfg.Data.Checks(p.damaged)
	p.boot, _ = boottime.BootID() // used only for a warning
	p.hostname, _ = os.Hostname() // the pair also works without names
	return p, err
}

// Run leads or follows, as the plane's role requires, until ctx is done or the control plane fails.
func (p *Plane) Run(ctx context.Context) error {
	links, unlink := context.WithCancel(context.WithoutCancel(ctx))
	var all sync.WaitGroup
	all.Go(func() { p.listener.Serve(func(conn net.Conn) { p.accept(links, conn) }) })
	all.Go(func() { p.report(links) })
	all.Go(func() { p.watchHealth(links) })
	all.Go(func() { p.trackPartner(links) })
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
		return Record{Role: failover.Alone}
	}
	return *p.record
}

func (p *Plane) snapshot() Record {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.current()
}

// HasPartner reports whether the data directory belongs to a pair.
func (p *Plane) HasPartner() bool { return p.snapshot().ID != "" }

// AwaitPartner blocks until the data directory belongs to a pair, or ctx is done.
func (p *Plane) AwaitPartner(ctx context.Context) error {
	return p.await(ctx, func() bool { return p.record != nil })
}

// update calls f under the lock and wakes all callers of await.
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

// await blocks until done returns true or ctx is done. It calls done under the lock.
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

// change applies f to the record, under the lock. The new record becomes visible only once it is on disk, but a
// plane that has lost the lead stops serving even if the write fails.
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
		p.recordContact(next.Role)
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

// annotate sets next.Base and next.Cause when the role changes.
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
	if differ := p.settings.Differences(p.partner.Settings); differ != "" {
		next.Cause += "; these settings are different now: " + differ
	}
}

// recordContact records contact with the partner, which postpones this plane's request to the witness to continue alone.
func (p *Plane) recordContact(r failover.Role) {
	p.heard = time.Now()
	if p.claimAt = p.heard.Add(standbyClaims); r == failover.Primary {
		p.claimAt = p.heard.Add(primaryClaims)
	}
}

// claimWait is how long Force waits for the witness.
const claimWait = 3 * time.Second

// Force promotes the plane. It first asks the witness for permission, but proceeds without it after claimWait. It
// returns once the data directory has been promoted.
func (p *Plane) Force(ctx context.Context) error {
	p.update(func() { p.forcing = true })
	defer p.update(func() { p.forcing = false })
	asking, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	_ = p.await(asking, func() bool { return p.current().Claim().Witness == "" }) // on timeout, promote without a grant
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
