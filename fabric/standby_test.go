package fabric_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/await"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// proves P-7, H-8: a standby that was up to date takes over with every job that had been
// acknowledged; it does not start as long as nobody says so; and only where the owner
// allows it can an administrator have a copy. It is promoted while it runs; it stops the old
// control plane, and a client that knows both addresses moves to it.
func TestStandbyTakesOver(t *testing.T) {
	t.Parallel()
	start := func(dir, listen string, allow bool) (c *fabric.Control, stop func()) {
		t.Helper()
		c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: dir, Listen: listen, NoDiscovery: true, Bus: fabric.BusConfig{Off: true}, AllowStandby: allow})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- c.Run(ctx) }()
		return c, func() { cancel(); <-done }
	}
	next := freeAddress(t)
	client := func(c *fabric.Control) *entropy.Client {
		t.Helper()
		cl, err := entropy.NewClient(entropy.ClientConfig{Server: c.URL() + "," + next, Token: secret(t, c, fabric.AdminTokenFile)})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.CloseIdle)
		return cl
	}
	closed, stop := start(t.TempDir(), "127.0.0.1:0", false)
	if err := fabric.RunStandby(t.Context(), client(closed), t.TempDir(), func(backup.Commit, error) {}); entropy.ErrorCode(err) != entropy.CodeNotFound {
		t.Errorf("a copy that nobody has allowed: %v", err)
	}
	stop()

	first, stopFirst := start(t.TempDir(), "127.0.0.1:0", true)
	cl := client(first)
	submit := func() {
		t.Helper()
		jobs := make([]entropy.Submission, 100)
		for i := range jobs {
			jobs[i].Spec = entropy.JobSpec{Command: []string{"true"}}
		}
		if _, err := cl.Submit(t.Context(), jobs); err != nil {
			t.Fatal(err)
		}
	}
	submit()
	dir := filepath.Join(t.TempDir(), "standby")
	commits, ended := make(chan backup.Commit, 10_000), make(chan error, 1)
	go func() {
		ended <- fabric.RunStandby(t.Context(), cl, dir, func(c backup.Commit, err error) {
			if err == nil {
				commits <- c
			}
		})
	}()
	await.Value(t, "the first copy", commits)
	idle := filepath.Join(t.TempDir(), "idle")
	if err := errors.Join(os.Mkdir(idle, 0o700), os.Link(filepath.Join(dir, backup.StandbyFile), filepath.Join(idle, backup.StandbyFile))); err != nil {
		t.Fatal(err)
	}
	submit()
	status, err := cl.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for have := uint64(0); have < status.Seq; {
		pos, err := entropy.ParsePosition(await.Value(t, "the copy to have all", commits).Position)
		if have = pos.Seq; err != nil {
			t.Fatal(err)
		}
	}
	if _, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: idle, Listen: "127.0.0.1:0"}); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Fatalf("a standby starts by itself: %v", err)
	}
	if pos, err := fabric.Promote(t.Context(), dir); err != nil || pos.Seq < status.Seq {
		t.Fatalf("it goes on from %s, %v", pos, err)
	}
	if err := await.Value(t, "the standby to end", ended); !errors.Is(err, fabric.ErrPromoted) {
		t.Fatal(err)
	}
	_, stopSecond := start(dir, next, false)
	defer stopSecond()
	await.Until(t, "the old control plane is fenced", func() bool {
		_, err := os.Stat(filepath.Join(first.DataDir(), fabric.SupersededFile))
		return err == nil
	})
	stopFirst()
	cl.CloseIdle()
	if s, err := cl.Status(t.Context()); err != nil || s.Jobs[entropy.Pending] != 200 || entropy.Generation(s.Epoch) != 1 {
		t.Errorf("the standby has %v at epoch %d, %v", s.Jobs, s.Epoch, err)
	}
}
