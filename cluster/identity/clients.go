package identity

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
)

// maxRequest bounds a certificate request, in bytes of PEM.
const maxRequest = 8 << 10

// Request is a certificate signing request whose signature has been verified.
type Request struct {
	public any
	Key    string // SHA-256 of the public key, in hex
}

// ParseRequest parses and verifies the CSR of an [auth.CertificateRequest].
func ParseRequest(text string) (Request, error) {
	bad := func(why string) (Request, error) {
		return Request{}, entropy.Errorf(entropy.CodeInvalid, "the certificate request %s", why).
			WithHint("use entropy ca issue, or create a request with: openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj / -keyout client.key")
	}
	if len(text) > maxRequest {
		return bad("is too long")
	}
	block, _ := pem.Decode([]byte(text))
	if block == nil || block.Type != "CERTIFICATE REQUEST" {
		return bad("is not a PEM block of type CERTIFICATE REQUEST")
	}
	r, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return bad("is damaged")
	}
	key, isEC := r.PublicKey.(*ecdsa.PublicKey)
	if _, isEd := r.PublicKey.(ed25519.PublicKey); !isEd && (!isEC || key.Curve != elliptic.P256()) {
		return bad("has a key that is neither ECDSA P-256 nor Ed25519")
	}
	if r.CheckSignature() != nil {
		return bad("is not signed by its own key")
	}
	sum := sha256.Sum256(r.RawSubjectPublicKeyInfo)
	return Request{public: r.PublicKey, Key: hex.EncodeToString(sum[:])}, nil
}

// IssueClient issues a PEM client certificate whose holder is identified by the given URI. During a rotation, the next
// CA signs it, so that it remains valid afterward.
func (s *Succession) IssueClient(r Request, holder string, life time.Duration, now time.Time) (cert string, until time.Time, err error) {
	s.mu.RLock()
	all := s.present()
	by := s.own
	if s.next != nil {
		by = s.next
	}
	s.mu.RUnlock()
	name, err := url.Parse(holder)
	if err != nil {
		return "", until, fmt.Errorf("issue certificate: %w", err)
	}
	until = now.Add(life).UTC().Truncate(time.Second)
	if last := all[len(all)-1].NotAfter; until.After(last) {
		until = last
	}
	template := &x509.Certificate{
		SerialNumber: serial(), Subject: pkix.Name{CommonName: "Entropy client"}, URIs: []*url.URL{name},
		NotBefore: now.Add(-backdated), NotAfter: until,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, by.cert, r.public, by.key)
	if err != nil {
		return "", until, fmt.Errorf("issue certificate: %w", err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), until, nil
}

// Judgment is the result of checking a client certificate.
type Judgment struct {
	Good  bool // the certificate belongs to the holder and is currently valid
	Fresh bool // the certificate need not be replaced yet
}

// Judge rechecks a connection's client certificate, which may be nil. The handshake verified its chain, but the
// certificate may since have expired, or its CA may have been retired.
func (s *Succession) Judge(cert *x509.Certificate, holder string, now time.Time) Judgment {
	if cert == nil || now.After(cert.NotAfter) || now.Before(cert.NotBefore) || !names(cert, holder) {
		return Judgment{}
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	all := s.present()
	i := slices.IndexFunc(all, func(a *x509.Certificate) bool { return slices.Equal(a.SubjectKeyId, cert.AuthorityKeyId) })
	life := cert.NotAfter.Sub(cert.NotBefore) - backdated
	return Judgment{Good: i >= 0, Fresh: i == len(all)-1 && now.Before(cert.NotAfter.Add(-life/4))}
}

func names(cert *x509.Certificate, holder string) bool {
	return slices.ContainsFunc(cert.URIs, func(u *url.URL) bool { return u.String() == holder })
}

// AskClients returns a copy of conf that requests client certificates. A presented certificate must be valid, and
// presenting one is optional unless required is set. The acceptable CAs are sent newest first.
func (s *Succession) AskClients(conf *tls.Config, required bool) *tls.Config {
	var asked struct {
		*tls.Config
		version uint64
	}
	outer := conf.Clone()
	outer.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		s.asking.Lock()
		defer s.asking.Unlock()
		if version := s.version(); asked.Config == nil || asked.version != version {
			c := conf.Clone()
			c.ClientCAs, c.ClientAuth = x509.NewCertPool(), tls.VerifyClientCertIfGiven
			if required {
				c.ClientAuth = tls.RequireAndVerifyClientCert
			}
			s.mu.RLock()
			for _, a := range slices.Backward(s.present()) {
				c.ClientCAs.AddCert(a)
			}
			s.mu.RUnlock()
			asked.Config, asked.version = c, version
		}
		return asked.Config, nil
	}
	return outer
}
