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

// justIssued is for how long a certificate counts as fresh whatever the clock says: the
// clock of this machine, or that of the control plane, may be years off.
const justIssued = 10 * time.Minute

// ClientCertificate is the certificate by which a worker or a person proves themselves to
// a control plane that wants one. It is had when it is first asked for, and the next one
// when a connection is opened after two thirds of its life, or when another authority has
// taken over. The private key is made here, once, and stays. It is safe for concurrent use.
type ClientCertificate struct {
	// KeyFile and CertFile hold the key and the certificate.
	KeyFile, CertFile string
	// Fetch has a certificate issued, on a connection of its own. A CSR is in, a PEM out.
	Fetch  func(ctx context.Context, csr string) (string, error)
	Now    func() time.Time // nil means time.Now
	Logger *slog.Logger     // nil discards

	mu     sync.Mutex
	cert   *tls.Certificate
	issued time.Time // when it was had, by the steady clock; zero: by an earlier process
}

// Get returns the certificate to show; it is a [tls.Config]'s GetClientCertificate. One
// that cannot be replaced is shown until it ends; then the handshake fails with the reason.
func (c *ClientCertificate) Get(ask *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cert == nil {
		c.load()
	}
	if c.cert != nil && c.fresh(ask) {
		return c.cert, nil
	}
	err := c.Renew(ask.Context())
	if err == nil {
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

// load reads the certificate of an earlier process. What cannot be used is had anew.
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

// pair returns a certificate with its key.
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
	if len(ask.AcceptableCAs) > 0 && !bytes.Equal(ask.AcceptableCAs[0], leaf.RawIssuer) { // the newest comes first
		return false
	}
	if !c.issued.IsZero() && time.Since(c.issued) < justIssued {
		return true
	}
	now := c.now()
	return !now.Before(leaf.NotBefore) && now.Before(RenewAt(leaf))
}

// RenewAt returns when a client's certificate is to be replaced: when two thirds of its
// life are over, or up to a tenth of the life earlier, so that workers that joined together
// do not come together. The tenth follows from the serial number.
func RenewAt(leaf *x509.Certificate) time.Time {
	life := leaf.NotAfter.Sub(leaf.NotBefore) - backdated
	low := byte(0)
	if b := leaf.SerialNumber.Bytes(); len(b) > 0 {
		low = b[len(b)-1]
	}
	return leaf.NotAfter.Add(-life/3 - life/10*time.Duration(low)/256)
}

// Renew has the next certificate issued, for the same key. [ClientCertificate.Get] calls it
// when it is time.
func (c *ClientCertificate) Renew(ctx context.Context) error {
	if err := os.MkdirAll(filepath.Dir(c.KeyFile), 0o700); err != nil {
		return fmt.Errorf("make a directory for the client's key: %w", err)
	}
	key, err := readKey(c.KeyFile)
	if errors.Is(err, fs.ErrNotExist) {
		if key, err = makeKey(c.KeyFile); errors.Is(err, fs.ErrExist) { // another process was quicker
			key, err = readKey(c.KeyFile)
		}
	}
	if err != nil {
		return err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, new(x509.CertificateRequest), key)
	if err != nil {
		return fmt.Errorf("make a certificate request: %w", err)
	}
	text, err := c.Fetch(ctx, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})))
	if err != nil {
		return err
	}
	cert, err := pair(text, key)
	if err != nil {
		return err
	}
	c.cert, c.issued = cert, time.Now()
	if err := writeFile(c.CertFile, text, 0o644); err != nil && c.Logger != nil {
		c.Logger.Warn("cannot save this client's certificate for the next start", "error", err)
	}
	return nil
}
