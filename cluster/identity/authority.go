package identity

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
)

// The files of an [Authority] in the control plane's data directory.
const (
	CAKeyFile  = "ca.key" // 0600
	CACertFile = "ca.pem" // world-readable; regenerated from the key if missing
)

const (
	// authorityLife is the validity period of a CA. It is long because a cluster outlives most hardware.
	authorityLife = 20 * 365 * 24 * time.Hour
	// backdated is how far in the past a certificate's NotBefore is set. It allows for peers whose clock is behind,
	// such as a board without a real-time clock or a host that has not synced with NTP yet.
	backdated = 48 * time.Hour
)

// Authority is the cluster's certificate authority. It issues the control plane's certificates, and tokens pin its
// public key. It is immutable and safe for concurrent use.
type Authority struct {
	clusterID string
	cert      *x509.Certificate
	key       *ecdsa.PrivateKey
}

// OpenAuthority loads the CA in dir, or creates one with an ECDSA P-256 key. It fails if other users can read the key,
// the certificate does not match the key, or the CA belongs to another cluster.
func OpenAuthority(dir, clusterID string, now time.Time) (*Authority, error) {
	keyPath, certPath := filepath.Join(dir, CAKeyFile), filepath.Join(dir, CACertFile)
	key, err := readKey(keyPath)
	if errors.Is(err, fs.ErrNotExist) {
		if _, statErr := os.Stat(certPath); statErr == nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "%s exists but %s is missing, so this control plane cannot issue certificates", certPath, CAKeyFile).
				WithHint("restore %s from a backup, or remove %s to create a new CA, after which every worker needs entropy worker reset-identity and a new token",
					CAKeyFile, CACertFile)
		}
		key, err = makeKey(keyPath)
	}
	if err != nil {
		return nil, err
	}
	cert, err := readCertificate(certPath)
	if errors.Is(err, fs.ErrNotExist) { // the first start, or a crash between writing the two files
		cert, err = makeAuthority(certPath, key, clusterID, now)
	}
	if err != nil {
		return nil, err
	}
	if public, ok := cert.PublicKey.(*ecdsa.PublicKey); !ok || !public.Equal(&key.PublicKey) {
		return nil, entropy.Errorf(entropy.CodeConflict, "%s is not the certificate of %s", certPath, CAKeyFile).WithHint("restore both from the same backup")
	}
	if cert.Subject.SerialNumber != clusterID {
		return nil, entropy.Errorf(entropy.CodeConflict, "%s is the CA of cluster %s, not of %s", certPath, cert.Subject.SerialNumber, clusterID).
			WithHint("restore the whole data directory from one backup")
	}
	return &Authority{clusterID: clusterID, cert: cert, key: key}, nil
}

// Pin returns the SHA-256 of the CA's public key, in hex. Tokens carry this value.
func (a *Authority) Pin() string { return PinOf(a.cert) }

// PinOf returns the pin of any authority's certificate; see [Authority.Pin].
func PinOf(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}

// PinBytes decodes a CA pin. It returns zero if the pin is empty or invalid.
func PinBytes(pin string) (p [32]byte) {
	if b, err := hex.DecodeString(pin); err == nil && len(b) == len(p) {
		copy(p[:], b)
	}
	return p
}

// ClusterID returns the ID of the CA's cluster.
func (a *Authority) ClusterID() string { return a.clusterID }

// NotAfter returns the CA's expiry time.
func (a *Authority) NotAfter() time.Time { return a.cert.NotAfter }

// PEM returns the authority's certificate, as in ca.pem.
func (a *Authority) PEM() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.cert.Raw}))
}

func makeKey(path string) (*ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make CA key: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode CA key: %w", err)
	}
	text := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	if err := createSecretFile(path, text[:len(text)-1]); err != nil { // createSecretFile adds the final newline
		return nil, err
	}
	return key, nil
}

func readKey(path string) (*ecdsa.PrivateKey, error) {
	b, err := readSecret(path)
	if err != nil {
		return nil, err
	}
	block, rest := pem.Decode(b)
	if block == nil || len(rest) > 0 || block.Type != "PRIVATE KEY" {
		return nil, damaged(path)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if own, ok := key.(*ecdsa.PrivateKey); err == nil && ok && own.Curve == elliptic.P256() {
		return own, nil
	}
	return nil, damaged(path)
}

func damaged(path string) error {
	return entropy.Errorf(entropy.CodeInvalid, "%s is damaged", path).WithHint("restore it from a backup of the data directory")
}

func readCertificate(path string) (*x509.Certificate, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read CA certificate: %w", err)
	}
	return ParseCertificate(path, string(b))
}

// ParseCertificate parses a CA certificate from PEM. name identifies the source in error messages.
func ParseCertificate(name, text string) (*x509.Certificate, error) {
	block, _ := pem.Decode([]byte(text))
	if block == nil || block.Type != "CERTIFICATE" {
		return nil, damaged(name)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil || !cert.IsCA {
		return nil, damaged(name)
	}
	return cert, nil
}

func makeAuthority(path string, key *ecdsa.PrivateKey, clusterID string, now time.Time) (*x509.Certificate, error) {
	cert, err := selfSigned(key, clusterID, now)
	if err != nil {
		return nil, err
	}
	return cert, writeFile(path, bundle(cert), 0o644)
}

// selfSigned creates the certificate of a new CA. Its subject is unique, so a client can tell that its certificate is
// from an older CA and needs renewing.
func selfSigned(key *ecdsa.PrivateKey, clusterID string, now time.Time) (*x509.Certificate, error) {
	public, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	if err != nil {
		return nil, fmt.Errorf("make CA certificate: %w", err)
	}
	sum := sha256.Sum256(public)
	template := &x509.Certificate{
		SerialNumber: serial(),
		Subject:      pkix.Name{CommonName: "Entropy cluster authority", OrganizationalUnit: []string{hex.EncodeToString(sum[:8])}, SerialNumber: clusterID},
		NotBefore:    now.Add(-backdated), NotAfter: now.Add(authorityLife),
		IsCA: true, BasicConstraintsValid: true, // no path length limit, so that it can cross-sign its successor
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return nil, fmt.Errorf("make CA certificate: %w", err)
	}
	return x509.ParseCertificate(der)
}

// serial returns a random serial number of 127 bits, as CAs use.
func serial() *big.Int {
	var b [16]byte
	rand.Read(b[:])
	b[0] &= 0x7f
	return new(big.Int).SetBytes(b[:])
}
