package api

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
)

// Pair manages synchronous replication between this control plane and its standby.
type Pair interface {
	// Barrier blocks until the standby has replicated everything that was written before the call.
	Barrier(ctx context.Context) error
	// Blocked returns an error while requests must be rejected, and nil otherwise.
	Blocked() error
	// MayInvite returns an error unless an admin with this [auth.TokenSpec.Proof] may create a standby token.
	MayInvite(proof string) error
	// Admit accepts a new standby into the pair, if the caller in ctx, who calls from host, may add one.
	Admit(ctx context.Context, q core.StandbyJoin, host string) (core.StandbyInvitation, error)
	// Addresses returns the addresses of both control planes.
	Addresses() []string
	// WitnessOrder returns the instructions for the pair's witness, the worker that decides which control plane
	// continues if the two lose contact. It returns nil for any other worker.
	WitnessOrder(worker string) *core.WitnessOrder
}

// addressesOf returns the pair's addresses as the value of [service.HeaderPlanes], or "" if there is no pair.
func addressesOf(p Pair) string {
	if p == nil {
		return ""
	}
	return strings.Join(p.Addresses(), " ")
}

// barrierTimeout is how long a response waits for the standby. If the standby is down, this leaves time for the witness
// (the pair's tiebreaker worker) to let this control plane continue alone.
const barrierTimeout = 5 * time.Second

// waitsForStandby reports whether a route's responses wait for the standby. Health checks and metrics do not.
func (s *Server) waitsForStandby(rt route) bool {
	return s.conf.Pair != nil && strings.HasPrefix(rt.pattern, "/v1/") && rt.pattern != "/v1/fence"
}

// awaitStandby delays a response until the standby has replicated the state that the response reflects. If that fails,
// it closes the connection, so that the client treats the outcome as unknown.
func (w *response) awaitStandby() {
	if w.pair == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), barrierTimeout)
	defer cancel()
	if w.pair.Barrier(ctx) != nil {
		panic(http.ErrAbortHandler)
	}
}

// refuseIfBlocked fails a request immediately while the standby is unavailable. That response need not wait for
// replication, because nothing has been read or changed yet.
func (w *response) refuseIfBlocked() error {
	if w.pair == nil {
		return nil
	}
	err := w.pair.Blocked()
	if err != nil {
		w.pair = nil
	}
	return err
}

var errNoPair = entropy.Errorf(entropy.CodeNotFound, "this control plane does not allow a synchronous standby").
	WithHint("run it as entropy control, and without --insecure")

// checkStandbyToken returns an error if spec describes a standby token that the caller may not create.
func (s *Server) checkStandbyToken(spec *auth.TokenSpec) error {
	if spec.Role != core.RoleStandby {
		return nil
	}
	if s.conf.Pair == nil {
		return errNoPair
	}
	return s.conf.Pair.MayInvite(spec.Proof)
}

func (s *Server) joinPair(w *response, r *http.Request) error {
	var body core.StandbyJoin
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &body)); err != nil {
		return err
	}
	if s.conf.Pair == nil {
		return errNoPair
	}
	return w.result(s.conf.Pair.Admit(r.Context(), body, remote(r)))
}

func (s *Server) reportStandby(w *response, r *http.Request) error {
	var body core.StandbyReport
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &body)); err != nil {
		return err
	}
	if s.conf.StandbyReport == nil {
		return entropy.Errorf(entropy.CodeNotFound, "this control plane does not allow standbys").WithHint("start it with --allow-standby")
	}
	s.conf.StandbyReport(body)
	w.WriteHeader(http.StatusNoContent)
	return nil
}
