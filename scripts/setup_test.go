package scripts

import (
	"os"
	"path/filepath"
	"testing"
)

// asRoot makes the scripts believe that they are root on a machine that has none of the test
// tools. Its apt-get only prints its arguments.
const asRoot = `
printf '#!/bin/sh\necho 0\n' >"$BIN/id"
printf '#!/bin/sh\necho "ran: apt-get $*" >&2\n' >"$BIN/apt-get"
chmod +x "$BIN/id" "$BIN/apt-get"
for p in bash env dirname sed sort head make; do ln -sf "$(command -v $p)" "$BIN"; done
`

// Building, the demonstration and the quick tests install nothing, even as root.
func TestBuildInstallsNothing(t *testing.T) {
	t.Parallel()
	r := newRepo(t)
	for _, name := range []string{"Makefile", "go.mod"} {
		b, err := os.ReadFile(filepath.Join("..", name))
		if err == nil {
			err = os.WriteFile(filepath.Join(r.dir, name), b, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	r.must("chmod +x scripts/setup\n" + asRoot)
	r.want(`make -n build demo test | grep -o 'scripts/[a-z-]*' | sort -u | paste -s`, 0, "scripts/setup\n")
	r.want(`! make -n build demo test | grep install`, 0, "")
	r.want(`PATH=$BIN make setup`, 2, "setup: Go is not installed")
	r.must(`ln -s "$(go env GOROOT)/bin/go" "$BIN"`)
	r.want(`PATH=$BIN CC=gcc make setup`, 2, "setup: the C compiler gcc is not installed")
	r.want(`! { PATH=$BIN CC=gcc make setup 2>&1 || true; } | grep ran:`, 0, "")
}

func TestInstallTestTools(t *testing.T) {
	t.Parallel()
	r := newRepo(t)
	r.must(asRoot)
	const install = `PATH=$BIN bash scripts/install-test-tools`
	r.want(install+` 2>&1 | grep -e '^  chromium' -e 'ran: apt-get install' | cut -c 1-10`, 0, "  chromium\nran: apt-g\n")
	for arguments, want := range map[string]string{"": "chromium", "mpi": "chromium openmpi-bin", "all": "chromium podman openmpi-bin", "soak": "chromium podman openmpi-bin snakemake"} {
		r.want(`CI=true `+install+` --dry-run `+arguments+` 2>&1 | grep -oE '^  (chromium|podman|openmpi-bin|snakemake) ' | xargs`, 0, want+"\n")
	}
	r.want(`! `+install+` --dry-run 2>&1 | grep ran:`, 0, "")
	r.must(`printf '#!/bin/sh\necho 1000\n' >"$BIN/id"`)
	r.want(install, 0, "Nothing was installed")
	r.want(`! `+install+` 2>&1 | grep ran:`, 0, "")
}
