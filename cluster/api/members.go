package api

import (
	"context"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
)

// Keys rotates the keys that the cluster's members share. It is safe for concurrent
// use.
type Keys interface {
	// Rotate starts a rotation unless one is under way, and returns its progress.
	Rotate(ctx context.Context) (auth.KeyRotation, error)
	// Rotation returns the progress of the current rotation.
	Rotation(ctx context.Context) (auth.KeyRotation, error)
}

func (s *Server) listMembers(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	return answer(w, http.StatusOK, auth.MemberList{Now: s.conf.Now().UTC(), Members: s.conf.Members()})
}

func (s *Server) rotateKey(w *response, r *http.Request) error {
	return s.rotation(w, r, Keys.Rotate)
}

func (s *Server) keyRotation(w *response, r *http.Request) error {
	return s.rotation(w, r, Keys.Rotation)
}

func (s *Server) rotation(w *response, r *http.Request, do func(Keys, context.Context) (auth.KeyRotation, error)) error {
	if err := noQuery(r); err != nil {
		return err
	}
	if s.conf.Keys == nil {
		return entropy.Errorf(entropy.CodeNotFound, "this server has no cluster keys").WithHint("send the request to the control plane")
	}
	return w.result(do(s.conf.Keys, r.Context()))
}
