//go:build unix

// Package plane runs one control plane of a synchronous pair. It keeps the plane's role on
// disk, replicates the data directory to the partner or from it, and starts and stops the
// control plane proper as the rules of package failover demand.
package plane

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// Host is the control plane that a [Plane] starts and stops.
type Host interface {
	// Serve opens the control plane on a listener, and runs it until ctx ends.
	Serve(ctx context.Context, api net.Listener) error
	// TakeOver makes the directory a control plane's, in a new generation. A crash may repeat it.
	TakeOver(ctx context.Context, r Record) error
	// Demote makes the directory a standby's, if it is not.
	Demote(ctx context.Context) error
	// Covers returns the journal's position, and whether its history contains or replaces theirs.
	Covers(ctx context.Context, theirs string) (position string, covers bool, err error)
	// Position returns the running control plane's position, or "".
	Position() string
}

// Config configures a [Plane].
type Config struct {
	Dir, Journal string   // the data directory, which the caller has locked, and the journal's name in it
	Without      []string // files that are not replicated
	Witness      string   // the worker that this plane wants as the witness
	Secure       bool     // the API uses TLS
	LeaseTTL     time.Duration
	Version      string
	Logger       *slog.Logger
}

// The timeouts decide how soon a failure is handled, never whether that is safe.
const (
	pollInterval  = 250 * time.Millisecond // between idle rounds, hellos, and questions to the witness
	overdueAfter  = time.Second            // a primary without a confirmation stops counting workers' silence
	primaryClaims = 2 * time.Second
	refuseAfter   = 4 * time.Second // it refuses requests instead of holding them
	standbyClaims = 5 * time.Second // later than the primary, so that a cut link alone causes no failover
	startClaims   = 30 * time.Second
	streamTimeout = 2 * time.Minute // for one read or write of the replication stream
)

// Plane is safe for concurrent use.
type Plane struct {
	cfg      Config
	host     Host
	listener *link.Listener
	wake     chan struct{} // has a token when a round is wanted

	mu      sync.Mutex
	record  *Record       // nil: this control plane has no partner yet
	changed chan struct{} // closed and replaced with each change below
	term    *term

	begun, confirmed uint64       // rounds
	ship             *backup.Ship // of the stream to the partner; nil: there is none
	stream           *link.Conn
	heard            time.Time // the last confirmation, or the last bytes from the primary
	claimAt          time.Time
	partner          hello  // as last heard
	trouble          string // why the planes do not replicate
	broken           bool   // the last round could not be stored
	stranger         bool   // something else answers at the partner's address
	forcing          bool   // an operator wants it to claim now
	stopping         bool   // the process is ending
	witnesses        map[string]sighting
}

// term is a time in which the plane leads, or follows.
type term struct {
	ctx      context.Context
	end      context.CancelFunc
	leads    bool
	ready    bool // the directory is prepared for it
	closed   bool // the barrier lets nothing pass any more
	streams  sync.WaitGroup
	shipping sync.Mutex // held by the stream to the partner
}

// New returns a plane that serves on l. The data directory need not belong to a pair yet.
func New(cfg Config, host Host, l net.Listener) (*Plane, error) {
	r, err := ReadRecord(cfg.Dir)
	return &Plane{cfg: cfg, host: host, listener: &link.Listener{Listener: l}, record: r, wake: make(chan struct{}, 1),
		changed: make(chan struct{}), claimAt: time.Now().Add(startClaims), witnesses: make(map[string]sighting)}, err
}

// Run leads and follows in turn, until ctx ends or the control plane fails.
func (p *Plane) Run(ctx context.Context) error {
	links, unlink := context.WithCancel(context.WithoutCancel(ctx))
	var all sync.WaitGroup
	all.Go(func() { p.listener.Serve(func(conn net.Conn) { p.accept(links, conn) }) })
	all.Go(func() { p.report(links) })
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
	p.mu.Lock()
	r := p.current()
	t := &term{leads: r.Leads()}
	t.ctx, t.end = context.WithCancel(links)
	p.term = t
	p.mu.Unlock()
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
	if err := p.host.Demote(links); err != nil {
		return err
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

// change applies f to the record. The new record is on disk before anybody sees it.
func (p *Plane) change(f func(*Record)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	old, next := p.current(), p.current()
	if f(&next); next == old || next.ID == "" {
		return nil
	}
	if err := next.Write(p.cfg.Dir); err != nil {
		p.trouble = "cannot record the role: " + err.Error()
		return err
	}
	p.record = &next
	if next.Role != old.Role {
		p.cfg.Logger.Warn("this control plane's role in its pair has changed", "role", next.Role, "was", old.Role, "pairing", next.N, "partner", next.Address)
	}
	if next.Paired() && !old.Paired() {
		p.hear(next.Role)
	}
	if t := p.term; t != nil && (next.Leads() != t.leads || next.Takeover || next.Role == failover.Fenced) {
		t.closed = true
		t.end()
	}
	p.broadcast()
	return nil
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

// isLinkError reports whether err came from the network, and not from this host's disk.
func isLinkError(err error) bool {
	_, network := errors.AsType[*net.OpError](err)
	return network || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.Canceled) || errors.Is(err, errNotFollowing)
}
