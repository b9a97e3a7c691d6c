package api

import (
	"cmp"
	"context"
	"crypto/x509"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// Certificates issues the certificates of clients and judges them. It is safe for
// concurrent use.
type Certificates interface {
	// Certify issues one that names the caller in ctx, the holder of a token.
	Certify(ctx context.Context, r entropy.CertificateRequest) (entropy.Certificate, error)
	// Judge says what a certificate is worth as that of somebody; nil is none.
	Judge(cert *x509.Certificate, who entropy.Principal) identity.Judgment
}

var errNoCertificate = entropy.Errorf(entropy.CodeForbidden,
	"this control plane requires a client certificate, and the connection has no valid certificate for this credential").
	WithHint("the entropy command gets one automatically; for other programs, use entropy ca issue")

// uncertified are the routes on which a client gets its certificate.
var uncertified = map[string]bool{"/v1/worker/join": true, "/v1/certificates": true}

// certified refuses a caller whose connection shows no certificate of theirs. A client that
// should get another one has to connect anew after the answer.
func (s *Server) certified(w *response, r *http.Request, p entropy.Principal, rt route) error {
	if s.conf.Certificates == nil {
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
	var body entropy.CertificateRequest
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &body), body.Validate()); err != nil {
		return err
	}
	if s.conf.Certificates == nil {
		return entropy.Errorf(entropy.CodeNotFound, "this control plane does not use client certificates").
			WithHint("the token is enough; to require certificates, start entropy control with --mtls")
	}
	return w.result(s.conf.Certificates.Certify(r.Context(), body))
}
