package identity_test

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// signing holds a worker's signing key and the control plane's authenticator that verifies its requests.
type signing struct {
	t       testing.TB
	a       *identity.Authenticator
	key     string
	private ed25519.PrivateKey
}

func newSigning(t testing.TB, conf identity.Config) *signing {
	s := &signing{t: t, a: identity.NewAuthenticator(conf), key: workerKey(t, "w1"), private: ed25519.NewKeyFromSeed(make([]byte, 32))}
	s.a.SetWorkerKey("w1", identity.Hash(s.key))
	return s
}

func (s *signing) public() [32]byte { return [32]byte(s.private.Public().(ed25519.PublicKey)) }

// request returns a signed heartbeat whose timestamp differs from the control plane's clock by the given offset.
func (s *signing) request(off time.Duration) *http.Request {
	s.t.Helper()
	r, err := http.NewRequest("POST", "https://lab1:7600/v1/worker/heartbeat", nil)
	if err != nil {
		s.t.Fatal(err)
	}
	g := auth.Signature{Run: s.a.Run(), Body: sha256.Sum256(nil)}
	g.Run.Time += off.Milliseconds()
	for i := range g.Nonce {
		g.Nonce[i] = byte(rand.Uint32())
	}
	g.Sign(s.private, auth.SignedCall{KeyHash: identity.Hash(s.key), Method: "POST", Target: "heartbeat"})
	r.Header.Set("Authorization", "Bearer "+s.key)
	r.Header.Set(auth.HeaderSignature, g.String())
	return r
}

// proves attack 9: a signature is accepted at most once, in any order of requests. A signature with a current timestamp
// is accepted as long as the replay cache has room.
func TestSignatureAdmitsOnce(t *testing.T) {
	for name, most := range map[string]int{"roomy": 1 << 20, "crowded": 5} {
		t.Run(name, func(t *testing.T) {
			now := time.Unix(1_800_000_000, 0)
			s := newSigning(t, identity.Config{Now: func() time.Time { return now }})
			identity.RememberAtMost(s.a, most)
			now = now.Add(time.Hour)
			random := rand.New(rand.NewPCG(1, 2))
			var admitted []*http.Request
			for range 800 {
				now = now.Add(time.Duration(random.IntN(4000)) * time.Millisecond)
				off := time.Duration(random.IntN(80)-40) * time.Second
				r := s.request(off)
				_, err := s.a.Authenticate(r)
				if err == nil {
					admitted = append(admitted, r)
				}
				inTime := off.Abs() <= 30*time.Second
				if err == nil && !inTime || err != nil && inTime && most > 5 || err != nil && !errors.Is(err, identity.ErrStale) {
					t.Fatalf("signed for %s from now: %v", off, err)
				}
				for range min(3, len(admitted)) {
					old := admitted[len(admitted)-1-random.IntN(min(60, len(admitted)))]
					if _, err := s.a.Authenticate(old); !errors.Is(err, identity.ErrStale) {
						t.Fatalf("a call was admitted twice: %v", err)
					}
				}
			}
			if len(admitted) < 50 {
				t.Errorf("%d calls were admitted", len(admitted))
			}
		})
	}
}

// proves S-3: the Signing setting determines which workers must sign their calls. Once BindWorkerKey has recorded a
// worker's signing key, any of the worker's open calls that were not signed with it are canceled.
func TestWhoHasToSign(t *testing.T) {
	for _, c := range []struct {
		conf identity.Signing
		// These say whether a call is accepted: an unsigned one before BindWorkerKey (free) and after it (bound), and a
		// signed one (signed). The field "own" says whether SignedBy reports the signer.
		free, bound, signed, own bool
	}{
		{identity.SignOnceSeen, true, false, true, true},
		{identity.SignRequired, false, false, true, true},
		{identity.SignIgnored, true, true, true, false},
	} {
		s := newSigning(t, identity.Config{Signing: c.conf})
		join, token := newToken(t, core.RoleJoin)
		s.a.Add(token)
		alone := func() bool {
			_, err := s.a.Authenticate(request(s.key, ""))
			_, joining := s.a.Authenticate(request(join, s.key))
			if (err == nil) != (joining == nil) {
				t.Errorf("%q: the key alone: %v; beside a join token: %v", c.conf, err, joining)
			}
			return err == nil
		}
		if got := alone(); got != c.free {
			t.Errorf("%q: the key alone: %v", c.conf, got)
		}
		held, stop := s.a.Guard(t.Context(), request(s.key, ""))
		signed := s.request(0)
		if _, err := s.a.Authenticate(signed); (err == nil) != c.signed {
			t.Errorf("%q: with a signature: %v", c.conf, err)
		}
		own, stopOwn := s.a.Guard(t.Context(), signed)
		if _, ok := s.a.SignedBy(signed); ok != c.own {
			t.Errorf("%q: signed by somebody: %v", c.conf, ok)
		}
		s.a.BindWorkerKey("w1", identity.Hash(s.key), s.public())
		if got := alone(); got != c.bound {
			t.Errorf("%q: the key alone, once it is bound: %v", c.conf, got)
		}
		if (held.Err() == nil) != c.bound || own.Err() != nil {
			t.Errorf("%q: what was open: %v %v", c.conf, held.Err(), own.Err())
		}
		stop()
		stopOwn()
	}
}

// proves S-3: reading a request body fails if the body does not match its signature.
func TestSignedBody(t *testing.T) {
	s := newSigning(t, identity.Config{})
	for body, want := range map[string]entropy.Code{"": "", "{}": entropy.CodeUnauthorized} {
		r := s.request(0)
		r.Body = io.NopCloser(strings.NewReader(body))
		if _, err := s.a.Authenticate(r); err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r.Body); entropy.ErrorCode(err) != want || string(got) != body {
			t.Errorf("%q: %q %v", body, got, err)
		}
	}
}

// proves S-3: the signing key is created once, is readable only by its owner, and is deleted with the rest of the
// worker's identity.
func TestSigningKeyFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, identity.SigningKeyFile)
	keys := make([]ed25519.PrivateKey, 8)
	var all sync.WaitGroup
	for i := range keys {
		all.Go(func() {
			var err error
			if keys[i], err = identity.LoadOrCreateSigningKey(path); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	for _, k := range keys {
		if !k.Equal(keys[0]) {
			t.Fatal("two processes have two keys")
		}
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v %v", info, err)
	}
	if removed, err := identity.Forget(dir); err != nil || len(removed) != 1 {
		t.Errorf("forgot %v %v", removed, err)
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
}

// A run key is a secret that a worker shares with one control plane process and uses to sign its calls. It is valid
// only for that worker and that process, and only until the worker is revoked. Each signature is accepted once. This
// holds whether or not the control plane has cached the key.
func TestRunKey(t *testing.T) {
	s := newSigning(t, identity.Config{})
	run, hash := s.a.Run().ID, identity.Hash(s.key)
	s.a.BindWorkerKey("w1", hash, s.public())
	signed := func(k *auth.RunKey, offer string) *http.Request {
		r := s.request(0)
		g, err := auth.ParseSignature(r.Header.Get(auth.HeaderSignature))
		if err != nil {
			t.Fatal(err)
		}
		g.Value = k.Sign(&g, auth.SignedCall{KeyHash: hash, Method: "POST", Target: "heartbeat"})
		r.Header.Set(auth.HeaderSignature, g.String())
		r.Header.Set(auth.HeaderRunKey, offer)
		return r
	}
	admits := func(r *http.Request) bool {
		_, err := s.a.Authenticate(r)
		return err == nil
	}
	_, stranger, _ := ed25519.GenerateKey(nil)
	first, second := auth.OfferRunKey(run, hash, s.private, [32]byte{1: 1}), auth.OfferRunKey(run, hash, s.private, [32]byte{1: 2})
	for _, good := range []*auth.RunKey{first, first, second} {
		for name, bad := range map[string]*auth.RunKey{
			"a stranger":        auth.OfferRunKey(run, hash, stranger, [32]byte{1: 3}),
			"another run":       auth.OfferRunKey(identity.NewAuthenticator(identity.Config{}).Run().ID, hash, s.private, [32]byte{1: 4}),
			"another shown key": auth.OfferRunKey(run, identity.Hash("other"), s.private, [32]byte{1: 5}),
			"nobody":            {Offer: "AAAA"},
		} {
			if admits(signed(bad, bad.Offer)) || admits(signed(bad, good.Offer)) {
				t.Errorf("the key of %s was admitted", name)
			}
		}
		if admits(signed(good, "")) || admits(signed(good, good.Offer[:44]+strings.Repeat("A", 84))) {
			t.Error("a key was admitted without a signed offer")
		}
		if r := signed(good, good.Offer); !admits(r) || admits(r) {
			t.Error("a call was not admitted exactly once")
		}
	}
	if !admits(s.request(0)) {
		t.Error("the signature of an earlier release was refused")
	}
	held, stop := s.a.Guard(t.Context(), signed(second, second.Offer))
	defer stop()
	if s.a.RevokeWorkerKey("w1", hash); held.Err() == nil || admits(signed(second, second.Offer)) {
		t.Error("the run key outlived the revocation")
	}
	for _, id := range []string{"ABCDEFGHIJKLMNOPQRSTUVWXYZ", "ab", strings.Repeat("0", 64)} {
		if auth.OfferRunKey(id, hash, s.private, [32]byte{1: 6}) != nil {
			t.Errorf("the run %s was taken for a public key", id)
		}
	}
}
