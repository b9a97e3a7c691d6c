package identity

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/api/auth"
)

const (
	serverLife  = 30 * 24 * time.Hour
	serverRenew = serverLife / 3 // remaining lifetime at which the certificate is renewed
	// hostCheckInterval limits how often a TLS handshake checks whether the host's names or addresses have changed.
	hostCheckInterval = 10 * time.Second
)

// ServerCertificate manages the control plane's TLS certificate. It issues the certificate on first use. It reissues it
// when it nears expiry, the clock is set back before its start, the CA is rotated, or the host's names or addresses
// change. Open connections are unaffected. The private key is never written to disk. It is safe for concurrent use.
type ServerCertificate struct {
	authority voucher
	hosts     func() []string
	now       func() time.Time

	mu     sync.Mutex
	by     uint64 // the authority's version when the certificate was issued
	looked time.Time
	names  []string
	cert   *tls.Certificate
}

// voucher issues server certificates. [Authority] and [Succession] implement it.
type voucher interface {
	issue(hosts []string, now time.Time) (*tls.Certificate, error)
	version() uint64 // increases when certificates must be reissued
}

// version implements [voucher].
func (a *Authority) version() uint64 { return 0 }

// NewServerCertificate returns the certificate of a control plane. The hosts function returns the control plane's
// sorted names and addresses; see [Hosts]. If now is nil, time.Now is used.
func NewServerCertificate(a voucher, hosts func() []string, now func() time.Time) *ServerCertificate {
	if now == nil {
		now = time.Now
	}
	return &ServerCertificate{authority: a, hosts: hosts, now: now}
}

// Config returns a TLS 1.3 server configuration. Session resumption is disabled, so that every connection presents the
// current certificate.
func (s *ServerCertificate) Config() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, NextProtos: []string{"http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.Current() }}
}

// Current returns the current certificate and its CA chain, reissuing it if necessary.
func (s *ServerCertificate) Current() (*tls.Certificate, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	stale := s.cert == nil || now.After(s.cert.Leaf.NotAfter.Add(-serverRenew)) || now.Before(s.cert.Leaf.NotBefore) || s.by != s.authority.version()
	if since := now.Sub(s.looked); s.cert == nil || since >= hostCheckInterval || since < 0 {
		s.looked = now
		if names := s.hosts(); !slices.Equal(names, s.names) {
			s.names, stale = names, true
		}
	}
	if !stale {
		return s.cert, nil
	}
	by := s.authority.version()
	cert, err := s.authority.issue(s.names, now)
	if err != nil {
		return nil, err
	}
	s.cert, s.by = cert, by
	return cert, nil
}

// issue creates a server certificate for the control plane that is valid for the given hosts.
func (a *Authority) issue(hosts []string, now time.Time) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("issue certificate: %w", err)
	}
	name, err := url.Parse(auth.ControlPlaneURI(a.clusterID))
	if err != nil {
		return nil, fmt.Errorf("issue certificate: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: serial(), Subject: pkix.Name{CommonName: "Entropy control plane"}, URIs: []*url.URL{name},
		NotBefore: now.Add(-backdated), NotAfter: now.Add(serverLife),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, h)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &key.PublicKey, a.key)
	if err != nil {
		return nil, fmt.Errorf("issue certificate: %w", err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("issue certificate: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der, a.cert.Raw}, PrivateKey: key, Leaf: leaf}, nil
}

// Hosts returns the sorted names and addresses of a listener on host: localhost, the loopback addresses, the machine's
// host name, and host itself. For a wildcard ("", 0.0.0.0 or ::), it lists every interface's addresses instead of host.
func Hosts(host string) []string {
	names := []string{"localhost", "127.0.0.1", "::1"}
	if own, err := os.Hostname(); err == nil && own != "" {
		names = append(names, own)
	}
	if ip := net.ParseIP(host); host != "" && (ip == nil || !ip.IsUnspecified()) {
		names = append(names, host)
	} else if addrs, err := net.InterfaceAddrs(); err == nil { // on error, clients with a pin can still verify the cluster's name
		for _, a := range addrs {
			if n, ok := a.(*net.IPNet); ok {
				names = append(names, n.IP.String())
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
