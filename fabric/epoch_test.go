package fabric_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves H-8: if a client reports a higher epoch than the control plane's own, another control plane has taken over.
// The old one then acknowledges nothing more, stops, and refuses to start again, but keeps its data. A caller without a
// credential cannot stop it in this way.
func TestSupersededControlPlaneStops(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	open := func() (*fabric.Control, error) {
		return fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: dir, Listen: "127.0.0.1:0"})
	}
	c, err := open()
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- c.Run(t.Context()) }()
	client := func(token string, epoch uint64) *entropy.Client {
		cl, err := entropy.NewClient(entropy.ClientConfig{Server: c.URL(), Token: token, Epoch: epoch})
		if err != nil {
			t.Fatal(err)
		}
		return cl
	}
	admin := secret(t, c, fabric.AdminTokenFile)
	submit := func(cl *entropy.Client) error {
		r, err := cl.Submit(context.Background(), []entropy.Submission{{Spec: entropy.JobSpec{Command: []string{"true"}}}})
		if err == nil && r[0].Error != nil {
			err = r[0].Error
		}
		return err
	}
	if err := submit(client("stranger", 9)); err == nil {
		t.Fatal("a stranger was heard")
	}
	if err := submit(client(admin, 1)); err != nil {
		t.Fatal(err)
	}
	if err := submit(client(admin, 9)); entropy.ErrorCode(err) != entropy.CodeUnavailable {
		t.Fatalf("a caller that has seen epoch 9: %v", err)
	}
	select {
	case err := <-done:
		if entropy.ErrorCode(err) != entropy.CodeConflict || !strings.Contains(err.Error(), "9:0") {
			t.Errorf("stopped with %v", err)
		}
	case <-time.After(await.Within(30 * time.Second)):
		t.Fatal("it goes on")
	}
	if _, err := open(); entropy.ErrorCode(err) != entropy.CodeConflict || entropy.AsError(err).Hint == "" {
		t.Fatalf("started again: %v", err)
	}
	if err := os.Remove(filepath.Join(dir, fabric.SupersededFile)); err != nil {
		t.Fatal(err)
	}
	c, err = open()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	page, err := c.Service().Jobs(context.Background(), entropy.JobFilter{})
	if err != nil || len(page.Jobs) != 1 {
		t.Errorf("%d jobs, %v", len(page.Jobs), err)
	}
}

// proves H-8: a control plane that starts on an outdated copy of a data directory stops when it meets a node that has
// seen newer events. Once an operator promotes the copy, all nodes follow it and the original stops.
func TestCopyOfAControlPlane(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	dir, copied := t.TempDir(), filepath.Join(t.TempDir(), "copy")
	start := func(dir string) (*fabric.Control, chan error) {
		t.Helper()
		c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: dir, Listen: "127.0.0.1:0"})
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() { done <- c.Run(t.Context()) }()
		return c, done
	}
	stopped := func(done chan error) {
		t.Helper()
		select {
		case err := <-done:
			if entropy.ErrorCode(err) != entropy.CodeConflict || !strings.Contains(entropy.AsError(err).Hint, "entropy promote") {
				t.Errorf("it stopped with %v", err)
			}
		case <-time.After(await.Within(30 * time.Second)):
			t.Fatal("it goes on")
		}
	}
	first, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	first.Close()
	if out, err := exec.Command("cp", "-a", dir, copied).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	ours, oursEnded := start(dir)
	client, err := entropy.NewClient(entropy.ClientConfig{Server: ours.URL(), Token: secret(t, ours, fabric.AdminTokenFile)})
	if err != nil {
		t.Fatal(err)
	}
	submit := func() error {
		_, err := client.Submit(t.Context(), []entropy.Submission{{Spec: entropy.JobSpec{Command: []string{"true"}}}})
		return err
	}
	if err := submit(); err != nil {
		t.Fatal(err)
	}
	theirs, theirsEnded := start(copied)
	if err := client.SetServer(theirs.URL()); err != nil {
		t.Fatal(err)
	}
	if err := submit(); entropy.ErrorCode(err) != entropy.CodeUnavailable {
		t.Fatalf("the copy answers %v", err)
	}
	stopped(theirsEnded)
	if _, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: copied, Listen: "127.0.0.1:0"}); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Fatalf("the copy starts again: %v", err)
	}
	if _, err := fabric.Promote(t.Context(), copied); err != nil {
		t.Fatal(err)
	}
	theirs, _ = start(copied)
	for _, c := range []*fabric.Control{theirs, ours} {
		if err := client.SetServer(c.URL()); err != nil {
			t.Fatal(err)
		}
		if err := submit(); (err == nil) != (c == theirs) {
			t.Errorf("%s answers %v", c.DataDir(), err)
		}
	}
	stopped(oursEnded)
}
