package fabric_test

import (
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// proves S-5 attack 28: a control plane refuses to start if its data directory holds another cluster's journal. The
// error names both clusters, and the journal's events stay as they were.
func TestForeignJournal(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	home, away := t.TempDir(), t.TempDir()
	names := map[string]string{}
	for _, dir := range []string{home, away} {
		c, stop := startControl(t, fabric.ControlConfig{DataDir: dir})
		names[dir] = c.ClusterID()
		stop()
	}
	at := filepath.Join(home, fabric.JournalFile)
	old, err := filepath.Glob(at + "*")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range old {
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
	foreign, err := os.ReadFile(filepath.Join(away, fabric.JournalFile))
	if err := errors.Join(err, os.WriteFile(at, foreign, 0o600)); err != nil {
		t.Fatal(err)
	}
	_, err = fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: home, Listen: "127.0.0.1:0"})
	if hinted(t, err, entropy.CodeConflict); err != nil && (!strings.Contains(err.Error(), names[home]) || !strings.Contains(err.Error(), names[away])) {
		t.Errorf("%v names not both of %v", err, names)
	}
	original, err := journal.VerifyFile(t.Context(), filepath.Join(away, fabric.JournalFile))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := journal.VerifyFile(t.Context(), at); err != nil || got.ProblemCount > 0 || got.ClusterID != names[away] || got.Seq != original.Seq {
		t.Errorf("the refused journal: %+v, %v; want it intact up to event %d", got, err, original.Seq)
	}
}

// proves S-5 attack 30: thousands of failed logins are throttled, write nothing to the journal, and do not lock out valid clients.
func TestFloodOfWrongLogins(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	c, _ := startControl(t, fabric.ControlConfig{Bus: fabric.BusConfig{Off: true}})
	admin := adminOf(t, c)
	size := func() (n int64) {
		files, err := filepath.Glob(filepath.Join(c.DataDir(), fabric.JournalFile+"*"))
		if err != nil || len(files) == 0 {
			t.Fatal(files, err)
		}
		for _, name := range files {
			if info, err := os.Stat(name); err == nil { // the write-ahead log may be gone by now
				n += info.Size()
			}
		}
		return n
	}
	if _, err := admin.Status(t.Context()); err != nil {
		t.Fatal(err)
	}
	before := size()
	var refused, slowed atomic.Int64
	var flood sync.WaitGroup
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 8}}
	defer client.CloseIdleConnections()
	for range 8 {
		flood.Go(func() {
			for range 500 {
				req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.URL()+"/v1/status", nil)
				if err != nil {
					t.Error(err)
					return
				}
				req.Header.Set("Authorization", "Bearer guess")
				resp, err := client.Do(req)
				if err != nil {
					t.Error(err)
					return
				}
				io.Copy(io.Discard, resp.Body) // so that the connection is reused
				resp.Body.Close()
				switch resp.StatusCode {
				case http.StatusUnauthorized:
					refused.Add(1)
				case http.StatusTooManyRequests:
					slowed.Add(1)
				default:
					t.Errorf("status %d", resp.StatusCode)
				}
			}
		})
	}
	for range 20 {
		if _, err := admin.Status(t.Context()); err != nil {
			t.Errorf("the admin, meanwhile: %v", err)
		}
	}
	flood.Wait()
	if refused.Load() == 0 || slowed.Load() < 9*refused.Load() {
		t.Errorf("%d were looked at, %d told to wait", refused.Load(), slowed.Load())
	}
	if grown := size() - before; grown > 100<<10 {
		t.Errorf("the journal has grown by %d bytes", grown)
	}
}

// proves S-3, S-5 attack 9: an unsigned call with a worker's key is refused, even after a restart of the control plane,
// unless --signed-workers is off.
func TestSignedWorkerAfterRestart(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	data, dir := t.TempDir(), t.TempDir()
	for _, signed := range []string{"", "", "off"} {
		c, stop := startControl(t, fabric.ControlConfig{DataDir: data, Bus: fabric.BusConfig{Off: true}, SignedWorkers: signed})
		leave := joinWorker(t, dir, c.URL(), "w1", filepath.Join(data, fabric.WorkerTokenFile))
		results, err := adminOf(t, c).Submit(t.Context(), []entropy.Submission{{Spec: entropy.JobSpec{Handler: "noop"}}})
		if err != nil || results[0].Error != nil {
			t.Fatal(results, err)
		}
		if _, err := entropy.Attach(adminOf(t, c), results[0].ID).Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		key, err := identity.ReadSecretFile(filepath.Join(dir, identity.WorkerKeyFile))
		if err != nil {
			t.Fatal(err)
		}
		_, err = dialWorker(t, c.URL(), "", key).Heartbeat(t.Context(), jobs.Heartbeat{Incarnation: 1 << 40, Seq: 1})
		if refused := entropy.ErrorCode(err) == entropy.CodeUnauthorized; refused != (signed == "") {
			t.Errorf("--signed-workers %q: the key alone: %v", signed, err)
		}
		if err := leave(); err != nil {
			t.Error(err)
		}
		stop()
	}
}
