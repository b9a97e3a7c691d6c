package fabric

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/job"
)

// withoutLogin gives the test an account that has no login, no token and no control plane.
func withoutLogin(t *testing.T) {
	for _, name := range []string{"HOME", "XDG_STATE_HOME", "XDG_CONFIG_HOME"} {
		t.Setenv(name, t.TempDir())
	}
	t.Setenv("ENTROPY_SERVER", "")
	t.Setenv("ENTROPY_WORKER_TOKEN_FILE", "")
}

func TestServeSearchesOnAHostWithoutControlPlane(t *testing.T) {
	withoutLogin(t)
	const local = "https://" + DefaultListen
	for name, c := range map[string]struct {
		cfg       WorkerConfig
		listening bool
		want      string
	}{
		"another host":             {WorkerConfig{}, false, ""},
		"the control plane's host": {WorkerConfig{}, true, local},
		"a given address":          {WorkerConfig{Server: local}, false, local},
		"discovery is off":         {WorkerConfig{NoDiscovery: true}, false, local},
	} {
		got, err := c.cfg.withServeDefaults(func(string) bool { return c.listening })
		if err != nil || got.Server != c.want {
			t.Fatalf("%s: the server is %q, want %q: %v", name, got.Server, c.want, err)
		}
		if !got.Logger.Enabled(t.Context(), slog.LevelWarn) || got.Logger.Enabled(t.Context(), slog.LevelInfo) {
			t.Errorf("%s: the default logger must write warnings, and nothing below them", name)
		}
	}
}

func TestServeWithoutTokenNamesItsVariable(t *testing.T) {
	withoutLogin(t)
	handler := job.Define[int, int]("same").Handle(func(_ context.Context, n int) (int, error) { return n, nil })
	err := Serve(t.Context(), WorkerConfig{Server: "https://127.0.0.1:1"}, handler) // it fails before it connects
	if hint := entropy.AsError(err).Hint; !strings.Contains(hint, "ENTROPY_WORKER_TOKEN_FILE=") || strings.Contains(hint, "--token-file") {
		t.Errorf("Serve returned %v", err)
	}
}
