package containertest

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// Podman sets up podman for a test and its child processes, with a private store that contains only [Image].
// It skips the test, with the reason, if podman is not installed or cannot run containers.
func Podman(t testing.TB) *container.Runtime {
	t.Helper()
	testenv.Program(t, container.Podman)
	dir, err := os.MkdirTemp("", "entropybox") // t.TempDir would be deleted before the containers are removed
	if err != nil {
		t.Fatal(err)
	}
	storage := fmt.Sprintf("[storage]\ndriver = \"vfs\"\ngraphroot = %q\nrunroot = %q\n", dir+"/store", dir+"/run")
	mustWrite(t, dir+"/storage.conf", storage)
	t.Setenv("CONTAINERS_STORAGE_CONF", dir+"/storage.conf")
	t.Setenv("CONTAINERS_CONF", dir+"/containers.conf")
	t.Cleanup(func() {
		_, _ = command(container.Podman, "rm", "--force", "--all") // RemoveAll below reports leftovers
		_, _ = command(container.Podman, "image", "rm", "--force", "--all")
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	root, err := writeRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	var last string
	for _, oci := range []string{"", "crun", "runc"} {
		mustWrite(t, dir+"/containers.conf", conf(oci))
		if last, err = command(container.Podman, "import", "--change", ownCommand, root, Image); err != nil {
			continue
		}
		if last, err = command(container.Podman, "run", "--rm", "--network=host", "--pull=never", Image, "/box", "exit", "0"); err == nil {
			break
		}
	}
	if err != nil {
		testenv.Missing(t, "podman runs no container on this machine: %s", last)
	}
	return find(t, container.Podman)
}

func find(t testing.TB, kind string) *container.Runtime {
	t.Helper()
	r, err := container.Find(t.Context(), kind, nil, container.Command)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// conf returns a podman configuration with ulimits that need no privileges. oci selects an OCI runtime that is
// compatible with the machine's cgroups.
func conf(oci string) string {
	var files, procs unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) != nil || unix.Getrlimit(unix.RLIMIT_NPROC, &procs) != nil {
		files.Max, procs.Max = 1024, 1024
	}
	limit := func(n uint64) int64 { return int64(min(n, 4096)) }
	text := fmt.Sprintf(
		"[containers]\ndefault_ulimits = [\"nofile=%[1]d:%[1]d\", \"nproc=%[2]d:%[2]d\"]\n[engine]\nevents_logger = \"none\"\ncgroup_manager = \"cgroupfs\"\n",
		limit(files.Max), limit(procs.Max))
	if oci != "" {
		text += fmt.Sprintf("runtime = %q\n", oci)
	}
	return text
}

func mustWrite(t testing.TB, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
