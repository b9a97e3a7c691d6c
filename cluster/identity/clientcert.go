package identity

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// The files of a [ClientCertificate] in a worker's data directory.
const (
	ClientKeyFile  = "client.key" // 0600
	ClientCertFile = "client.pem"
)

// justIssued is how long a new certificate is used without checking its dates for renewal. This machine's clock or the
// control plane's may be years off, which would otherwise cause a renewal at every handshake.
const justIssued = 10 * time.Minute

// ClientCertificate manages a worker's or user's certificate for mutual TLS. It fetches the certificate when a server
// first requests one. It renews it during a handshake once two thirds of its lifetime have passed, or after a CA
// rotation. The private key is generated locally once, and reused. It is safe for concurrent use.
type ClientCertificate struct {
	// KeyFile and CertFile hold the key and the certificate.
	KeyFile, CertFile string
	// Fetch exchanges a CSR for a PEM certificate. It is called during a TLS handshake, so it must use a separate connection.
	Fetch  func(ctx context.Context, csr string) (string, error)
	Now    func() time.Time // nil means time.Now
	Logger *slog.Logger     // nil discards

	mu     sync.Mutex
	cert   *tls.Certificate
	issued time.Time // when cert was fetched, by the monotonic clock; zero if it was loaded from disk
}

// Get returns the certificate to present; use it as a [tls.Config]'s GetClientCertificate. If renewal fails, Get keeps
// returning the old certificate until it expires, and then returns the renewal error.
func (c *ClientCertificate) Get(ask *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cert == nil {
		c.load()
	}
	if c.cert != nil && c.fresh(ask) {
		return c.cert, nil
	}
	text, err := c.fetchCertificate(ask.Context())
	if err == nil {
		if err := writeFile(c.CertFile, text, 0o644); err != nil && c.Logger != nil {
			c.Logger.Warn("cannot save this client's certificate for the next start", "error", err)
		}
		return c.cert, nil
	}
	if c.cert == nil || !c.now().Before(c.cert.Leaf.NotAfter) || ask.SupportsCertificate(c.cert) != nil {
		return nil, err
	}
	if c.Logger != nil {
		c.Logger.Warn("cannot renew this client's certificate yet", "error", err, "ends", c.cert.Leaf.NotAfter)
	}
	return c.cert, nil
}

func (c *ClientCertificate) now() time.Time {
	if c.Now == nil {
		return time.Now()
	}
	return c.Now()
}

// load reads a saved certificate. It ignores errors, because Get then fetches a new one.
func (c *ClientCertificate) load() {
	text, err := os.ReadFile(c.CertFile)
	if err != nil {
		return
	}
	key, err := readKey(c.KeyFile)
	if err != nil {
		return
	}
	c.cert, _ = pair(string(text), key)
}

// pair parses a PEM certificate and combines it with its private key.
func pair(text string, key *ecdsa.PrivateKey) (*tls.Certificate, error) {
	block, _ := pem.Decode([]byte(text))
	if block == nil || block.Type != "CERTIFICATE" {
		return nil, errors.New("the response contains no certificate")
	}
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, err
	}
	if public, ok := leaf.PublicKey.(*ecdsa.PublicKey); !ok || !public.Equal(&key.PublicKey) {
		return nil, errors.New("the certificate is for a different key")
	}
	return &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}, nil
}

// fresh reports whether the certificate need not be replaced yet.
func (c *ClientCertificate) fresh(ask *tls.CertificateRequestInfo) bool {
	leaf := c.cert.Leaf
	if len(ask.AcceptableCAs) > 0 && !bytes.Equal(ask.AcceptableCAs[0], leaf.RawIssuer) { // the server lists the newest CA first
		return false
	}
	if !c.issued.IsZero() && time.Since(c.issued) < justIssued {
		return true
	}
	now := c.now()
	return !now.Before(leaf.NotBefore) && now.Before(RenewAt(leaf))
}

// RenewAt returns when to renew a client certificate: after two thirds of its lifetime, minus a jitter of up to a
// tenth. The jitter comes from the serial number, and keeps workers that joined together from renewing together.
func RenewAt(leaf *x509.Certificate) time.Time {
	life := leaf.NotAfter.Sub(leaf.NotBefore) - backdated
	low := byte(0)
	if b := leaf.SerialNumber.Bytes(); len(b) > 0 {
		low = b[len(b)-1]
	}
	return leaf.NotAfter.Add(-life/3 - life/10*time.Duration(low)/256)
}

// Renew fetches a new certificate for the same key, and saves it. [ClientCertificate.Get] renews the certificate when
// that is due, and only logs a failure to save it.
func (c *ClientCertificate) Renew(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	text, err := c.fetchCertificate(ctx)
	if err != nil {
		return err
	}
	return writeFile(c.CertFile, text, 0o644)
}

// fetchCertificate fetches a new certificate, uses it from now on, and returns its PEM text. The caller holds c.mu.
func (c *ClientCertificate) fetchCertificate(ctx context.Context) (string, error) {
	if err := os.MkdirAll(filepath.Dir(c.KeyFile), 0o700); err != nil {
		return "", fmt.Errorf("make a directory for the client's key: %w", err)
	}
	key, err := readKey(c.KeyFile)
	if errors.Is(err, fs.ErrNotExist) {
		if key, err = makeKey(c.KeyFile); errors.Is(err, fs.ErrExist) { // another process created the key first
			key, err = readKey(c.KeyFile)
		}
	}
	if err != nil {
		return "", err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, new(x509.CertificateRequest), key)
	if err != nil {
		return "", fmt.Errorf("make a certificate request: %w", err)
	}
	text, err := c.Fetch(ctx, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})))
	if err != nil {
		return "", err
	}
	cert, err := pair(text, key)
	if err != nil {
		return "", err
	}
	c.cert, c.issued = cert, time.Now()
	return text, nil
}
