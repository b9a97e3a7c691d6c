package api

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// Secrets keeps secrets for jobs. It is safe for concurrent use, and knows the caller by the
// context.
type Secrets interface {
	Set(ctx context.Context, name string, to entropy.SecretValue) (entropy.SecretInfo, error)
	Remove(ctx context.Context, name, tenant string) (entropy.SecretInfo, error)
	List(ctx context.Context) []entropy.SecretInfo
	// Check returns why the caller may not submit a job with the secrets of its spec.
	Check(ctx context.Context, spec *entropy.JobSpec) error
	entropy.SecretWorkerService
}

// secrets returns who keeps them, if anybody does.
func (s *Server) secrets() (Secrets, error) {
	if s.conf.Secrets == nil {
		return nil, entropy.Errorf(entropy.CodeNotFound, "this server does not support secrets").WithHint("send the request to the control plane")
	}
	return s.conf.Secrets, nil
}

func (s *Server) listSecrets(w *response, r *http.Request) error {
	secrets, err := s.secrets()
	if err := cmp.Or(noQuery(r), err); err != nil {
		return err
	}
	return answer(w, http.StatusOK, entropy.SecretList{Secrets: secrets.List(r.Context())})
}

func (s *Server) setSecret(w *response, r *http.Request) error {
	var body entropy.SecretValue
	secrets, err := s.secrets()
	if err := cmp.Or(noQuery(r), readJSON(w, r, batchBody, &body), err); err != nil {
		return err
	}
	return w.result(secrets.Set(r.Context(), r.PathValue("name"), body))
}

func (s *Server) removeSecret(w *response, r *http.Request) error {
	secrets, err := s.secrets()
	q := newQuery(r)
	tenant := q.text("tenant")
	if err := cmp.Or(q.err(), err); err != nil {
		return err
	}
	return w.result(secrets.Remove(r.Context(), r.PathValue("name"), tenant))
}

// jobSecrets gives a worker the secrets of a job that it is about to start. An actor also gets
// the addresses of a pair, for workers of earlier releases, which ignore [entropy.HeaderPlanes].
func (s *Server) jobSecrets(w *response, r *http.Request) error {
	var body entropy.Held
	secrets, err := s.secrets()
	if err := cmp.Or(readWorker(w, r, smallBody, &body), err); err != nil {
		return err
	}
	reply, err := secrets.JobSecrets(r.Context(), body)
	if planes := addressesOf(s.conf.Pair); planes != "" && reply.Values[entropy.EnvToken] != nil {
		reply.Values[entropy.EnvServer] = []byte(planes)
	}
	return w.result(reply, err)
}

// ownSecret reports whether the entity of a secret is of a person's own tenant.
func ownSecret(who entropy.Principal, entity string) bool {
	_, id := entropy.SplitEntity(entity)
	return strings.HasPrefix(id, who.Tenant+"/")
}
