package api

import (
	"cmp"
	"net/http"

	"github.com/entropy-fabric/entropy/api/core"
)

// Console serves the web console. Its scripts use this API like any other client.
type Console interface {
	http.Handler
	// Paths returns the URL patterns, without methods, that the console serves without authentication.
	Paths() []string
}

// consoleRoutes serve web pages rather than JSON, so they are not in the API's route table.
func (s *Server) consoleRoutes() []route {
	if s.conf.Console == nil {
		return nil
	}
	var list []route
	for _, p := range s.conf.Console.Paths() {
		list = append(list, route{"GET", p, public, 0, quick, func(w *response, r *http.Request) error {
			s.conf.Console.ServeHTTP(w, r)
			return nil
		}})
	}
	return list
}

func (s *Server) getSession(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	p, until, err := s.conf.Auth.Identify(r)
	if err != nil {
		return err
	}
	info := core.SessionInfo{Role: p.Role, Name: p.Name, Level: p.Level, Tenant: core.PrincipalFrom(r.Context()).Tenant,
		May: []string{}, ClusterID: s.conf.ClusterID, Version: s.conf.Version, Address: s.conf.Address}
	if !until.IsZero() {
		info.ExpiresAt = &until
	}
	for _, rt := range s.table {
		if rt.access != public && rt.admits(p) {
			info.May = append(info.May, rt.method+" "+rt.pattern)
		}
	}
	return answer(w, http.StatusOK, info)
}

func (s *Server) openSession(w *response, r *http.Request) error {
	var req core.SessionRequest
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &req)); err != nil {
		return err
	}
	token, err := s.conf.Auth.Enter(req.Code)
	if err != nil {
		if !s.failed.Take(remote(r)) {
			return errTooMany
		}
		return err
	}
	http.SetCookie(w, s.conf.Auth.Session(token, r.TLS != nil))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// closeSession ends the request's session, so that no copy of its cookie works.
func (s *Server) closeSession(w *response, r *http.Request) error {
	if token, session, ok := s.conf.Auth.SessionOf(r); ok && s.conf.Tokens != nil {
		if err := s.conf.Tokens.SignOut(r.Context(), token, session); err != nil {
			return err
		}
	}
	http.SetCookie(w, s.conf.Auth.NoSession())
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// createLogin creates a one-time code that signs a browser in as the caller.
func (s *Server) createLogin(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	p := core.PrincipalFrom(r.Context())
	code, until, err := s.conf.Auth.LoginCode(cmp.Or(p.Token, p.Name))
	if err != nil {
		return err
	}
	return answer(w, http.StatusCreated, core.LoginCode{Code: code, Path: "/#login=" + code, ExpiresAt: until.UTC()})
}
