package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
)

// Pairings enrolls workers that have no token, after a user confirms a code. It must limit unauthenticated
// requests, and be safe for concurrent use.
type Pairings interface {
	// Start begins pairing with the worker at address.
	Start(ctx context.Context, r auth.PairRequest, address string) (auth.PairOffer, error)
	// Reveal receives the nonce that the worker committed to in Start.
	Reveal(ctx context.Context, id, nonce string) error
	// State returns whether a pairing was confirmed.
	State(ctx context.Context, id string) (auth.PairState, error)
	// List returns the pairings that await confirmation, oldest first.
	List(ctx context.Context) ([]auth.Pairing, error)
	// Confirm admits the worker that displays code.
	Confirm(ctx context.Context, code string) (auth.Pairing, error)
}

// anonymousBody limits the body of an unauthenticated request, in bytes.
const anonymousBody = 4 << 10

var errNoPairing = entropy.Errorf(entropy.CodeNotFound, "this control plane does not accept workers without a token").
	WithHint("give the worker a join token (entropy token create --role join), or start the control plane with --trust-lan")

// pairings returns the pairing service. It fails if the request has a query, the server is superseded or pairing
// is disabled.
func (s *Server) pairings(r *http.Request) (Pairings, error) {
	if err := noQuery(r); err != nil {
		return nil, err
	}
	if s.superseded.Load() {
		return nil, errSuperseded
	}
	if s.conf.Pairings == nil {
		return nil, errNoPairing
	}
	return s.conf.Pairings, nil
}

// readAnonymous reads the body of an unauthenticated request. The body must be small, have a Content-Length and
// arrive within the server's timeout.
func readAnonymous(w *response, r *http.Request, v any) error {
	if r.ContentLength < 0 {
		return entropy.Errorf(entropy.CodeInvalid, "the length of the request body is missing").WithHint("send Content-Length")
	}
	return readJSON(w, r, anonymousBody, v)
}

func (s *Server) startPairing(w *response, r *http.Request) error {
	var body auth.PairRequest
	p, err := s.pairings(r)
	if err != nil {
		return err
	}
	if err := readAnonymous(w, r, &body); err != nil {
		return err
	}
	offer, err := p.Start(r.Context(), body, remote(r))
	if err != nil {
		return err
	}
	return answer(w, http.StatusCreated, offer)
}

func (s *Server) revealPairing(w *response, r *http.Request) error {
	var body auth.PairReveal
	p, err := s.pairings(r)
	if err != nil {
		return err
	}
	if err := readAnonymous(w, r, &body); err != nil {
		return err
	}
	if err := p.Reveal(r.Context(), r.PathValue("id"), body.Nonce); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s *Server) pairingState(w *response, r *http.Request) error {
	p, err := s.pairings(r)
	if err != nil {
		return err
	}
	return w.result(p.State(r.Context(), r.PathValue("id")))
}

func (s *Server) listPairings(w *response, r *http.Request) error {
	p, err := s.pairings(r)
	if err != nil {
		return err
	}
	list, err := p.List(r.Context())
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, auth.PairingList{Pairings: list})
}

func (s *Server) confirmPairing(w *response, r *http.Request) error {
	var body auth.PairConfirm
	p, err := s.pairings(r)
	if err := cmp.Or(err, readJSON(w, r, smallBody, &body)); err != nil {
		return err
	}
	return w.result(p.Confirm(r.Context(), body.Code))
}
