package servicecmd

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

func TestCopyProgramKeepsANewerOne(t *testing.T) {
	for _, c := range []struct {
		ours, installed string
		kept            bool
	}{
		{"0.5.0", "0.5.1", true},
		{"0.9.0", "0.10.0", true},
		{"0.5.0", "0.6.0-dev.20270131120000+g0123456789ab", true},
		{"0.5.0-dev", "0.5.0", true},
		{"0.5.0", "0.5.0", false},
		{"0.5.0", "0.5.0-dev.20270131120000+g0123456789ab", false},
		{"0.10.0", "0.9.0", false},
		{"0.5.0", "unknown", false},
	} {
		to := filepath.Join(t.TempDir(), "entropy")
		if err := os.WriteFile(to, []byte("#!/bin/sh\necho '{\"version\": \""+c.installed+"\"}'\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		m := &machine{app: &cli.App{Version: c.ours, Stdout: io.Discard}}
		err := m.copyProgram(t.Context(), to)
		if isThisProgram(to) == c.kept || c.kept != (entropy.ErrorCode(err) == entropy.CodeConflict) {
			t.Errorf("%s over %s: replaced = %t, error %v", c.ours, c.installed, isThisProgram(to), err)
		}
		if err := os.Remove(to); err != nil {
			t.Fatal(err)
		}
		if err := m.copyProgram(t.Context(), to); err != nil || !isThisProgram(to) {
			t.Errorf("a rollback to %s after removing the program: %v", c.ours, err)
		}
	}
}
