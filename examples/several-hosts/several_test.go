// Package severalhosts tests the programs of this folder.
package severalhosts

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// TestMain leaves nothing behind, however the tests end.
func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

var address = regexp.MustCompile(`http://\S*\d`)

// lab starts a control plane with a worker that has room for three members, and returns the
// environment of commands that speak to it.
func lab(t *testing.T) []string {
	t.Helper()
	entropy, data := program.Entropy(t), t.TempDir()
	up := exec.Command(entropy, "up", "--data", data, "--listen", "127.0.0.1:0", "--slots", "3")
	var log bytes.Buffer
	up.Stderr = &log
	out, err := up.StdoutPipe()
	if err == nil {
		err = up.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = up.Process.Signal(syscall.SIGTERM)
		if err := up.Wait(); err != nil || t.Failed() {
			t.Logf("up: %v\n%s", err, &log)
		}
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("%v: %s", err, &log)
	}
	go io.Copy(io.Discard, out)
	return append(os.Environ(), "PATH="+filepath.Dir(entropy)+":"+os.Getenv("PATH"),
		"ENTROPY_SERVER="+address.FindString(line), "ENTROPY_TOKEN_FILE="+filepath.Join(data, "admin.token"))
}

// proves J-13, J-15: the commands of the README do what it says, here with all members on one
// host.
func TestReadme(t *testing.T) {
	page, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	for i, name := range []string{"ring.py", "mpi/sum.c"} {
		t.Run(name, func(t *testing.T) {
			testenv.Program(t, []string{"python3", "mpicc"}[i])
			t.Parallel()
			env, dir := lab(t), t.TempDir()
			if err := os.CopyFS(dir, os.DirFS(".")); err != nil {
				t.Fatal(err)
			}
			commands := strings.Replace(blocks[i][1], "--nodes 3", "--nodes 3 --share-hosts", 1)
			sh := exec.Command("sh", "-ec", "id=$("+commands+")\nentropy logs $id")
			sh.Dir, sh.Env = dir, env
			var out, log bytes.Buffer
			sh.Stdout, sh.Stderr = &out, &log
			if err := sh.Run(); err != nil || !strings.Contains(out.String(), "begin with round 0\n") || !strings.HasSuffix(out.String(), "the sum is 333283335000\n") {
				t.Errorf("%v, output %q\n%s", err, &out, &log)
			}
		})
	}
}
