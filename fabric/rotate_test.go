package fabric_test

import (
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// follow opens the event stream with a token. The returned channel receives the time at which the stream ends.
func follow(t *testing.T, c *fabric.Control, token string) <-chan time.Time {
	t.Helper()
	return followUntil(t, c, token, time.Now().Add(time.Hour))
}

// followUntil is follow for a secret that expires. If it is refused after its expiry, the stream counts as ended.
func followUntil(t *testing.T, c *fabric.Control, token string, expiry time.Time) <-chan time.Time {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, c.URL()+"/v1/events?latest=true", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Accept", "text/event-stream")
	resp, err := http.DefaultClient.Do(req)
	expired := err == nil && resp.StatusCode == http.StatusUnauthorized && !time.Now().Before(expiry)
	if err != nil || resp.StatusCode != http.StatusOK && !expired {
		t.Fatal(resp, err)
	}
	closed := make(chan time.Time, 1)
	go func() {
		defer resp.Body.Close()
		io.Copy(io.Discard, resp.Body) // only the time at which the stream ends matters, not the error
		closed <- time.Now()
	}()
	return closed
}

func ended(t *testing.T, closed <-chan time.Time, after time.Time) {
	t.Helper()
	select {
	case at := <-closed:
		if early := after.Sub(at); early > 50*time.Millisecond {
			t.Errorf("the stream ended %s before its secret", early)
		}
	case <-time.After(await.Within(20 * time.Second)):
		t.Error("the stream goes on")
	}
}

// proves S-2: both secrets of a rotated token are valid during the overlap, even across a restart. Afterward the old
// one is refused with a specific error, and its streams close. Revocation invalidates both. The token
// file holds the new secret.
func TestRotatedToken(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	dir := t.TempDir()
	c, stop := startControl(t, fabric.ControlConfig{DataDir: dir})
	old := secret(t, c, fabric.AdminTokenFile)
	oldClient := adminOf(t, c)
	all, err := oldClient.Tokens(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	id := all[0].ID
	_, err = oldClient.RotateToken(t.Context(), id, auth.TokenRotation{Overlap: entropy.Duration(time.Millisecond)})
	hinted(t, err, entropy.CodeInvalid)
	_, err = oldClient.RotateToken(t.Context(), "nobody", auth.TokenRotation{})
	hinted(t, err, entropy.CodeNotFound)
	lasting, err := oldClient.CreateToken(t.Context(), auth.TokenSpec{Role: core.RoleAdmin}) // its overlap outlasts the test
	if err != nil {
		t.Fatal(err)
	}
	lastingNext, err := oldClient.RotateToken(t.Context(), lasting.ID, auth.TokenRotation{Overlap: entropy.Duration(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	_, err = oldClient.RotateToken(t.Context(), lasting.ID, auth.TokenRotation{})
	hinted(t, err, entropy.CodeConflict)
	next, err := oldClient.RotateToken(t.Context(), id, auth.TokenRotation{Overlap: entropy.Duration(await.Scaled(8 * time.Second))})
	if err != nil || next.FormerUntil == nil || next.ID != id {
		t.Fatalf("%+v %v", next, err)
	}
	if got := secret(t, c, fabric.AdminTokenFile); got != next.Token || got == old {
		t.Error("admin.token does not hold the new secret")
	}
	stop()
	c, stop = startControl(t, fabric.ControlConfig{DataDir: dir})
	stream := followUntil(t, c, old, *next.FormerUntil)
	oldClient, newClient := dialTo(t, c.URL(), entropy.ClientConfig{Token: old}), adminOf(t, c)
	for name, token := range map[string]string{"old": lasting.Token, "new": lastingNext.Token} {
		if _, err := dialTo(t, c.URL(), entropy.ClientConfig{Token: token}).Status(t.Context()); err != nil {
			t.Errorf("the %s secret within the overlap: %v", name, err)
		}
	}
	ended(t, stream, *next.FormerUntil)
	_, err = oldClient.Status(t.Context())
	if hinted(t, err, entropy.CodeUnauthorized); !strings.Contains(err.Error(), "was rotated") {
		t.Error(err)
	}
	again, err := newClient.RotateToken(t.Context(), id, auth.TokenRotation{}) // the overlap is over
	if err != nil {
		t.Fatal(err)
	}
	formerStream, newStream := follow(t, c, next.Token), follow(t, c, again.Token)
	revoked := time.Now() // the streams may close before the call returns
	if _, err := newClient.RevokeToken(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	ended(t, formerStream, revoked)
	ended(t, newStream, revoked)
	stop()
	if report, err := journal.VerifyFile(t.Context(), filepath.Join(dir, fabric.JournalFile)); err != nil || len(report.Problems) > 0 {
		t.Errorf("the journal: %v %v", report, err)
	}
}

// proves S-2: a rotation also sets a deadline on streams that were opened before it.
func TestRotationEndsOpenStreams(t *testing.T) {
	t.Parallel()
	c, _ := startControl(t, fabric.ControlConfig{})
	admin := adminOf(t, c)
	made, err := admin.CreateToken(t.Context(), auth.TokenSpec{Role: core.RoleAdmin})
	if err != nil {
		t.Fatal(err)
	}
	stream := follow(t, c, made.Token)
	next, err := admin.RotateToken(t.Context(), made.ID, auth.TokenRotation{Overlap: entropy.Duration(time.Second)})
	if err != nil {
		t.Fatal(err)
	}
	ended(t, stream, *next.FormerUntil)
}
