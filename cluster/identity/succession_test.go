package identity_test

import (
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

func openSuccession(t testing.TB, dir, pin, next string) *identity.Succession {
	t.Helper()
	s, err := identity.OpenSuccession(dir, "c1", pin, next, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// serve answers over TLS as a control plane does, and returns the address.
func serve(t *testing.T, conf *tls.Config) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server, done := &http.Server{ErrorLog: log.New(io.Discard, "", 0), Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(service.HeaderAPI, service.APIVersion)
		w.Header().Set("Content-Type", "application/json")
		io.WriteString(w, `{"version":"tls"}`)
	})}, make(chan struct{})
	go func() { defer close(done); server.Serve(tls.NewListener(ln, conf)) }()
	t.Cleanup(func() { server.Close(); <-done })
	return "https://" + ln.Addr().String()
}

// call makes one request as a client that trusts either one CA or a file of CAs.
func call(t *testing.T, conf entropy.ClientConfig) error {
	t.Helper()
	c, err := entropy.NewClient(conf)
	if err != nil {
		t.Fatal(err)
	}
	defer c.CloseIdle()
	_, err = c.Status(t.Context())
	return err
}

// proves S-3: a client that trusts any former CA can verify the current one, during a rotation and after any number of
// them. A client that trusts an unrelated CA cannot. The server presents the new chain without a restart.
func TestSuccession(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := openSuccession(t, dir, "", "")
	start := func() string {
		return serve(t, identity.NewServerCertificate(s, func() []string { return identity.Hosts("127.0.0.1") }, nil).Config())
	}
	server, pins := start(), []string{s.Pin()}
	knows := func(when string) {
		t.Helper()
		for i, pin := range pins {
			if err := call(t, entropy.ClientConfig{Server: server, CAPin: pin, ClusterID: "c1"}); err != nil || !s.Knows(pin) {
				t.Errorf("%s, a client that knows authority %d: %v", when, i, err)
			}
		}
	}
	knows("at first")
	for range 3 {
		next, err := s.Prepare(time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if again, err := s.Prepare(time.Now()); again != next || err != nil || s.Next() != next {
			t.Errorf("prepared again: %s %v, want %s", again, err, next)
		}
		knows("prepared")
		if err := s.Promote(); err != nil {
			t.Fatal(err)
		}
		if pins = append(pins, next); s.Pin() != next || s.Next() != "" {
			t.Errorf("in force is %s, next %q", s.Pin(), s.Next())
		}
		knows("after the takeover")
		s = openSuccession(t, dir, next, "")
		server = start()
		knows("after a restart")
	}
	other := openSuccession(t, t.TempDir(), "", "")
	if err := call(t, entropy.ClientConfig{Server: server, CAPin: other.Pin(), ClusterID: "c1"}); entropy.ErrorCode(err) != entropy.CodeForbidden {
		t.Errorf("a client of another authority: %v", err)
	}
	if s.Promote() == nil {
		t.Error("without a next authority somebody took over")
	}
}

// proves S-3: a CA switch that was interrupted at any point is completed if it was journaled, and rolled back otherwise.
func TestSuccessionIsCut(t *testing.T) {
	t.Parallel()
	prepared := t.TempDir()
	s := openSuccession(t, prepared, "", "")
	old := s.Pin()
	next, err := s.Prepare(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	done := copyOf(t, prepared)
	if err := openSuccession(t, done, old, next).Promote(); err != nil {
		t.Fatal(err)
	}
	put := func(dir, from string, names ...string) {
		for _, name := range names {
			b, err := os.ReadFile(filepath.Join(from, name))
			if err == nil {
				err = identity.WriteSecretFile(filepath.Join(dir, name), strings.TrimSpace(string(b)))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, c := range map[string]struct {
		cut       func(dir string)
		pin, next string // the pins recorded in the journal
		want      string
		rotating  bool
	}{
		"not journaled":      {func(string) {}, "", "", old, false},
		"journaled":          {func(string) {}, old, next, old, true},
		"takeover journaled": {func(string) {}, next, "", next, false},
		"the line written":   {func(dir string) { put(dir, done, "ca-former.pem") }, next, "", next, false},
		"the key replaced": {func(dir string) {
			put(dir, done, "ca-former.pem", "ca.key")
			os.Remove(filepath.Join(dir, "ca-next.key"))
		}, next, "", next, false},
		"the certificate replaced": {func(dir string) {
			put(dir, done, "ca-former.pem", "ca.key", "ca.pem")
			os.Remove(filepath.Join(dir, "ca-next.key"))
		}, next, "", next, false},
	} {
		dir := copyOf(t, prepared)
		c.cut(dir)
		for range 2 { // the second start has nothing to repair
			s := openSuccession(t, dir, c.pin, c.next)
			if s.Pin() != c.want || (s.Next() != "") != c.rotating || c.want == next && !s.Knows(old) {
				t.Errorf("%s: in force is %.8s, next %.8q, want %.8s", name, s.Pin(), s.Next(), c.want)
			}
		}
		if n := strings.Count(read(t, filepath.Join(dir, identity.CACertFile)), "BEGIN"); (n == 2) != c.rotating {
			t.Errorf("%s: ca.pem has %d authorities", name, n)
		}
	}
	if _, err := identity.OpenSuccession(copyOf(t, done), "c1", old, "", time.Now()); entropy.ErrorCode(err) != entropy.CodeConflict || !strings.Contains(err.Error(), "one backup") {
		t.Errorf("files of another backup than the journal: %v", err)
	}
}

func copyOf(t *testing.T, dir string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	for _, secret := range []string{"ca.key", "ca-next.key"} {
		if err := os.Chmod(filepath.Join(to, secret), 0o600); err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Fatal(err)
		}
	}
	return to
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// proves S-3: if the client's or the server's clock is a year off, the error points to the clock and no secret is sent.
// Once the clock is corrected, the server works without a restart.
func TestClocksAYearOff(t *testing.T) {
	t.Parallel()
	s := openSuccession(t, t.TempDir(), "", "")
	for name, off := range map[string]time.Duration{"behind": -365 * 24 * time.Hour, "ahead": 365 * 24 * time.Hour} {
		now := time.Now().Add(off)
		clock := make(chan time.Time, 1)
		clock <- now
		cert := identity.NewServerCertificate(s, func() []string { return nil }, func() time.Time { at := <-clock; clock <- at; return at })
		server := serve(t, cert.Config())
		err := call(t, entropy.ClientConfig{Server: server, CAPin: s.Pin(), ClusterID: "c1", Token: "secret"})
		if entropy.ErrorCode(err) != entropy.CodeUnavailable || !strings.Contains(err.Error(), "clock") {
			t.Errorf("the control plane is a year %s: %v", name, err)
		}
		<-clock
		clock <- time.Now()
		if err := call(t, entropy.ClientConfig{Server: server, CAPin: s.Pin(), ClusterID: "c1", Token: "secret"}); err != nil {
			t.Errorf("its clock was set, a year %s: %v", name, err)
		}
	}
}
