package enroll

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// Limits on unauthenticated pairing requests. The rate limit also bounds guessing. To impersonate a worker, a man in
// the middle must start pairings until one's code has the same first half as the code on the worker's screen. That half
// has 2^25 possible values.
const (
	maxPairings           = 16               // maximum number of pending pairings
	maxPairingsPerAddress = 4                // maximum number of pending pairings from one address
	pairingBurst          = 8                // burst size of the rate limit
	pairingEvery          = 10 * time.Second // sustained rate: one pairing per interval
	pairingTTL            = 10 * time.Minute // time for a user to confirm the code
	revealTimeout         = 30 * time.Second // time for the worker to reveal its nonce
)

// Pairings enrolls workers that have no token. It implements [api.Pairings].
type Pairings struct {
	tokens *Tokens // records the enrollments
	now    func() time.Time
	logger *slog.Logger

	mu   sync.Mutex
	open map[string]*pairing // by ID
	full time.Time           // when the rate limit's full burst is available again
}

// pairing is one worker's pending pairing.
type pairing struct {
	id         string
	commitment string
	facts      identity.Pairing // the worker's nonce is empty until it is revealed
	hostname   string
	address    string
	started    time.Time
	confirmed  bool
	proof      string
}

var _ api.Pairings = (*Pairings)(nil)

// NewPairings returns a Pairings that uses the given [Tokens] to enroll confirmed workers.
func NewPairings(tokens *Tokens) *Pairings {
	return &Pairings{tokens: tokens, now: tokens.conf.Now, logger: tokens.conf.Logger, open: map[string]*pairing{}}
}

func (p *pairing) expires() time.Time {
	if p.facts.WorkerNonce == "" {
		return p.started.Add(revealTimeout)
	}
	return p.started.Add(pairingTTL)
}

// info returns the pairing as an admin sees it.
func (p *pairing) info() auth.Pairing {
	return auth.Pairing{Worker: p.facts.Worker, Hostname: p.hostname, Address: p.address, Check: p.facts.Check(),
		StartedAt: p.started, ExpiresAt: p.expires(), Confirmed: p.confirmed}
}

// expire removes expired pairings.
func (p *Pairings) expire(now time.Time) {
	for id, x := range p.open {
		if !now.Before(x.expires()) {
			delete(p.open, id)
		}
	}
}

// Start implements [api.Pairings].
func (p *Pairings) Start(ctx context.Context, r auth.PairRequest, address string) (auth.PairOffer, error) {
	if err := checkPairRequest(r); err != nil {
		return auth.PairOffer{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.now().UTC().Truncate(time.Millisecond)
	p.expire(now)
	for id, x := range p.open {
		if x.address == address && x.facts.Worker == r.Worker && x.facts.KeyHash == r.KeyHash {
			delete(p.open, id) // the same worker started over
		}
	}
	if err := p.admit(address, now); err != nil {
		return auth.PairOffer{}, err
	}
	if err := p.tokens.checkNameFree(ctx, r.Worker, r.KeyHash); err != nil { // checked after p.admit, so that probing for worker names is rate-limited
		return auth.PairOffer{}, err
	}
	pin, _ := p.tokens.conf.Authority.Proof()
	x := &pairing{id: entropy.NewID(), commitment: r.Commitment, hostname: r.Hostname, address: address, started: now,
		facts: identity.Pairing{ClusterID: p.tokens.conf.ClusterID, CAPin: pin, Worker: r.Worker, KeyHash: r.KeyHash, ControlNonce: identity.NewNonce()}}
	p.open[x.id] = x
	p.logger.Info("a worker without a token asks to be let in; entropy worker pair shows it", "worker", r.Worker, "host", r.Hostname, "address", address)
	return auth.PairOffer{ID: x.id, Nonce: x.facts.ControlNonce}, nil
}

// admit counts a new pairing, or returns an error if it would exceed a limit.
func (p *Pairings) admit(address string, now time.Time) error {
	ofOne := 0
	for _, x := range p.open {
		if x.address == address {
			ofOne++
		}
	}
	full := p.full
	if full.Before(now) {
		full = now
	}
	full = full.Add(pairingEvery)
	if ofOne >= maxPairingsPerAddress || len(p.open) >= maxPairings || full.Sub(now) > pairingBurst*pairingEvery {
		return entropy.Errorf(entropy.CodeOverloaded, "too many workers are waiting to be paired").
			WithHint("confirm the waiting workers with entropy worker pair, or give this one a join token, which this limit does not affect")
	}
	p.full = full
	return nil
}

// checkPairRequest validates a pairing request, whose fields are untrusted and will be shown to an admin.
func checkPairRequest(r auth.PairRequest) error {
	if err := core.ValidateID("worker name", string(r.Worker)); err != nil {
		return err
	}
	if len(r.Hostname) > api.MaxHostname || strings.ContainsFunc(r.Hostname, func(c rune) bool { return !unicode.IsPrint(c) }) {
		return entropy.Errorf(entropy.CodeInvalid, "invalid host name").WithHint("a host name must be printable and at most %d bytes long", api.MaxHostname)
	}
	if !identity.IsDigest(r.KeyHash) || !identity.IsDigest(r.Commitment) {
		return entropy.Errorf(entropy.CodeInvalid, "key_hash or commitment is not a SHA-256 in hex").
			WithHint("run entropy worker --trust-lan from the same release as the control plane")
	}
	return nil
}

var errPairingGone = entropy.Errorf(entropy.CodeNotFound, "pairing not found: it timed out, or the control plane was restarted").WithHint("start pairing again")

// Reveal implements [api.Pairings].
func (p *Pairings) Reveal(_ context.Context, id, nonce string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expire(p.now())
	x := p.open[id]
	switch {
	case x == nil:
		return errPairingGone
	case x.facts.WorkerNonce == nonce:
		return nil // a retry
	case x.facts.WorkerNonce != "" || !identity.Opens(x.commitment, nonce):
		delete(p.open, id)
		return entropy.Errorf(entropy.CodeInvalid, "the nonce does not match the commitment").WithHint("start pairing again")
	}
	x.facts.WorkerNonce = nonce
	return nil
}

// State implements [api.Pairings].
func (p *Pairings) State(_ context.Context, id string) (auth.PairState, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expire(p.now())
	x := p.open[id]
	if x == nil {
		return auth.PairState{}, errPairingGone
	}
	return auth.PairState{Confirmed: x.confirmed, Proof: x.proof}, nil
}

// List implements [api.Pairings].
func (p *Pairings) List(context.Context) ([]auth.Pairing, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expire(p.now())
	list := []auth.Pairing{}
	for _, x := range p.open {
		if x.facts.WorkerNonce != "" {
			list = append(list, x.info())
		}
	}
	slices.SortFunc(list, func(a, b auth.Pairing) int {
		return cmp.Or(a.StartedAt.Compare(b.StartedAt), cmp.Compare(a.Worker, b.Worker))
	})
	return list, nil
}

// Confirm implements [api.Pairings].
func (p *Pairings) Confirm(ctx context.Context, code string) (auth.Pairing, error) {
	check, secret, err := identity.ParseCode(code)
	if err != nil {
		return auth.Pairing{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expire(p.now())
	x, err := p.find(check)
	if err != nil {
		return auth.Pairing{}, err
	}
	if err := p.tokens.enroll(ctx, x.facts.Worker, x.facts.KeyHash, x.hostname); err != nil {
		return auth.Pairing{}, err
	}
	x.confirmed, x.proof = true, x.facts.Proof(secret)
	p.logger.Info("a worker was paired", "worker", x.facts.Worker, "host", x.hostname, "address", x.address, "by", core.PrincipalFrom(ctx))
	return x.info(), nil
}

// find returns the pairing whose code starts with the given check (the first half of a code). If several match, it
// cancels them all.
func (p *Pairings) find(check string) (*pairing, error) {
	var found []*pairing
	for _, x := range p.open {
		if x.facts.WorkerNonce != "" && x.facts.Check() == check {
			found = append(found, x)
		}
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return nil, entropy.Errorf(entropy.CodeNotFound, "no worker is waiting with a code that begins with %s", check).
			WithHint("list the waiting workers with entropy worker pair. " +
				"If a worker shows this code right now, its connection is being intercepted: do not pair it, use a join token")
	}
	for _, x := range found {
		delete(p.open, x.id)
	}
	return nil,
		entropy.Errorf(entropy.CodeConflict, "%d workers are waiting with a code that begins with %s: the code was copied, so none is accepted", len(found), check).
			WithHint("use a join token: entropy token create --role join")
}
