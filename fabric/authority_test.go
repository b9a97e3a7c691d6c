package fabric_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// certificate returns the TLS callback that supplies a client certificate for the token.
func certificate(t testing.TB, server, token string) func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	dir := t.TempDir()
	return (&identity.ClientCertificate{KeyFile: filepath.Join(dir, identity.ClientKeyFile), CertFile: filepath.Join(dir, identity.ClientCertFile),
		Fetch: func(ctx context.Context, csr string) (string, error) {
			cert, err := dialTo(t, server, entropy.ClientConfig{Token: token}).Certify(ctx, auth.CertificateRequest{CSR: csr})
			return cert.Certificate, err
		}}).Get
}

// provenAdmin returns an admin's client that also presents a TLS client certificate.
func provenAdmin(t testing.TB, c *fabric.Control) *entropy.Client {
	token := secret(t, c, fabric.AdminTokenFile)
	return dialTo(t, c.URL(), entropy.ClientConfig{Token: token, Certificate: certificate(t, c.URL(), token)})
}

// joinWorker runs a worker over the network and returns a function that stops it.
func joinWorker(t *testing.T, dir, server string, name entropy.WorkerID, token string) (stop func() error) {
	t.Helper()
	w, err := fabric.OpenWorker(t.Context(), fabric.WorkerConfig{DataDir: dir, Server: server, Name: name, Slots: 4, TokenFile: token, Logger: testLogger(),
		SupervisorCommand: []string{os.Args[0], "supervisor"}, NoDiscovery: true, Gossip: fabric.GossipConfig{Off: true},
		Handlers: map[string]worker.Handler{"noop": func(context.Context, *worker.Run) (any, error) { return nil, nil }}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx) }()
	stop = sync.OnceValue(func() error {
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			return err
		}
		return nil
	})
	t.Cleanup(func() { stop() })
	return stop
}

// rotateAuthority runs both phases of a CA rotation. After each, it waits until every live worker has confirmed it.
func rotateAuthority(t *testing.T, admin *entropy.Client) auth.AuthorityState {
	t.Helper()
	var s auth.AuthorityState
	for _, phase := range []auth.AuthorityPhase{auth.AuthorityStart, auth.AuthorityFinish} {
		if _, err := admin.RotateAuthority(t.Context(), phase); err != nil {
			t.Fatalf("%s: %v", phase, err)
		}
		await.Until(t, "every worker to hear of it", func() bool {
			var err error
			s, err = admin.Authority(t.Context())
			return err == nil && len(s.Waiting) == 0
		})
	}
	return s
}

// proves S-2, S-3, C-2: tokens, the cluster key and the CA are rotated while jobs run, with and without client
// certificates. No job fails, is lost or runs twice, and clients with an old token keep working.
func TestRotationsUnderLoad(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for name, mtls := range map[string]bool{"tls": false, "mtls": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, _ := startControl(t, fabric.ControlConfig{TLS: true, MTLS: mtls, Heartbeat: await.Scaled(200 * time.Millisecond), LeaseTTL: await.Scaled(15 * time.Second)})
			admin := provenAdmin(t, c)
			joinToken := filepath.Join(c.DataDir(), fabric.WorkerTokenFile)
			dirs := map[entropy.WorkerID]string{"w1": t.TempDir(), "w2": t.TempDir()}
			for id, dir := range dirs {
				joinWorker(t, dir, c.URL(), id, joinToken)
			}
			ctx, enough := context.WithCancel(t.Context())
			var jobs []entropy.JobID
			var load sync.WaitGroup
			load.Go(func() {
				for ctx.Err() == nil || len(jobs) < 40 {
					batch := make([]entropy.Submission, 20)
					for i := range batch {
						batch[i] = entropy.Submission{ID: entropy.JobID(entropy.NewID()), Spec: entropy.JobSpec{Handler: "noop"}}
						jobs = append(jobs, batch[i].ID)
					}
					if _, err := admin.Submit(t.Context(), batch); err != nil {
						t.Errorf("submit: %v", err)
						return
					}
					if _, err := admin.Wait(t.Context(), jobs[len(jobs)-20:], await.Within(20*time.Second)); err != nil {
						t.Errorf("wait: %v", err)
						return
					}
				}
			})
			tokens, err := admin.Tokens(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, k := range tokens {
				if _, err := admin.RotateToken(t.Context(), k.ID, auth.TokenRotation{}); err != nil {
					t.Errorf("rotate the %s token: %v", k.Role, err)
				}
			}
			if _, err := admin.RotateKey(t.Context()); err != nil {
				t.Fatal(err)
			}
			await.Until(t, "the members' key", func() bool {
				r, err := admin.KeyRotation(t.Context())
				return err == nil && r.Stage == auth.KeysSettled
			})
			first := mustTicket(t, c).CAPin
			rotateAuthority(t, admin)
			state := rotateAuthority(t, admin)
			enough()
			load.Wait()
			if state.Pin == first || len(state.Former) != 2 || state.Former[1].Pin != first || state.FinishedBy == "" || mustTicket(t, c).CAPin != state.Pin {
				t.Errorf("%+v, the first was %s", state, first)
			}
			done, err := provenAdmin(t, c).Wait(t.Context(), jobs, await.Within(20*time.Second))
			if err != nil || len(done) != len(jobs) || len(jobs) < 40 {
				t.Fatalf("%d of %d jobs have ended: %v", len(done), len(jobs), err)
			}
			for _, j := range done {
				if j.State != entropy.Succeeded || j.Attempt != 1 || j.Losses != 0 {
					t.Errorf("job %s: %s, attempt %d, %d losses", j.ID, j.State, j.Attempt, j.Losses)
				}
			}
			for id, dir := range dirs {
				await.Until(t, string(id)+" to know the new authority", func() bool {
					m, err := identity.LoadMembership(dir)
					return err == nil && m.CAPin == state.Pin
				})
			}
			if _, err := admin.Status(t.Context()); err != nil {
				t.Errorf("with the token of before: %v", err)
			}
			page, err := admin.Events(t.Context(), entropy.EventFilter{Type: "authority."})
			if err != nil || len(page.Events) != 4 || !strings.Contains(string(page.Events[3].Attrs), "admin:") {
				t.Errorf("in the journal: %+v %v", page.Events, err)
			}
		})
	}
}

// proves S-3: a client has a connection open when the CA that issued its certificate is retired. The client reconnects,
// and no call fails.
func TestConnectionOutlivesAuthority(t *testing.T) {
	t.Parallel()
	c, _ := startControl(t, fabric.ControlConfig{MTLS: true, Bus: fabric.BusConfig{Off: true}})
	admin, other := provenAdmin(t, c), provenAdmin(t, c)
	submit := func() {
		t.Helper()
		if _, err := admin.Submit(t.Context(), []entropy.Submission{{Spec: entropy.JobSpec{Handler: "noop"}}}); err != nil {
			t.Error(err)
		}
	}
	submit()
	rotateAuthority(t, other)
	rotateAuthority(t, other)
	submit()
}

// proves S-3: a worker that was offline during two CA rotations rejoins automatically, without a token. From then on it
// no longer trusts the old CA.
func TestDarkWorkerComesBack(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for name, mtls := range map[string]bool{"tls": false, "mtls": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			control := t.TempDir()
			// The first rotation may wait until the stopped worker's lease has expired.
			conf := fabric.ControlConfig{DataDir: control, TLS: true, MTLS: mtls, Heartbeat: await.Scaled(200 * time.Millisecond), LeaseTTL: byTier(shortTTL, await.Scaled(15*time.Second))}
			c, stopControl := startControl(t, conf)
			admin, dir := provenAdmin(t, c), t.TempDir()
			back := func(incarnation uint64) func() bool {
				return func() bool {
					all, err := admin.Workers(t.Context())
					return err == nil && len(all) == 1 && all[0].Incarnation == incarnation
				}
			}
			stop := joinWorker(t, dir, c.URL(), "w1", filepath.Join(control, fabric.WorkerTokenFile))
			await.Until(t, "the worker to join", back(1))
			if err := stop(); err != nil {
				t.Fatal(err)
			}
			stolen := t.TempDir()
			for _, file := range []string{identity.CAKeyFile, identity.CACertFile} {
				b, err := os.ReadFile(filepath.Join(control, file))
				if err == nil {
					err = os.WriteFile(filepath.Join(stolen, file), b, 0o600)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			rotateAuthority(t, admin)
			state := rotateAuthority(t, admin)
			stopControl()
			c, _ = startControl(t, conf)
			admin = provenAdmin(t, c)
			stop = joinWorker(t, dir, c.URL(), "w1", "")
			await.Until(t, "the worker to come back", back(2))
			await.Until(t, "the worker to know the new authority", func() bool {
				m, err := identity.LoadMembership(dir)
				return err == nil && m.CAPin == state.Pin
			})
			if err := stop(); err != nil {
				t.Fatal(err)
			}
			thief, err := identity.OpenAuthority(stolen, c.ClusterID(), time.Now())
			if err != nil {
				t.Fatal(err)
			}
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			heard := record(t, tls.NewListener(ln, identity.NewServerCertificate(thief, func() []string { return identity.Hosts("127.0.0.1") }, nil).Config()))
			joinWorker(t, dir, "https://"+ln.Addr().String(), "w1", "")
			await.Until(t, "the thief to be called", func() bool { n, _ := heard.heard(); return n > 0 })
			if _, said := heard.heard(); said != "" {
				t.Errorf("who has the old authority's key was told %q", said)
			}
		})
	}
}

// proves S-3: with --mtls, a token is refused without a client certificate, or with the certificate of another token.
// The embedded bus requires a certificate too.
func TestMTLS(t *testing.T) {
	t.Parallel()
	c, _ := startControl(t, fabric.ControlConfig{MTLS: true})
	if !strings.HasPrefix(c.URL(), "https://") {
		t.Fatalf("it is served at %s", c.URL())
	}
	token := secret(t, c, fabric.AdminTokenFile)
	_, err := dialTo(t, c.URL(), entropy.ClientConfig{Token: token}).Status(t.Context())
	if hinted(t, err, entropy.CodeForbidden); !strings.Contains(err.Error(), "certificate") {
		t.Error(err)
	}
	admin := provenAdmin(t, c)
	other, err := admin.CreateToken(t.Context(), auth.TokenSpec{Role: core.RoleAdmin})
	if err != nil {
		t.Fatal(err)
	}
	_, err = dialTo(t, c.URL(), entropy.ClientConfig{Token: other.Token, Certificate: certificate(t, c.URL(), token)}).Status(t.Context())
	hinted(t, err, entropy.CodeForbidden)
	if _, err := dialTo(t, c.URL(), entropy.ClientConfig{Token: other.Token, Certificate: certificate(t, c.URL(), other.Token)}).Status(t.Context()); err != nil {
		t.Errorf("with a certificate of its own: %v", err)
	}
	page, err := admin.Events(t.Context(), entropy.EventFilter{Type: auth.TokenCertified})
	if err != nil || len(page.Events) != 3 {
		t.Errorf("%d keys are in the journal, want 3: %v", len(page.Events), err)
	}
	// It waits for the bus's greeting, because a client that begins with the handshake has only 50 ms to do so.
	reply := func(conf *tls.Config) (string, error) {
		conf.InsecureSkipVerify = true // only the client's certificate is under test
		plain, err := net.Dial("tcp", strings.TrimPrefix(c.BusURL(), "tls://"))
		if err != nil {
			t.Fatal(err)
		}
		defer plain.Close()
		if _, err := bufio.NewReader(plain).ReadString('\n'); err != nil {
			t.Fatal(err)
		}
		conn := tls.Client(plain, conf)
		if _, err := io.WriteString(conn, "CONNECT {}\r\n"); err != nil {
			return "", err
		}
		return bufio.NewReader(conn).ReadString('\n')
	}
	if said, err := reply(new(tls.Config)); err == nil {
		t.Errorf("the bus replies %q to a client without a certificate", said)
	}
	if said, err := reply(&tls.Config{GetClientCertificate: certificate(t, c.URL(), token)}); err != nil || !strings.HasPrefix(said, "-ERR 'Auth") {
		t.Errorf("the bus replies %q to a client with a certificate but no password: %v", said, err)
	}
	if _, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: t.TempDir(), MTLS: true, Insecure: true}); entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Errorf("over plain HTTP: %v", err)
	}
}

// BenchmarkTransport compares plain HTTP, TLS and mutual TLS for a small call, on both a reused and a new connection.
func BenchmarkTransport(b *testing.B) {
	for _, mode := range []struct {
		name string
		conf fabric.ControlConfig
	}{{"plain", fabric.ControlConfig{}}, {"tls", fabric.ControlConfig{TLS: true}}, {"mtls", fabric.ControlConfig{MTLS: true}}} {
		c, _ := startControl(b, mode.conf)
		client := provenAdmin(b, c)
		for _, fresh := range []bool{false, true} {
			what := map[bool]string{false: "open", true: "new"}[fresh]
			b.Run(what+"/"+mode.name, func(b *testing.B) {
				for b.Loop() {
					if fresh {
						client.CloseIdle()
					}
					if _, err := client.Session(b.Context()); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
