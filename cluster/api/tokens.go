package api

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"net/http"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

// Tokens creates, lists and revokes tokens, and enrolls workers. The journal's owner implements it. It is safe for
// concurrent use. Errors meant for the client are of type [entropy.Error].
type Tokens interface {
	// Create creates a token on behalf of the caller in ctx.
	Create(ctx context.Context, spec auth.TokenSpec) (auth.CreatedToken, error)
	// List returns every token, oldest first.
	List(ctx context.Context) ([]auth.TokenInfo, error)
	// Revoke revokes a token and cancels its open requests.
	Revoke(ctx context.Context, id string) (auth.TokenInfo, error)
	// SignOut ends one browser session of a token; see [auth.Token.SessionEnded].
	SignOut(ctx context.Context, id string, session time.Time) error
	// Rotate gives a token a new secret, which is valid alongside the old one.
	Rotate(ctx context.Context, id string, r auth.TokenRotation) (auth.CreatedToken, error)
	// Change changes a user's role or tenant.
	Change(ctx context.Context, id string, c auth.TokenChange) (auth.TokenInfo, error)
	// RevokeWorker revokes a worker's key and cancels its open requests.
	RevokeWorker(ctx context.Context, id entropy.WorkerID) (auth.RevokedWorker, error)
	// BindWorker associates a public signing key with a worker's credential. From then on, the worker's requests must
	// be signed with the matching private key.
	BindWorker(ctx context.Context, id entropy.WorkerID, public [ed25519.PublicKeySize]byte) error
	// Join enrolls a worker. It counts the use of the token and records the worker's key in one transaction.
	// Repeating it with the same key returns the same result; a different key fails with CodeConflict.
	Join(ctx context.Context, who Joining) (auth.Joined, error)
	// RemoveWorker revokes a worker's key, and lets a new key join under its name.
	RemoveWorker(ctx context.Context, id entropy.WorkerID) (auth.RevokedWorker, error)
}

// Joining describes a worker that asks to enroll. Token, Worker and KeyHash come from its credential.
type Joining struct {
	Token    string // the id of the join token; "" for a worker whose key is known
	Worker   entropy.WorkerID
	KeyHash  string
	Hostname string // reported by the worker; for display only
	// Keyring is the version of the cluster's keys that the worker reports; see [auth.JoinRequest].
	Keyring uint64
	CSR     string // optional certificate signing request
}

// MaxHostname limits the length of the host name that a worker reports, in bytes.
const MaxHostname = 255

var errNoTokens = entropy.Errorf(entropy.CodeNotFound, "this server does not manage tokens").WithHint("send the request to the control plane")

// tokens returns the token service, or an error if there is none.
func (s *Server) tokens() (Tokens, error) {
	if s.conf.Tokens == nil {
		return nil, errNoTokens
	}
	return s.conf.Tokens, nil
}

func (s *Server) createToken(w *response, r *http.Request) error {
	var spec auth.TokenSpec
	tokens, err := s.tokens()
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &spec), spec.Validate(), err, s.checkStandbyToken(&spec)); err != nil {
		return err
	}
	if spec.Role == core.RolePerson && spec.Tenant == "" {
		if err := s.checkOwnTenant(r.Context(), spec.Name); err != nil {
			return err
		}
	}
	t, err := tokens.Create(r.Context(), spec)
	if err != nil {
		return err
	}
	return answer(w, http.StatusCreated, t)
}

// checkOwnTenant refuses to give a new user the tenant of their name if it already has users, jobs or secrets.
func (s *Server) checkOwnTenant(ctx context.Context, name string) error {
	tokens, err := s.conf.Tokens.List(ctx)
	if err != nil {
		return err
	}
	var namesake auth.TokenInfo
	for _, t := range tokens { // oldest first
		if t.Role == core.RolePerson && t.Name == name {
			namesake = t
		}
	}
	if namesake.State == auth.TokenActive || namesake.State == auth.TokenExpired && namesake.Tenant == name {
		return nil // not a new user: Create refuses the first, and renews the second
	}
	page, err := s.conf.Service.Jobs(ctx, entropy.JobFilter{Tenant: name, Limit: 1, OmitEnv: true})
	if err != nil {
		return err
	}
	if len(page.Jobs) > 0 || slices.ContainsFunc(tokens, func(t auth.TokenInfo) bool { return t.Tenant == name }) ||
		s.conf.Secrets != nil && slices.ContainsFunc(s.conf.Secrets.List(ctx), func(x auth.SecretInfo) bool { return x.Tenant == name }) {
		return entropy.Errorf(entropy.CodeConflict, "tenant %s already exists, and a new user in it would get its jobs, files and secrets", name).
			WithHint("choose a new tenant with --tenant NAME, or join this one with --tenant %s", name)
	}
	return nil
}

func (s *Server) listTokens(w *response, r *http.Request) error {
	tokens, err := s.tokens()
	if err := cmp.Or(noQuery(r), err); err != nil {
		return err
	}
	list, err := tokens.List(r.Context())
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, auth.TokenList{Tokens: list})
}

func (s *Server) revokeToken(w *response, r *http.Request) error {
	tokens, err := s.tokens()
	id := r.PathValue("id")
	if err := cmp.Or(noQuery(r), core.ValidateID("token", id), err); err != nil {
		return err
	}
	t, err := tokens.Revoke(r.Context(), id)
	if err == nil {
		err = s.pauseSchedulesOf(context.WithoutCancel(r.Context()), &t)
	}
	return w.result(t, err)
}

func (s *Server) rotateToken(w *response, r *http.Request) error {
	var body auth.TokenRotation
	tokens, err := s.tokens()
	id := r.PathValue("id")
	if err := cmp.Or(noQuery(r), core.ValidateID("token", id), readJSON(w, r, smallBody, &body), body.Validate(), err); err != nil {
		return err
	}
	return w.result(tokens.Rotate(r.Context(), id, body))
}

func (s *Server) changeToken(w *response, r *http.Request) error {
	var body auth.TokenChange
	tokens, err := s.tokens()
	id := r.PathValue("id")
	if err := cmp.Or(noQuery(r), core.ValidateID("token", id), readJSON(w, r, smallBody, &body), body.Validate(), err); err != nil {
		return err
	}
	t, err := tokens.Change(r.Context(), id, body)
	if err == nil {
		err = s.pauseSchedulesOf(context.WithoutCancel(r.Context()), &t)
	}
	return w.result(t, err)
}

func (s *Server) revokeWorker(w *response, r *http.Request) error {
	tokens, err := s.tokens()
	name := r.PathValue("name")
	if err := cmp.Or(noQuery(r), core.ValidateID("worker name", name), err); err != nil {
		return err
	}
	return w.result(tokens.RevokeWorker(r.Context(), entropy.WorkerID(name)))
}

func (s *Server) removeWorker(w *response, r *http.Request) error {
	name := r.PathValue("name")
	if err := cmp.Or(noQuery(r), core.ValidateID("worker name", name)); err != nil {
		return err
	}
	if s.conf.Tokens == nil {
		return errNoTokens
	}
	return w.result(s.conf.Tokens.RemoveWorker(r.Context(), entropy.WorkerID(name)))
}

// join enrolls a worker and responds with the cluster details that the worker stores permanently.
func (s *Server) join(w *response, r *http.Request) error {
	var body auth.JoinRequest
	tokens, err := s.tokens()
	if err := cmp.Or(readWorker(w, r, smallBody, &body), err); err != nil {
		return err
	}
	who, err := s.joining(r, body.Hostname)
	if err != nil {
		return err
	}
	who.Keyring, who.CSR = body.Keyring, body.CSR
	return w.result(tokens.Join(r.Context(), who))
}

// joining identifies the enrolling worker from the request's credential.
func (s *Server) joining(r *http.Request, hostname string) (Joining, error) {
	p := core.PrincipalFrom(r.Context())
	if p.KeyHash == "" {
		return Joining{}, entropy.Errorf(entropy.CodeInvalid, "a join token alone does not identify the worker").
			WithHint("send the worker's own key in the header %s", service.HeaderWorkerKey)
	}
	if len(hostname) > MaxHostname {
		return Joining{}, entropy.Errorf(entropy.CodeInvalid, "the hostname has %d bytes, at most %d are allowed", len(hostname), MaxHostname)
	}
	return Joining{Token: s.conf.Auth.TokenID(r), Worker: entropy.WorkerID(p.Name), KeyHash: p.KeyHash, Hostname: hostname}, nil
}
