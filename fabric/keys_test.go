package fabric_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

func ringOf(t *testing.T, dir string) identity.Keyring {
	t.Helper()
	k, err := identity.LoadKeyring(filepath.Join(dir, identity.ClusterKeyFile))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// joinGossip starts a separate node that joins the lab's gossip with the given keys.
func (l *lab) joinGossip(k identity.Keyring) error {
	l.t.Helper()
	c := l.client()
	status, err := c.Status(context.Background())
	if err != nil {
		l.t.Fatal(err)
	}
	all, err := c.Members(context.Background())
	if err != nil {
		l.t.Fatal(err)
	}
	i := slices.IndexFunc(all.Members, func(m auth.Member) bool { return m.Self })
	m, err := cluster.Open(cluster.Config{Node: cluster.Node{ID: "guest", Name: "guest", Role: "guest"}, ClusterID: status.ClusterID, Keys: k.Derive("gossip"),
		Profile: cluster.Fast, Listen: "127.0.0.1:0"})
	if err != nil {
		l.t.Fatal(err)
	}
	defer m.Leave()
	return m.Join(context.Background(), all.Members[i].Address)
}

// proves C-2: the cluster key can be rotated while jobs run, without losing a worker. Each step is saved before it
// takes effect, so a crash of the control plane only delays the rotation. An offline worker gets the new key when it
// returns, and a node with only the old key is refused.
func TestKeyRotation(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, 15*time.Second, "PROFILE=fast")
	stay, away := l.worker("stay", 1), l.worker("away", 1)
	alive := func(name string) func() bool {
		return func() bool { return l.member(name, auth.MemberAlive) && l.workerState(name) == jobs.WorkerAlive }
	}
	eventually(t, 20*time.Second, alive("stay"), func() string { return "stay is no member" })
	eventually(t, 20*time.Second, alive("away"), func() string { return "away is no member" })
	old := ringOf(t, l.path("control"))
	if err := l.joinGossip(old); err != nil {
		t.Fatalf("with the key of the moment: %v", err)
	}
	away.killAll()
	eventually(t, 20*time.Second, func() bool { return l.workerState("away") == jobs.WorkerLost }, func() string { return "away is not lost" })

	start, err := l.client().RotateKey(t.Context())
	if err != nil || start.Stage != auth.KeysInstalled || start.StartedBy == "" || start.Until == nil {
		t.Fatalf("%+v %v", start, err)
	}
	again, err := l.client().RotateKey(t.Context())
	if err != nil || !again.StartedAt.Equal(*start.StartedAt) {
		t.Errorf("while one is under way: %+v %v", again, err)
	}
	l.ctl.Kill()
	if k := ringOf(t, l.path("control")); k.Stage() == auth.KeysSettled && k.Version == old.Version {
		t.Error("a step was told before it was on disk")
	}
	l.startControl()
	var end auth.KeyRotation
	eventually(t, 50*time.Second, func() bool {
		end, err = l.client().KeyRotation(t.Context())
		return err == nil && end.Stage == auth.KeysSettled
	}, func() string { return "the rotation does not end" })
	fresh := ringOf(t, l.path("control"))
	if end.Version != old.Version+3 || len(end.Behind) > 0 || len(fresh.Keys) != 1 || slices.Equal(fresh.Keys[0], old.Keys[0]) {
		t.Errorf("%+v", end)
	}
	if err := l.joinGossip(old); err == nil {
		t.Error("a node that holds only the old key joined")
	}
	if err := l.joinGossip(fresh); err != nil {
		t.Errorf("with the fresh key: %v", err)
	}
	away.startAgent()
	eventually(t, 20*time.Second, alive("away"), func() string { return "away is no member after it came back" })
	eventually(t, 20*time.Second, func() bool {
		return ringOf(t, away.dir()).Shared() == fresh.Shared() && ringOf(t, stay.dir()).Shared() == fresh.Shared()
	},
		func() string { return "the workers do not hold the fresh key alone" })
	eventually(t, 20*time.Second, alive("stay"), func() string { return "stay is no member at the end" })

	page, err := l.client().Events(t.Context(), entropy.EventFilter{Entity: core.Entity(core.KindWorker, "stay"), Type: jobs.WorkerWentLost})
	if err != nil || len(page.Events) > 0 {
		t.Errorf("stay was lost: %+v %v", page.Events, err)
	}
	page, err = l.client().Events(t.Context(), entropy.EventFilter{Type: "keyring."})
	if err != nil || len(page.Events) != 2 || page.Events[0].Type != auth.KeyRotationStarted || page.Events[1].Type != auth.KeysRotated {
		t.Errorf("in the journal: %+v %v", page.Events, err)
	}
	l.ctl.Kill()
	if report, err := journal.VerifyFile(t.Context(), filepath.Join(l.path("control"), fabric.JournalFile)); err != nil || len(report.Problems) > 0 {
		t.Errorf("the journal: %v %v", report, err)
	}
}

// proves C-2: a control plane that has lost the cluster key reports the missing file, and workers that have joined
// fetch the new key automatically.
func TestLostClusterKey(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, 15*time.Second, "PROFILE=fast")
	w := l.worker("stay", 1)
	alive := func() bool {
		return l.member("stay", auth.MemberAlive) && l.workerState("stay") == jobs.WorkerAlive
	}
	eventually(t, 20*time.Second, alive, func() string { return "it is no member" })
	old := ringOf(t, l.path("control"))
	l.ctl.Kill()
	if err := os.Remove(filepath.Join(l.path("control"), identity.ClusterKeyFile)); err != nil {
		t.Fatal(err)
	}
	l.startControl()
	fresh := ringOf(t, l.path("control"))
	if slices.Equal(fresh.Keys[0], old.Keys[0]) || fresh.Stage() != auth.KeysSettled {
		t.Errorf("the new keyring is of version %d", fresh.Version)
	}
	eventually(t, 20*time.Second, func() bool { return ringOf(t, w.dir()).Shared() == fresh.Shared() }, func() string { return "the worker does not fetch the new key" })
	eventually(t, 20*time.Second, alive, func() string { return "it is no member with the new key" })
}

// proves C-2: a live worker that does not confirm a rotation delays it only for a grace period, and is reported by name.
func TestKeyRotationGoesOnWithout(t *testing.T) {
	t.Parallel()
	c, _ := startControl(t, fabric.ControlConfig{})
	fabric.SetKeyGrace(c, 300*time.Millisecond)
	key := workerKey(t, "mute")
	mute := dialWorker(t, c.URL(), secret(t, c, fabric.WorkerTokenFile), key)
	if _, err := mute.Register(t.Context(), jobs.Registration{Nonce: "n", BootID: "b", SpoolID: "s", Slots: 1, KeyHash: identity.Hash(key)}); err != nil {
		t.Fatal(err)
	}
	admin := adminOf(t, c)
	first, err := admin.RotateKey(t.Context())
	if err != nil || !slices.Equal(first.Waiting, []entropy.WorkerID{"mute"}) || first.Behind == nil {
		t.Fatalf("%+v %v", first, err)
	}
	var end auth.KeyRotation
	eventually(t, 20*time.Second, func() bool {
		end, err = admin.KeyRotation(t.Context())
		return err == nil && end.Stage == auth.KeysSettled
	}, func() string { return "the rotation does not end" })
	if !slices.Equal(end.Behind, []entropy.WorkerID{"mute"}) {
		t.Errorf("%+v", end)
	}
	joined, err := mute.Join(t.Context(), auth.JoinRequest{})
	if err != nil || joined.ClusterKey != c.Keyring().Shared() {
		t.Errorf("afterwards it is given %q, %v", joined.ClusterKey, err)
	}
}

// proves S-2, C-2: a worker whose key is revoked is refused at once, even with a join token or after a restart. It is
// told why, does not get the new cluster key, and delays a rotation only while it still counts as alive.
func TestRevokedWorker(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, 3*time.Second, "PROFILE=fast")
	stay, gone := l.worker("stay", 1), l.worker("gone", 1)
	for _, name := range []string{"stay", "gone"} {
		eventually(t, 20*time.Second, func() bool { return l.workerState(name) == jobs.WorkerAlive }, func() string { return name + " does not register" })
	}
	revoked, err := l.client().RevokeWorker(t.Context(), "gone")
	if err != nil || revoked.WorkerID != "gone" {
		t.Fatalf("%+v %v", revoked, err)
	}
	if _, err := l.client().RevokeWorker(t.Context(), "gone"); err != nil {
		t.Errorf("again: %v", err)
	}
	_, err = l.client().RevokeWorker(t.Context(), "nobody")
	hinted(t, err, entropy.CodeNotFound)
	key, err := identity.ReadSecretFile(filepath.Join(gone.dir(), identity.WorkerKeyFile))
	if err != nil {
		t.Fatal(err)
	}
	token, err := identity.ReadSecretFile(filepath.Join(l.path("control"), fabric.WorkerTokenFile))
	if err != nil {
		t.Fatal(err)
	}
	signing, err := identity.LoadOrCreateSigningKey(filepath.Join(gone.dir(), identity.SigningKeyFile))
	if err != nil {
		t.Fatal(err)
	}
	refused := func(when string) {
		t.Helper()
		for with, token := range map[string]string{"its key": "", "a token": token} {
			_, err := dialSigning(t, l.url, token, key, signing).Join(t.Context(), auth.JoinRequest{})
			if code := entropy.ErrorCode(err); code != entropy.CodeUnauthorized && code != entropy.CodeForbidden || !strings.Contains(err.Error(), "was revoked") {
				t.Errorf("%s, with %s: %v", when, with, err)
			}
		}
	}
	refused("at once")
	eventually(t, 20*time.Second, func() bool { return l.workerState("gone") == jobs.WorkerLost }, func() string { return "it is not lost" })
	l.ctl.Kill()
	l.startControl()
	refused("after a restart")
	if _, err := l.client().RotateKey(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, 50*time.Second, func() bool {
		r, err := l.client().KeyRotation(t.Context())
		return err == nil && r.Stage == auth.KeysSettled && ringOf(t, stay.dir()).Shared() == ringOf(t, l.path("control")).Shared()
	}, func() string { return "the rotation does not end" })
	if k := ringOf(t, gone.dir()); k.Version != 1 || l.joinGossip(k) == nil {
		t.Errorf("it holds keyring %d, with which one may join", k.Version)
	}
	l.ctl.Kill()
	if report, err := journal.VerifyFile(t.Context(), filepath.Join(l.path("control"), fabric.JournalFile)); err != nil || len(report.Problems) > 0 {
		t.Errorf("the journal: %v %v", report, err)
	}
}
