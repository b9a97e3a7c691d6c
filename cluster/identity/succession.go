package identity

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

// The files that a [Succession] uses in addition to those of an [Authority].
const (
	nextKeyFile  = "ca-next.key"   // 0600, while a rotation is under way
	nextCertFile = "ca-next.pem"   // the next CA's certificate
	formerFile   = "ca-former.pem" // cross-certificates from each retired CA to its successor
)

// maxFormer limits the number of retired CAs that still chain to the current one.
const maxFormer = 8

// Succession manages the cluster's CA across rotations. A rotation has two steps: [Succession.Prepare] creates the next
// CA, and [Succession.Promote] activates it and destroys the old key.
//
// Before the old key is destroyed, it cross-signs the next CA. The control plane sends these cross-certificates in
// every handshake, so a client that pins a retired CA can still verify it. That keeps old tokens and long-offline
// workers working. It does not weaken their trust, because only the holder of the old key could have signed.
//
// It is safe for concurrent use.
type Succession struct {
	dir, clusterID string

	asking sync.Mutex // guards the cached TLS configuration in AskClients

	changing sync.Mutex // serializes rotation steps, the only writers of the fields that mu guards

	mu      sync.RWMutex // never held for long, because handshakes need this lock
	own     *Authority
	next    *Authority          // nil unless a rotation is under way
	former  []*x509.Certificate // cross-certificates, newest first: each CA signed by its predecessor, back to the first
	changes uint64              // rises with every change
}

// OpenSuccession loads the CAs in dir, creating the first one if necessary. The arguments "pin" and "next" are the
// fingerprints of the current and next CA according to the journal, or are "" if it has none. They are used to complete
// or undo a step that a crash interrupted.
func OpenSuccession(dir, clusterID, pin, next string, now time.Time) (*Succession, error) {
	s := &Succession{dir: dir, clusterID: clusterID}
	if err := s.recoverPromotion(); err != nil {
		return nil, err
	}
	var err error
	if s.own, err = OpenAuthority(dir, clusterID, now); err != nil {
		return nil, err
	}
	if s.former, err = readBundle(s.path(formerFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if s.next, err = s.readNext(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	switch {
	case s.next == nil:
		err = nil
	case s.next.Pin() == pin: // the promotion was journaled, but the files were not updated
		err = s.Promote()
	case s.next.Pin() != next: // the next CA was created but never journaled
		s.next = nil
		err = errors.Join(s.discard(), s.publish())
	}
	if err != nil {
		return nil, err
	}
	if pin != "" && s.own.Pin() != pin {
		return nil, entropy.Errorf(entropy.CodeConflict, "the journal records %.12s… as the current CA, but %s contains %.12s…", pin, CAKeyFile, s.own.Pin()).
			WithHint("restore the whole data directory from one backup")
	}
	return s, nil
}

func (s *Succession) path(name string) string { return filepath.Join(s.dir, name) }

// recoverPromotion completes a [Succession.Promote] that was interrupted after it replaced the old CA's key.
func (s *Succession) recoverPromotion() error {
	key, err := readKey(s.path(CAKeyFile))
	if err != nil {
		return nil // OpenAuthority reports the error, or creates the first CA
	}
	all, err := readBundle(s.path(nextCertFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if public, ok := all[0].PublicKey.(*ecdsa.PublicKey); !ok || !public.Equal(&key.PublicKey) {
		return nil // the key has not been replaced yet
	}
	return s.finishPromotion(all[0])
}

// finishPromotion writes cert as the current CA certificate, which completes the rotation on disk.
func (s *Succession) finishPromotion(cert *x509.Certificate) error {
	if err := writeFile(s.path(CACertFile), bundle(cert), 0o644); err != nil {
		return err
	}
	return remove(s.path(nextCertFile))
}

// readNext loads the next CA. It returns fs.ErrNotExist if there is none.
func (s *Succession) readNext() (*Authority, error) {
	key, err := readKey(s.path(nextKeyFile))
	if err != nil {
		return nil, err
	}
	all, err := readBundle(s.path(nextCertFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, err // crashed between writing the two files; Prepare recreates both
	}
	if err != nil {
		return nil, err
	}
	if public, ok := all[0].PublicKey.(*ecdsa.PublicKey); !ok || !public.Equal(&key.PublicKey) {
		return nil, damaged(s.path(nextCertFile))
	}
	return &Authority{clusterID: s.clusterID, cert: all[0], key: key}, nil
}

// discard deletes the next CA's files.
func (s *Succession) discard() error {
	return errors.Join(remove(s.path(nextCertFile)), remove(s.path(nextKeyFile)))
}

func remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove %s: %w", filepath.Base(path), err)
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}

// Prepare durably creates the next CA, unless it already exists, and returns its pin.
func (s *Succession) Prepare(now time.Time) (pin string, err error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	if s.next != nil {
		return s.next.Pin(), nil
	}
	if err := s.discard(); err != nil {
		return "", err
	}
	key, err := makeKey(s.path(nextKeyFile))
	if err != nil {
		return "", err
	}
	cert, err := selfSigned(key, s.clusterID, now)
	if err != nil {
		return "", err
	}
	if err := writeFile(s.path(nextCertFile), bundle(cert), 0o644); err != nil {
		return "", err
	}
	s.change(s.own, &Authority{clusterID: s.clusterID, cert: cert, key: key}, s.former)
	return s.next.Pin(), s.publish()
}

// publish writes the current and next CA certificates to ca.pem, for clients that use a copy of that file.
func (s *Succession) publish() error {
	return writeFile(s.path(CACertFile), bundle(s.present()...), 0o644)
}

// present returns the current CA's certificate, followed by the next CA's during a rotation.
func (s *Succession) present() []*x509.Certificate {
	all := []*x509.Certificate{s.own.cert}
	if s.next != nil {
		all = append(all, s.next.cert)
	}
	return all
}

// Promote activates the next CA. The old key cross-signs it and is then replaced on disk. That rename is the commit point.
func (s *Succession) Promote() error {
	s.changing.Lock()
	defer s.changing.Unlock()
	if s.next == nil {
		return errors.New("promote authority: there is no next one")
	}
	heir, err := sign(s.next.cert, s.own)
	if err != nil {
		return err
	}
	line := s.former
	if len(line) == 0 { // reissue the first CA's certificate, whose path length limit may forbid a successor
		first, err := sign(s.own.cert, s.own)
		if err != nil {
			return err
		}
		line = []*x509.Certificate{first}
	}
	line = append([]*x509.Certificate{heir}, line...)
	line = line[:min(len(line), maxFormer+1)]
	if err := writeFile(s.path(formerFile), bundle(line...), 0o644); err != nil {
		return err
	}
	if err := os.Rename(s.path(nextKeyFile), s.path(CAKeyFile)); err != nil {
		return fmt.Errorf("replace the authority's key: %w", err)
	}
	if err := atomicfile.SyncDir(s.dir); err != nil {
		return err
	}
	s.change(s.next, nil, line)
	return s.finishPromotion(s.own.cert)
}

// change applies a rotation step in memory, for new connections.
func (s *Succession) change(own, next *Authority, former []*x509.Certificate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.own, s.next, s.former = own, next, former
	s.changes++
}

// sign returns a copy of a CA certificate, signed by the given authority, with no path length limit. The certificate
// may be that authority's own.
func sign(of *x509.Certificate, by *Authority) (*x509.Certificate, error) {
	template := &x509.Certificate{
		SerialNumber: serial(), RawSubject: of.RawSubject, SubjectKeyId: of.SubjectKeyId,
		NotBefore: of.NotBefore, NotAfter: of.NotAfter, IsCA: true, BasicConstraintsValid: true, MaxPathLen: -1, KeyUsage: of.KeyUsage,
	}
	if by.cert.NotBefore.After(template.NotBefore) {
		template.NotBefore = by.cert.NotBefore
	}
	der, err := x509.CreateCertificate(rand.Reader, template, by.cert, of.PublicKey, by.key)
	if err != nil {
		return nil, fmt.Errorf("sign the next authority: %w", err)
	}
	return x509.ParseCertificate(der)
}

// Pin returns the current CA's pin; see [Authority.Pin].
func (s *Succession) Pin() string { return s.current().Pin() }

// PEM returns the current CA's certificate.
func (s *Succession) PEM() string { return s.current().PEM() }

// Bundle returns the PEM certificates of the current CA and any next one, as in ca.pem.
func (s *Succession) Bundle() string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return bundle(s.present()...)
}

// NotAfter returns the current CA's expiry time.
func (s *Succession) NotAfter() time.Time { return s.current().NotAfter() }

func (s *Succession) current() *Authority {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.own
}

// Next returns the pin of the next authority; "" while no rotation is under way.
func (s *Succession) Next() string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.next == nil {
		return ""
	}
	return s.next.Pin()
}

// Certificate returns the PEM certificate of the current, next or retired CA with the given pin, or "" if it is unknown.
func (s *Succession) Certificate(pin string) string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, c := range slices.Concat(s.present(), s.former) {
		if PinOf(c) == pin {
			return bundle(c)
		}
	}
	return ""
}

// Knows reports whether pin identifies the current CA, the next one, or a retired one that is still in the chain.
func (s *Succession) Knows(pin string) bool { return s.Certificate(pin) != "" }

// issue implements [voucher]. The chain holds the leaf, the cross-certificates and the current CA. The current CA comes
// last, because a pairing worker looks for it there.
func (s *Succession) issue(hosts []string, now time.Time) (*tls.Certificate, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	cert, err := s.own.issue(hosts, now)
	if err != nil {
		return nil, err
	}
	chain := [][]byte{cert.Certificate[0]}
	for _, c := range s.former {
		if now.Before(c.NotAfter) {
			chain = append(chain, c.Raw)
		}
	}
	cert.Certificate = append(chain, s.own.cert.Raw)
	return cert, nil
}

// version implements [voucher].
func (s *Succession) version() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.changes
}

// bundle returns certificates as PEM.
func bundle(certs ...*x509.Certificate) string {
	var b strings.Builder
	for _, c := range certs {
		b.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}))
	}
	return b.String()
}

// readBundle reads one or more CA certificates from a PEM file.
func readBundle(path string) (all []*x509.Certificate, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read authorities: %w", err)
	}
	for len(strings.TrimSpace(string(b))) > 0 {
		var block *pem.Block
		if block, b = pem.Decode(b); block == nil || block.Type != "CERTIFICATE" {
			return nil, damaged(path)
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil || !cert.IsCA {
			return nil, damaged(path)
		}
		all = append(all, cert)
	}
	if len(all) == 0 {
		return nil, damaged(path)
	}
	return all, nil
}
