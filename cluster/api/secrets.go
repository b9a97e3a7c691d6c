package api

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

// Secrets stores secrets for jobs. Its methods take the caller from the context. It is safe for concurrent use.
type Secrets interface {
	Set(ctx context.Context, name string, to auth.SecretValue) (auth.SecretInfo, error)
	Remove(ctx context.Context, name, tenant string) (auth.SecretInfo, error)
	List(ctx context.Context) []auth.SecretInfo
	// Check returns an error if the caller may not use the secrets that spec refers to.
	Check(ctx context.Context, spec *entropy.JobSpec) error
	service.SecretWorkerService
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
	return answer(w, http.StatusOK, auth.SecretList{Secrets: secrets.List(r.Context())})
}

func (s *Server) setSecret(w *response, r *http.Request) error {
	var body auth.SecretValue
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

// jobSecrets gives a worker the secrets of a job that it is about to start.
func (s *Server) jobSecrets(w *response, r *http.Request) error {
	var body entropy.Held
	if err := readWorker(w, r, smallBody, &body); err != nil {
		return err
	}
	return w.result(s.secretsOf(r.Context(), body))
}

// secretsOf returns the secrets of an assignment of the calling worker.
func (s *Server) secretsOf(ctx context.Context, held entropy.Held) (auth.SecretValues, error) {
	secrets, err := s.secrets()
	if err != nil {
		return auth.SecretValues{}, err
	}
	return secrets.JobSecrets(ctx, held)
}

// ownSecret reports whether the secret with this entity ID belongs to the user's tenant.
func ownSecret(who core.Principal, entity string) bool {
	_, id := entropy.SplitEntity(entity)
	return strings.HasPrefix(id, who.Tenant+"/")
}
