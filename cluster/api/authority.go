package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
)

// Authority rotates the certificate authority that authenticates the control plane. It is safe for concurrent use.
type Authority interface {
	// Rotate performs one phase of a rotation. Repeating a phase has no effect.
	Rotate(ctx context.Context, r auth.AuthorityRotationRequest) (auth.AuthorityState, error)
	// State returns the progress of the rotation.
	State(ctx context.Context) (auth.AuthorityState, error)
}

var errNoAuthority = entropy.Errorf(entropy.CodeNotFound, "this server has no certificate authority").WithHint("send the request to the control plane")

func (s *Server) getAuthority(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	if s.conf.Authority == nil {
		return errNoAuthority
	}
	return w.result(s.conf.Authority.State(r.Context()))
}

func (s *Server) rotateAuthority(w *response, r *http.Request) error {
	var body auth.AuthorityRotationRequest
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &body), body.Validate()); err != nil {
		return err
	}
	if s.conf.Authority == nil {
		return errNoAuthority
	}
	return w.result(s.conf.Authority.Rotate(r.Context(), body))
}
