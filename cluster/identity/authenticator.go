package identity

import (
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"crypto/subtle"
	"encoding/hex"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Config of an [Authenticator]. The zero value works.
type Config struct {
	// Now tells the time, for tokens that expire; nil means time.Now.
	Now func() time.Time
	// ClusterID and CAPin are what an [entropy.Ticket] shown as a credential must
	// say, where it says anything: a damaged one, or one of another cluster, is
	// refused although its secret is good. "" means anything.
	ClusterID, CAPin string
	// KnownPin, when set, judges the pin of a ticket instead: the authority may have been
	// rotated since the ticket was made.
	KnownPin func(pin string) bool
	// SessionKey signs the sessions of browsers: 32 random bytes that outlast a
	// restart. Nil means that a restart signs every browser out.
	SessionKey []byte
	// Signing says which workers have to sign their calls.
	Signing Signing
}

// Authenticator knows every live token and worker key and says who makes a
// request. It is safe for concurrent use. It holds hashes only.
type Authenticator struct {
	now  func() time.Time
	conf Config

	sessionKey []byte
	codes      codes
	unknown    unknownWorkers

	run       string    // names this process to those who sign; see [entropy.Run]
	began     time.Time // when the run did
	heard     heard
	runSecret *ecdh.PrivateKey // run is its public key; see [entropy.RunKey]

	mu     sync.RWMutex
	tokens map[string]entropy.Token    // by id
	keys   map[entropy.WorkerID]string // hash by worker
	ended  map[entropy.WorkerID]string // hash of a key that was revoked, by worker
	bound  map[entropy.WorkerID]boundKey
	guards map[*guard]struct{}
}

// NewAuthenticator returns an authenticator that knows nobody.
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
		run: hex.EncodeToString(secret.PublicKey().Bytes()), runSecret: secret, began: conf.Now(), heard: heard{max: maxHeard},
		tokens: map[string]entropy.Token{}, keys: map[entropy.WorkerID]string{},
		ended: map[entropy.WorkerID]string{}, bound: map[entropy.WorkerID]boundKey{}, guards: map[*guard]struct{}{}}
}

// Set replaces all tokens. Requests held open by a token that is gone or revoked
// end; see [Authenticator.Guard].
func (a *Authenticator) Set(tokens []entropy.Token) {
	m := make(map[string]entropy.Token, len(tokens))
	for _, t := range tokens {
		m[t.ID] = t
	}
	a.mu.Lock()
	a.tokens = m
	a.mu.Unlock()
	a.recheck("")
}

// Add adds a token, or replaces the one with its ID: a revoked one takes effect
// on the next request and ends those held open.
func (a *Authenticator) Add(t entropy.Token) {
	a.mu.Lock()
	_, known := a.tokens[t.ID]
	a.tokens[t.ID] = t
	a.mu.Unlock()
	if known {
		a.recheck("")
	}
}

// SetWorkerKey makes keyHash the hash of the worker's key; "" forgets the worker. A
// key that was revoked stays so: a registration may have been under way.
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

// RevokeWorkerKey ends the worker's key with this hash, and the requests that it
// holds open.
func (a *Authenticator) RevokeWorkerKey(id entropy.WorkerID, keyHash string) {
	a.mu.Lock()
	delete(a.keys, id)
	a.ended[id] = keyHash
	a.mu.Unlock()
	a.recheck(id)
}

// errUnauthorized is one constant for every reason, so that an answer tells
// nothing about which credentials exist.
var errUnauthorized = entropy.Errorf(entropy.CodeUnauthorized, "a valid credential is required").
	WithHint("set ENTROPY_TOKEN_FILE or pass --token-file; the control plane's data directory has admin.token for an administrator, and worker.token for workers")

// errChanged ends what a person holds open whose level or tenant is another now.
var errChanged = entropy.Errorf(entropy.CodeUnauthorized, "your permissions have changed").WithHint("try again")

// Authenticate returns who makes the request, from its Authorization header and,
// beside a join token, its [entropy.HeaderWorkerKey]; without that header, from the
// session of a browser. Nothing else in the request counts. The error is always the same [entropy.CodeUnauthorized], except for who
// holds a token that was good once: that is told what became of it.
//
// A join token with a worker's key is {join, the worker's name, the key's hash};
// without one it is {join, the token's id, ""}.
func (a *Authenticator) Authenticate(r *http.Request) (entropy.Principal, error) {
	p, _, err := a.Identify(r)
	return p, err
}

// Identify is Authenticate that also returns when the credential expires; the
// zero time means never. It admits a signed call once, and makes r.Body one that ends
// in an error unless it is the body that was signed.
func (a *Authenticator) Identify(r *http.Request) (entropy.Principal, time.Time, error) {
	p, expires, err := a.identify(r, false)
	if err != nil {
		a.noteUnknown(r)
	}
	return p, expires, err
}

// identify is Identify; known says that it has admitted the request before.
func (a *Authenticator) identify(r *http.Request, known bool) (entropy.Principal, time.Time, error) {
	if len(r.Header["Authorization"]) == 0 {
		if t, until, ok := a.session(r); ok {
			return holder(t), until, nil
		}
	}
	c, ok := bearer(r)
	if !ok || !a.ours(c) {
		return entropy.Principal{}, time.Time{}, errUnauthorized
	}
	if c.Role == entropy.RoleJob {
		p, err := a.jobOf(c)
		return p, time.Time{}, err
	}
	if c.Role == entropy.RoleWorker {
		err := a.validKey(c)
		if err == nil {
			err = a.prove(r, c, known)
		}
		if err != nil {
			return entropy.Principal{}, time.Time{}, err
		}
		return entropy.Principal{Role: c.Role, Name: c.ID, KeyHash: c.Hash}, time.Time{}, nil
	}
	t, expires, err := a.validToken(c)
	if err != nil {
		return entropy.Principal{}, time.Time{}, err
	}
	p := holder(t)
	if keys := r.Header[entropy.HeaderWorkerKey]; c.Role == entropy.RoleJoin && len(keys) > 0 {
		key, err := Parse(keys[0])
		if err != nil || len(keys) > 1 || key.Role != entropy.RoleWorker {
			return entropy.Principal{}, time.Time{}, errUnauthorized
		}
		if err := a.prove(r, key, known); err != nil {
			return entropy.Principal{}, time.Time{}, err
		}
		p.Name, p.KeyHash = key.ID, key.Hash
	}
	return p, expires, nil
}

// holder returns who shows a token: a person by name, and anybody else by its id.
func holder(t entropy.Token) entropy.Principal {
	if t.Role == entropy.RolePerson {
		return entropy.Principal{Role: t.Role, Name: t.Name, Level: t.Level, Tenant: t.Tenant, Token: t.ID, Since: t.Since}
	}
	return entropy.Principal{Role: t.Role, Name: t.ID}
}

// User returns the current role and tenant of a recorded principal such as "person:alice", and the
// zero value for one that is no user. It reports false for an unknown or removed user, and for a
// revoked shared token. An expired token is not revoked.
func (a *Authenticator) User(principal string) (entropy.Principal, bool) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	name, person := rights.User(principal)
	if !person {
		role, id, _ := strings.Cut(principal, ":")
		t := a.tokens[id]
		return entropy.Principal{}, !t.Revoked || string(t.Role) != role
	}
	var newest entropy.Token
	for _, t := range a.tokens {
		if t.Role == entropy.RolePerson && t.Name == name && !t.CreatedAt.Before(newest.CreatedAt) {
			newest = t
		}
	}
	return holder(newest), newest.ID != "" && !newest.Revoked
}

// ours reports whether what a ticket says beside its credential is right.
func (a *Authenticator) ours(c Credential) bool {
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

// nobody is what a credential of an unknown id is compared with, so that knowing
// an id and not knowing it take the same time.
var nobody = Hash("")

func (a *Authenticator) validKey(c Credential) error {
	a.mu.RLock()
	want, known := a.keys[entropy.WorkerID(c.ID)]
	was, ended := a.ended[entropy.WorkerID(c.ID)]
	a.mu.RUnlock()
	if !known {
		want = nobody
	}
	if !ended {
		was = nobody
	}
	same := subtle.ConstantTimeCompare([]byte(want), []byte(c.Hash)) == 1
	gone := subtle.ConstantTimeCompare([]byte(was), []byte(c.Hash)) == 1
	switch {
	case ended && gone:
		return entropy.Errorf(entropy.CodeUnauthorized, "the key of worker %s was revoked", c.ID).
			WithHint("to add the machine again, run entropy worker reset-identity on it, then join with a new token and a different --name")
	case !same || !known:
		return errUnauthorized
	}
	return nil
}

// validToken judges a token by the control plane's clock alone. That a join token
// is used up is not judged here: the workers that used it may come again.
func (a *Authenticator) validToken(c Credential) (t entropy.Token, expires time.Time, err error) {
	a.mu.RLock()
	t, known := a.tokens[c.ID]
	a.mu.RUnlock()
	if !known {
		t.Hash = nobody
	}
	former := entropy.FormerSecret{Hash: nobody}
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

// Replacement returns the command that creates a token with the same rights as t. A token
// with a name must be revoked or expired first.
func Replacement(t *entropy.Token) string {
	if t.Role == entropy.RolePerson {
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

// TokenID returns the id of the token that the request shows; "" when it shows
// none, or a worker's key. It says nothing about whether the token is good.
func (a *Authenticator) TokenID(r *http.Request) string {
	if c, ok := bearer(r); ok && c.Role != entropy.RoleWorker {
		return c.ID
	}
	return ""
}

// guard is a request that is held open while its credential is valid.
type guard struct {
	request *http.Request
	worker  entropy.WorkerID // whose key it shows; "": it shows a token or a session
	job     *entropy.Job     // whose token it shows, if any
	cancel  context.CancelCauseFunc

	mu    sync.Mutex
	who   entropy.Principal // who made it, as they were then
	ended bool
	timer *time.Timer // fires when the credential expires; nil: it does not
}

// check ends the request if its credential is no longer valid, and else sees to it
// that it ends when the credential will: a rotation sets a time where there was none.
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
	if g.who == (entropy.Principal{}) {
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

// Guard returns a context that is canceled, with a [entropy.CodeUnauthorized]
// cause, as soon as the credential in r is revoked, replaced or expires. [Authenticator.Identify]
// has admitted r. The caller calls stop when the request is over.
func (a *Authenticator) Guard(ctx context.Context, r *http.Request) (guarded context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	g := &guard{request: r, cancel: cancel}
	g.job, _ = ctx.Value(jobKey{}).(*entropy.Job)
	if c, ok := bearer(r); ok && c.Role == entropy.RoleWorker {
		g.worker = entropy.WorkerID(c.ID)
	}
	a.mu.Lock()
	a.guards[g] = struct{}{}
	a.mu.Unlock()

	g.check(a) // after it was enlisted: a revocation in between is not missed
	return ctx, func() {
		g.end()
		a.mu.Lock()
		delete(a.guards, g)
		a.mu.Unlock()
		cancel(nil)
	}
}

// recheck ends the guarded requests whose credential is no longer valid, or will
// not be for as long as it was. It looks at those of tokens and at those of one worker: a
// worker's requests depend on its own key alone, and every join of a large lab comes here.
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
