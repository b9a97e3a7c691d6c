// Package containertest provides container runtimes for tests: podman or docker with a small image ([Each]), or a
// fake docker with injectable failures ([Fake]).
package containertest

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// Image is the test image that [Podman] and [Docker] build. It contains the program /box, which is scripted by its
// arguments; see testdata/box. Its default command prints "own".
const Image = "localhost/entropy-box:1"

const ownCommand = `CMD ["/box","print","own"]`

// Each runs f as a subtest for each runtime. It skips unavailable runtimes and logs the reason.
func Each(t *testing.T, f func(t *testing.T, r *container.Runtime)) {
	t.Helper()
	for kind, ready := range map[string]func(testing.TB) *container.Runtime{container.Podman: Podman, container.Docker: Docker} {
		t.Run(kind, func(t *testing.T) { f(t, ready(t)) })
	}
}

// Docker returns a docker runtime that has [Image] until the test ends.
// ENTROPY_TEST_DOCKER_HOST gives the address of a daemon that was started for the tests.
// Without it, make release-check starts a private daemon, and a plain go test skips the test.
// Docker never uses the machine's own daemon.
func Docker(t testing.TB) *container.Runtime {
	t.Helper()
	testenv.Program(t, container.Docker)
	host := os.Getenv("ENTROPY_TEST_DOCKER_HOST")
	if host == "" {
		if testenv.Selected() == "" {
			t.Skip("ENTROPY_TEST_DOCKER_HOST names no docker daemon for the tests")
		}
		host = startDaemon(t)
	}
	t.Setenv("DOCKER_HOST", host)
	if out, err := command(container.Docker, "info"); err != nil {
		testenv.Missing(t, "docker does not answer: %s", container.LastLine(out))
	}
	dir := t.TempDir()
	root, err := writeRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	if out, err := command(container.Docker, "import", "--change", ownCommand, root, Image); err != nil {
		t.Fatal(out)
	}
	t.Cleanup(func() {
		if out, err := command(container.Docker, "image", "rm", "--force", Image); err != nil {
			t.Error(out)
		}
	})
	return find(t, container.Docker)
}

// List returns the names of all containers that workers created in a runtime, including stopped ones.
func List(t testing.TB, r *container.Runtime) []string {
	t.Helper()
	out, err := command(r.Program, "ps", "--all", "--filter", "label="+container.LabelSpool, "--format", "{{.Names}}")
	if err != nil {
		t.Fatal(out)
	}
	return strings.Fields(out)
}

func command(program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// writeRoot writes the root file system of the image, as a tar file in dir.
func writeRoot(dir string) (string, error) {
	where, err := exec.Command("go", "list", "-f", "{{.Dir}}", "github.com/entropy-fabric/entropy/actors/worker/container/containertest").Output()
	if err != nil {
		return "", fmt.Errorf("find the image's program: %w", err)
	}
	build := exec.Command("go", "build", "-buildvcs=false", "-o", dir+"/box", ".")
	build.Dir = filepath.Join(strings.TrimSpace(string(where)), "testdata", "box")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the image's program: %w: %s", err, out)
	}
	path := filepath.Join(dir, "root.tar")
	f, err := os.Create(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	return path, packRoot(f, dir+"/box")
}

func packRoot(to io.Writer, program string) error {
	w := tar.NewWriter(to)
	for _, d := range []string{"dev/", "etc/", "proc/", "sys/", "tmp/", "run/"} {
		if err := w.WriteHeader(&tar.Header{Name: d, Typeflag: tar.TypeDir, Mode: 0o755}); err != nil {
			return err
		}
	}
	box, err := os.Open(program)
	if err != nil {
		return err
	}
	defer box.Close()
	fi, err := box.Stat()
	if err != nil {
		return err
	}
	if err := w.WriteHeader(&tar.Header{Name: "box", Mode: 0o755, Size: fi.Size()}); err != nil {
		return err
	}
	if _, err := io.Copy(w, box); err != nil {
		return err
	}
	return w.Close()
}
