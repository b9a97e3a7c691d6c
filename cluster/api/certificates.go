package api

import (
	"cmp"
	"context"
	"crypto/x509"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// Certificates issues and verifies client certificates. It is safe for concurrent use.
type Certificates interface {
	// Certify issues a certificate for the caller in ctx, who must hold a token.
	Certify(ctx context.Context, r auth.CertificateRequest) (auth.Certificate, error)
	// Judge checks whether cert is valid for the principal. cert is nil if the client presented none.
	Judge(cert *x509.Certificate, who core.Principal) identity.Judgment
}

var errNoCertificate = entropy.Errorf(entropy.CodeForbidden,
	"this control plane requires a client certificate, and the connection has no valid certificate for this credential").
	WithHint("the entropy command gets one automatically; for other programs, use entropy ca issue")

// uncertified lists the routes that require no client certificate, because they issue one.
var uncertified = map[string]bool{"/v1/worker/join": true, "/v1/certificates": true}

// checkCertificate rejects a caller that did not present its own valid certificate. If the certificate needs
// replacing, the connection is closed after the response, so that the client has to reconnect.
func (s *Server) checkCertificate(w *response, r *http.Request, p core.Principal, rt route) error {
	if s.conf.Certificates == nil || p.Role == core.RoleStandby { // like a new worker, a new standby has only its token
		return nil
	}
	var cert *x509.Certificate
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		cert = r.TLS.PeerCertificates[0]
	}
	j := s.conf.Certificates.Judge(cert, p)
	if !j.Fresh {
		w.Header().Set("Connection", "close")
	}
	if !j.Good && !uncertified[rt.pattern] {
		return errNoCertificate
	}
	return nil
}

func (s *Server) certify(w *response, r *http.Request) error {
	var body auth.CertificateRequest
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &body), body.Validate()); err != nil {
		return err
	}
	if s.conf.Certificates == nil {
		return entropy.Errorf(entropy.CodeNotFound, "this control plane does not use client certificates").
			WithHint("the token is enough; to require certificates, start entropy control with --mtls")
	}
	return w.result(s.conf.Certificates.Certify(r.Context(), body))
}
