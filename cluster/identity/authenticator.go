package identity

import (
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"crypto/subtle"
	"encoding/hex"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Config configures an [Authenticator]. The zero value is valid.
type Config struct {
	// Now is the clock for token expiry; nil means time.Now.
	Now func() time.Time
	// ClusterID and CAPin must match the corresponding fields of a presented [auth.Ticket], if it has them. This
	// rejects a damaged ticket or one from another cluster, even if its secret is valid. "" accepts any value.
	ClusterID, CAPin string
	// KnownPin, if set, is used instead of CAPin to check the CA fingerprint in a ticket. It can accept earlier CAs, so
	// that tickets stay valid after a CA rotation.
	KnownPin func(pin string) bool
	// SessionKey signs browser sessions. It should be 32 random bytes that persist across restarts. If it is nil, a
	// restart signs every browser out.
	SessionKey []byte
	// Signing sets which workers must sign their requests.
	Signing Signing
}

// Authenticator identifies the caller of a request from the known tokens and worker keys, of which it stores only
// hashes. It is safe for concurrent use.
type Authenticator struct {
	now  func() time.Time
	conf Config

	sessionKey []byte
	codes      codes
	unknown    unknownWorkers

	run       string    // a public key that identifies this process in request signatures; see [auth.Run]
	began     time.Time // start time of this run
	replays   replayCache
	runSecret *ecdh.PrivateKey // private key for the public key in the "run" field; see [auth.RunKey]

	mu     sync.RWMutex
	tokens map[string]auth.Token       // by id
	keys   map[entropy.WorkerID]string // the hash of each worker's key
	ended  map[entropy.WorkerID]string // hash of a key that was revoked, by worker
	bound  map[entropy.WorkerID]boundKey
	guards map[*guard]struct{}
}

// NewAuthenticator returns an authenticator with no tokens or keys.
func NewAuthenticator(conf Config) *Authenticator {
	if conf.Now == nil {
		conf.Now = time.Now
	}
	if conf.SessionKey == nil {
		conf.SessionKey = []byte(rand.Text())
	}
	secret, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		panic(err) // the system's randomness does not fail
	}
	return &Authenticator{now: conf.Now, conf: conf, sessionKey: conf.SessionKey,
		run: hex.EncodeToString(secret.PublicKey().Bytes()), runSecret: secret, began: conf.Now(), replays: replayCache{max: maxSignatures},
		tokens: map[string]auth.Token{}, keys: map[entropy.WorkerID]string{},
		ended: map[entropy.WorkerID]string{}, bound: map[entropy.WorkerID]boundKey{}, guards: map[*guard]struct{}{}}
}

// Set replaces all tokens, and cancels the open requests of removed or revoked ones; see [Authenticator.Guard].
func (a *Authenticator) Set(tokens []auth.Token) {
	m := make(map[string]auth.Token, len(tokens))
	for _, t := range tokens {
		m[t.ID] = t
	}
	a.mu.Lock()
	a.tokens = m
	a.mu.Unlock()
	a.recheck("")
}

// Add adds a token, or replaces the one with the same ID. A revocation applies from the next request, and cancels the
// token's open requests.
func (a *Authenticator) Add(t auth.Token) {
	a.mu.Lock()
	_, known := a.tokens[t.ID]
	a.tokens[t.ID] = t
	a.mu.Unlock()
	if known {
		a.recheck("")
	}
}

// SetWorkerKey sets the hash of a worker's key; "" removes the worker. It ignores a revoked key, because a registration
// may race with the revocation.
func (a *Authenticator) SetWorkerKey(id entropy.WorkerID, keyHash string) {
	a.mu.Lock()
	old := a.keys[id]
	switch {
	case keyHash == "":
		delete(a.keys, id)
	case a.ended[id] != keyHash:
		a.keys[id] = keyHash
	}
	a.mu.Unlock()
	if old != "" && old != keyHash {
		a.recheck(id)
	}
}

// RevokeWorkerKey revokes the worker key with this hash, and cancels its open requests.
func (a *Authenticator) RevokeWorkerKey(id entropy.WorkerID, keyHash string) {
	a.mu.Lock()
	delete(a.keys, id)
	a.ended[id] = keyHash
	a.mu.Unlock()
	a.recheck(id)
}

// errUnauthorized is the same for every cause, so that a response does not reveal which credentials exist.
var errUnauthorized = entropy.Errorf(entropy.CodeUnauthorized, "a valid credential is required").
	WithHint("set ENTROPY_TOKEN_FILE or pass --token-file; the control plane's data directory has admin.token for an administrator, and worker.token for workers")

// errChanged cancels the open requests of a user whose role or tenant has changed.
var errChanged = entropy.Errorf(entropy.CodeUnauthorized, "your permissions have changed").WithHint("try again")

// Authenticate identifies the caller from the Authorization header or, if that is absent, from the session cookie.
// With a join token, it also reads [service.HeaderWorkerKey]. Nothing else in the request determines the identity.
// Failures return the same [entropy.CodeUnauthorized] error, except that the holder of a formerly valid token is told
// why it no longer works.
//
// For a join token with a worker's key, the principal is {join, the worker's name, the key's hash}. Without a key, it
// is {join, the token's ID, ""}.
func (a *Authenticator) Authenticate(r *http.Request) (core.Principal, error) {
	p, _, err := a.Identify(r)
	return p, err
}

// Identify is like Authenticate, but also returns the credential's expiry time; zero means never. It accepts a signed
// request only once, and wraps r.Body to return an error instead of EOF if the body does not match the signature.
func (a *Authenticator) Identify(r *http.Request) (core.Principal, time.Time, error) {
	p, expires, err := a.identify(r, false)
	if err != nil {
		a.noteUnknown(r)
	}
	return p, expires, err
}

// identify implements Identify. The "known" argument means that the request was already accepted and is being rechecked.
func (a *Authenticator) identify(r *http.Request, known bool) (core.Principal, time.Time, error) {
	if len(r.Header["Authorization"]) == 0 {
		if t, until, ok := a.session(r); ok {
			return holder(t), until, nil
		}
	}
	c, ok := bearer(r)
	if !ok || !a.matchesCluster(c) {
		return core.Principal{}, time.Time{}, errUnauthorized
	}
	if c.Role == core.RoleJob {
		p, err := a.jobOf(c)
		return p, time.Time{}, err
	}
	if c.Role == core.RoleWorker {
		err := a.validKey(c)
		if err == nil {
			err = a.checkSignature(r, c, known)
		}
		if err != nil {
			return core.Principal{}, time.Time{}, err
		}
		return core.Principal{Role: c.Role, Name: c.ID, KeyHash: c.Hash}, time.Time{}, nil
	}
	t, expires, err := a.validToken(c)
	if err != nil {
		return core.Principal{}, time.Time{}, err
	}
	p := holder(t)
	if keys := r.Header[service.HeaderWorkerKey]; c.Role == core.RoleJoin && len(keys) > 0 {
		key, err := Parse(keys[0])
		if err != nil || len(keys) > 1 || key.Role != core.RoleWorker {
			return core.Principal{}, time.Time{}, errUnauthorized
		}
		if err := a.checkSignature(r, key, known); err != nil {
			return core.Principal{}, time.Time{}, err
		}
		p.Name, p.KeyHash = key.ID, key.Hash
	}
	return p, expires, nil
}

// holder returns a token's principal. A user is identified by name, and any other holder by the token's ID.
func holder(t auth.Token) core.Principal {
	if t.Role == core.RolePerson {
		return core.Principal{Role: t.Role, Name: t.Name, Level: t.Level, Tenant: t.Tenant, Token: t.ID, Since: t.Since}
	}
	return core.Principal{Role: t.Role, Name: t.ID}
}

// User returns the current role and tenant of a recorded principal such as "person:alice", or the zero value if the
// principal is not a user. It reports false for an unknown or removed user, and for a revoked shared token. An
// expired token does not count as revoked.
func (a *Authenticator) User(principal string) (core.Principal, bool) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	name, person := rights.User(principal)
	if !person {
		role, id, _ := strings.Cut(principal, ":")
		t := a.tokens[id]
		return core.Principal{}, !t.Revoked || string(t.Role) != role
	}
	var newest auth.Token
	for _, t := range a.tokens {
		if t.Role == core.RolePerson && t.Name == name && !t.CreatedAt.Before(newest.CreatedAt) {
			newest = t
		}
	}
	return holder(newest), newest.ID != "" && !newest.Revoked
}

// UsersAdded returns when each user with the given name was added, oldest first, including removed users. Renewing an
// expired token does not add a user.
func (a *Authenticator) UsersAdded(name string) []time.Time {
	a.mu.RLock()
	defer a.mu.RUnlock()
	added := map[int64]time.Time{} // by Token.Since, which all tokens of a user share
	for _, t := range a.tokens {
		if t.Role != core.RolePerson || t.Name != name {
			continue
		}
		if first, ok := added[t.Since.UnixMilli()]; !ok || t.CreatedAt.Before(first) {
			added[t.Since.UnixMilli()] = t.CreatedAt
		}
	}
	return slices.SortedFunc(maps.Values(added), time.Time.Compare)
}

// matchesCluster reports whether a ticket's cluster ID and CA pin match this cluster.
func (a *Authenticator) matchesCluster(c Credential) bool {
	known := c.CAPin == "" || a.conf.CAPin == "" || c.CAPin == a.conf.CAPin
	if a.conf.KnownPin != nil {
		known = c.CAPin == "" || a.conf.KnownPin(c.CAPin)
	}
	return known && (c.Cluster == "" || a.conf.ClusterID == "" || c.Cluster == a.conf.ClusterID)
}

// bearer reads the one credential of the Authorization header.
func bearer(r *http.Request) (Credential, bool) {
	values := r.Header["Authorization"]
	const scheme = "bearer "
	if len(values) != 1 || len(values[0]) <= len(scheme) || len(values[0]) > len(scheme)+MaxLength ||
		!strings.EqualFold(values[0][:len(scheme)], scheme) {
		return Credential{}, false
	}
	c, err := Parse(values[0][len(scheme):])
	return c, err == nil
}

// dummyHash is a dummy hash to compare against for unknown IDs, so that timing does not reveal whether an ID exists.
var dummyHash = Hash("")

func (a *Authenticator) validKey(c Credential) error {
	a.mu.RLock()
	want, known := a.keys[entropy.WorkerID(c.ID)]
	was, ended := a.ended[entropy.WorkerID(c.ID)]
	a.mu.RUnlock()
	if !known {
		want = dummyHash
	}
	if !ended {
		was = dummyHash
	}
	same := subtle.ConstantTimeCompare([]byte(want), []byte(c.Hash)) == 1
	gone := subtle.ConstantTimeCompare([]byte(was), []byte(c.Hash)) == 1
	switch {
	case ended && gone:
		return entropy.Errorf(entropy.CodeUnauthorized, "the key of worker %s was revoked", c.ID).
			WithHint("to add the machine again, run entropy worker reset-identity on it, then join with a new token; it needs another --name unless it was removed")
	case !same || !known:
		return errUnauthorized
	}
	return nil
}

// validToken verifies a token, using only the control plane's clock for expiry. It does not check a join token's use
// limit, because workers that already used the token may present it again.
func (a *Authenticator) validToken(c Credential) (t auth.Token, expires time.Time, err error) {
	a.mu.RLock()
	t, known := a.tokens[c.ID]
	a.mu.RUnlock()
	if !known {
		t.Hash = dummyHash
	}
	former := auth.FormerSecret{Hash: dummyHash}
	if t.Former != nil {
		former = *t.Former
	}
	same := subtle.ConstantTimeCompare([]byte(t.Hash), []byte(c.Hash)) == 1
	old := subtle.ConstantTimeCompare([]byte(former.Hash), []byte(c.Hash)) == 1
	if t.ExpiresAt != nil {
		expires = *t.ExpiresAt
	}
	if old && (expires.IsZero() || former.Until.Before(expires)) {
		expires = former.Until
	}
	switch {
	case !same && !old || !known || t.Role != c.Role:
		return t, expires, errUnauthorized
	case t.Revoked:
		return t, expires, entropy.Errorf(entropy.CodeUnauthorized, "this %s token has been revoked", t.Role).
			WithHint("get another from an admin: %s", Replacement(&t))
	case old && !a.now().Before(former.Until):
		return t, expires,
			entropy.Errorf(entropy.CodeUnauthorized, "this %s token was rotated, and this secret expired at %s", t.Role, former.Until.UTC().Format(time.RFC3339)).
				WithHint("use the new secret; if it is lost, ask an admin for another: entropy token rotate %s", t.ID)
	case !expires.IsZero() && !a.now().Before(expires):
		return t, expires, entropy.Errorf(entropy.CodeUnauthorized, "this %s token expired at %s", t.Role, expires.UTC().Format(time.RFC3339)).
			WithHint("get another from an admin: %s", Replacement(&t))
	}
	return t, expires, nil
}

// Replacement returns the command that creates a token with the same rights as t. If t has a name, the command works
// only after t is revoked or has expired.
func Replacement(t *auth.Token) string {
	if t.Role == core.RolePerson {
		return "entropy user add " + t.Name + " --role " + string(t.Level) + " --tenant " + t.Tenant
	}
	command := "entropy token create --role " + string(t.Role)
	if t.Name != "" && t.Name != t.ID {
		command += " --name " + t.Name
	}
	if list := strings.Join(t.Commands, ","); strings.Contains(list, "*") {
		command += " --command '" + list + "'"
	} else if list != "" {
		command += " --command " + list
	}
	return command
}

// TokenID returns the ID of the token in a request, or "" if there is none or the credential is a worker's key. It does
// not verify the token.
func (a *Authenticator) TokenID(r *http.Request) string {
	if c, ok := bearer(r); ok && c.Role != core.RoleWorker {
		return c.ID
	}
	return ""
}

// guard tracks a long-running request, to cancel it when its credential becomes invalid.
type guard struct {
	request *http.Request
	worker  entropy.WorkerID // set for a worker's key; "" for a token or session
	job     *entropy.Job     // set for a job token
	cancel  context.CancelCauseFunc

	mu    sync.Mutex
	who   core.Principal // the caller, as of the start of the request
	ended bool
	timer *time.Timer // fires when the credential expires; nil if it never does
}

// check cancels the request if its credential is no longer valid. Otherwise it resets the expiry timer, because a
// rotation can give a credential a new expiry time.
func (g *guard) check(a *Authenticator) {
	who, expires, err := a.identify(g.request, true)
	if err == nil && g.job != nil {
		err = a.checkOwner(g.job)
	}
	if err != nil {
		g.cancel(err)
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.who == (core.Principal{}) {
		g.who = who
	}
	if g.who != who {
		g.cancel(errChanged)
		return
	}
	if g.timer != nil {
		g.timer.Stop()
		g.timer = nil
	}
	if !expires.IsZero() && !g.ended {
		g.timer = time.AfterFunc(expires.Sub(a.now()), func() { g.cancel(errUnauthorized) })
	}
}

func (g *guard) end() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ended = true
	if g.timer != nil {
		g.timer.Stop()
	}
}

// Guard returns a context that is canceled, with an [entropy.CodeUnauthorized] cause, as soon as the credential in r is
// revoked, replaced or expires. [Authenticator.Identify] must already have accepted r. Call stop when the request ends.
func (a *Authenticator) Guard(ctx context.Context, r *http.Request) (guarded context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	g := &guard{request: r, cancel: cancel}
	g.job, _ = ctx.Value(jobKey{}).(*entropy.Job)
	if c, ok := bearer(r); ok && c.Role == core.RoleWorker {
		g.worker = entropy.WorkerID(c.ID)
	}
	a.mu.Lock()
	a.guards[g] = struct{}{}
	a.mu.Unlock()

	g.check(a) // after registering g, so that a concurrent revocation is not missed
	return ctx, func() {
		g.end()
		a.mu.Lock()
		delete(a.guards, g)
		a.mu.Unlock()
		cancel(nil)
	}
}

// recheck revalidates the long-running requests that [Authenticator.Guard] tracks: those that use any token, and those
// of the given worker. It skips other workers, whose requests depend only on their own keys. That matters in a large
// cluster, because every join calls recheck.
func (a *Authenticator) recheck(worker entropy.WorkerID) {
	a.mu.RLock()
	var open []*guard
	for g := range a.guards {
		if g.worker == "" || g.worker == worker {
			open = append(open, g)
		}
	}
	a.mu.RUnlock()
	for _, g := range open {
		g.check(a)
	}
}
