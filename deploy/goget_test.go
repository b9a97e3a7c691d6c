package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// theirTest is a test that a user of package job might write.
const theirTest = `package shop_test

import (
	"context"
	"testing"

	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/job"
)

var Bill = job.Define[int, string]("bill")

func TestBill(t *testing.T) {
	lab := entropytest.Serve(t, Bill.Handle(func(ctx context.Context, order int) (string, error) { return "paid", nil }))
	if got, err := Bill.Run(t.Context(), lab, 17); got != "paid" || err != nil {
		t.Fatal(got, err)
	}
}
`

// proves I-4: another module can fetch this one from its Git repository with go get, and run a job.
func TestGoGet(t *testing.T) {
	testenv.Release(t, "upgrades")
	said := func(name string, args ...string) string {
		out, err := exec.Command(name, args...).Output()
		if err != nil {
			testenv.Missing(t, "%s failed; the test needs a git clone: %v", name, err)
		}
		return strings.TrimSpace(string(out))
	}
	dir, root := t.TempDir(), said("git", "rev-parse", "--show-toplevel")
	run := func(env []string, args ...string) string {
		cmd := exec.Command("go", args...)
		cmd.Dir, cmd.Env = dir, slices.Concat(os.Environ(), []string{"GOWORK=off", "GOFLAGS=" + os.Getenv("GOFLAGS") + " -modcacherw -mod=mod", "GOSUMDB=off"}, env)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return strings.TrimSpace(string(out))
	}
	if err := os.WriteFile(filepath.Join(dir, "shop_test.go"), []byte(theirTest), 0o600); err != nil {
		t.Fatal(err)
	}
	const module = "github.com/entropy-fabric/entropy"
	download := []string{"GOPRIVATE=github.com/entropy-fabric", "GIT_CONFIG_COUNT=2",
		"GIT_CONFIG_KEY_0=url.file://" + root + ".insteadOf", "GIT_CONFIG_VALUE_0=https://" + module,
		"GIT_CONFIG_KEY_1=safe.directory", "GIT_CONFIG_VALUE_1=*",
		// Other modules come from the user's module cache, and this one stays out of it.
		"GOMODCACHE=" + t.TempDir(), "GOPROXY=file://" + said("go", "env", "GOMODCACHE") + "/cache/download," + said("go", "env", "GOPROXY")}
	run(download, "mod", "init", "example.com/shop")
	run(download, "get", module+"@"+said("git", "rev-parse", "HEAD"))
	// Build the downloaded copy with the user's module cache, whose packages are already compiled.
	run(nil, "mod", "edit", "-replace", module+"="+run(download, "list", "-m", "-f", "{{.Dir}}", module))
	if out := run(nil, "test", "-v", "-vet=off", "."); !strings.Contains(out, "--- PASS: TestBill") {
		t.Fatalf("the test did not run:\n%s", out)
	}
	// The build must use the same files with and without cgo.
	files := func(cgo string) []string {
		const format = "{{if not .Standard}}{{.ImportPath}} {{.GoFiles}} {{.CgoFiles}}{{end}}"
		return strings.Split(run([]string{"CGO_ENABLED=" + cgo}, "list", "-test", "-deps", "-f", format, "."), "\n")
	}
	with, without := files("1"), files("0")
	for _, line := range slices.Concat(with, without) {
		if slices.Contains(with, line) != slices.Contains(without, line) && !strings.HasPrefix(line, "example.com/shop.test ") {
			t.Errorf("this package depends on cgo: %s", line)
		}
	}
}
