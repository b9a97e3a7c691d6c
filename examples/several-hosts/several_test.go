// Package severalhosts tests the programs of this folder.
package severalhosts

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// TestMain leaves nothing behind, however the tests end.
func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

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
			if i == 1 {
				testenv.Release(t, "mpi")
			}
			testenv.Program(t, []string{"python3", "mpicc"}[i])
			t.Parallel()
			bed := testbed.New(t)
			bed.Copy(".")
			bed.Up("--slots 3")
			commands := strings.Replace(blocks[i][1], "--nodes 3", "--nodes 3 --share-hosts", 1)
			out := bed.Sh("set -e; id=$(%s)\nentropy logs $id", commands)
			if !strings.Contains(out, "begin with round 0\n") || !strings.HasSuffix(out, "the sum is 333283335000\n") {
				t.Errorf("the output is %q", out)
			}
		})
	}
}
