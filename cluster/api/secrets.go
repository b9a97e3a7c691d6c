package api

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// Secrets stores secrets for jobs. Its methods take the caller from the context. It is safe for concurrent use.
type Secrets interface {
	Set(ctx context.Context, name string, to entropy.SecretValue) (entropy.SecretInfo, error)
	Remove(ctx context.Context, name, tenant string) (entropy.SecretInfo, error)
	List(ctx context.Context) []entropy.SecretInfo
	// Check returns an error if the caller may not use the secrets that spec refers to.
	Check(ctx context.Context, spec *entropy.JobSpec) error
	entropy.SecretWorkerService
}

// secrets returns the secret store, or an error if there is none.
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

// jobSecrets gives a worker the secrets of a job that it is about to start. For an actor job, the reply also includes
// the addresses of both control planes of a pair, because workers of earlier releases ignore [entropy.HeaderPlanes].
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

// ownSecret reports whether the secret with this entity ID belongs to the user's tenant.
func ownSecret(who entropy.Principal, entity string) bool {
	_, id := entropy.SplitEntity(entity)
	return strings.HasPrefix(id, who.Tenant+"/")
}
