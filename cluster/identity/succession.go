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

// The files of a [Succession] beside those of an [Authority].
const (
	nextKeyFile  = "ca-next.key"   // 0600, while a rotation is under way
	nextCertFile = "ca-next.pem"   // the next authority, and what the present one says of it
	formerFile   = "ca-former.pem" // leads from each authority that has ended to its successor
)

// maxFormer bounds the authorities that have ended and still lead to the present one.
const maxFormer = 8

// Succession is the cluster's authority through its rotations. A rotation has two
// steps: [Succession.Prepare] makes the next authority, and [Succession.Promote] lets it
// take over, which destroys the old key.
//
// Before that key goes it signs the next authority's. The control plane shows this
// signature in every handshake, so that whoever knows an authority that has ended is led
// to the present one: a token made long ago, and a worker that was dark for months. That
// is as safe as their trust was: only the holder of the old key could have signed.
//
// It is safe for concurrent use.
type Succession struct {
	dir, clusterID string

	asking sync.Mutex // held while the configuration for a client is made

	changing sync.Mutex // held by a step of a rotation, which alone writes what mu guards

	mu      sync.RWMutex // never held for long: handshakes wait for it
	own     *Authority
	next    *Authority          // nil: no rotation is under way
	former  []*x509.Certificate // own signed by the one before it, that by the one before, …, the first
	changes uint64              // rises with every change
}

// OpenSuccession reads the authorities in dir, and makes the first. Pin is that of the
// authority that the journal says is in force, "" when it says nothing: a step that a
// crash has cut is completed, or undone.
func OpenSuccession(dir, clusterID, pin, next string, now time.Time) (*Succession, error) {
	s := &Succession{dir: dir, clusterID: clusterID}
	if err := s.mend(); err != nil {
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
	case s.next.Pin() == pin: // the takeover is journaled, and was cut before it was on disk
		err = s.Promote()
	case s.next.Pin() != next: // the next authority was made, and then not journaled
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

// mend completes a takeover that was cut after the old key was replaced.
func (s *Succession) mend() error {
	key, err := readKey(s.path(CAKeyFile))
	if err != nil {
		return nil // OpenAuthority says what is wrong, or makes the first
	}
	all, err := readBundle(s.path(nextCertFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if public, ok := all[0].PublicKey.(*ecdsa.PublicKey); !ok || !public.Equal(&key.PublicKey) {
		return nil // it has not begun
	}
	return s.settle(all[0])
}

// settle makes a certificate the present authority's, and ends the rotation on disk.
func (s *Succession) settle(cert *x509.Certificate) error {
	if err := writeFile(s.path(CACertFile), bundle(cert), 0o644); err != nil {
		return err
	}
	return remove(s.path(nextCertFile))
}

// readNext reads the next authority; fs.ErrNotExist when there is none.
func (s *Succession) readNext() (*Authority, error) {
	key, err := readKey(s.path(nextKeyFile))
	if err != nil {
		return nil, err
	}
	all, err := readBundle(s.path(nextCertFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, err // the crash came between the two files: Prepare makes both anew
	}
	if err != nil {
		return nil, err
	}
	if public, ok := all[0].PublicKey.(*ecdsa.PublicKey); !ok || !public.Equal(&key.PublicKey) {
		return nil, damaged(s.path(nextCertFile))
	}
	return &Authority{clusterID: s.clusterID, cert: all[0], key: key}, nil
}

// discard removes what was prepared.
func (s *Succession) discard() error {
	return errors.Join(remove(s.path(nextCertFile)), remove(s.path(nextKeyFile)))
}

func remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove %s: %w", filepath.Base(path), err)
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}

// Prepare makes the next authority, durably, and returns its pin. One that was prepared
// already stays.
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

// publish writes the authorities of the moment to ca.pem, for those who have a copy of it.
func (s *Succession) publish() error {
	return writeFile(s.path(CACertFile), bundle(s.present()...), 0o644)
}

// present returns the certificates of the authorities that clients may know, the one in
// force first.
func (s *Succession) present() []*x509.Certificate {
	all := []*x509.Certificate{s.own.cert}
	if s.next != nil {
		all = append(all, s.next.cert)
	}
	return all
}

// Promote lets the next authority take over. The old key signs the next one's and is
// then replaced on disk: from the rename on, the takeover has happened.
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
	if len(line) == 0 { // the first authority's own certificate may forbid a successor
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
	return s.settle(s.own.cert)
}

// change makes a step known to connections that begin.
func (s *Succession) change(own, next *Authority, former []*x509.Certificate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.own, s.next, s.former = own, next, former
	s.changes++
}

// sign returns what an authority says of another, or of itself: that its key may vouch
// for control planes and for further authorities.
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

// Pin returns the pin of the authority in force; see [Authority.Pin].
func (s *Succession) Pin() string { return s.current().Pin() }

// PEM returns the certificate of the authority in force.
func (s *Succession) PEM() string { return s.current().PEM() }

// Bundle returns the certificates of the authorities that vouch for the control plane, and
// soon will, as in ca.pem.
func (s *Succession) Bundle() string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return bundle(s.present()...)
}

// NotAfter returns when the authority in force ends.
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

// Certificate returns the certificate of an authority by its pin, also of one that has
// ended, as PEM; "" when it is not known.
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

// Knows reports whether the authority with a pin leads to the one in force.
func (s *Succession) Knows(pin string) bool { return s.Certificate(pin) != "" }

// issue implements [voucher]. Behind the certificate comes what leads from every former
// authority to the present one; that one comes last, where a worker that is paired looks
// for it.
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

// readBundle reads certificates of authorities, one at least.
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
