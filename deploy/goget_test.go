package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// theirTest is what somebody writes who has read package job.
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

// proves I-4: a module elsewhere gets this one by go get from its git repository, and runs
// its first job.
func TestGoGet(t *testing.T) {
	testenv.Integration(t) // it downloads modules
	said := func(name string, args ...string) string {
		out, err := exec.Command(name, args...).Output()
		if err != nil {
			testenv.Missing(t, "%s failed; the test needs a git clone: %v", name, err)
		}
		return strings.TrimSpace(string(out))
	}
	dir, root := t.TempDir(), said("git", "rev-parse", "--show-toplevel")
	env := append(os.Environ(), "GOWORK=off", "GOFLAGS=-modcacherw -mod=mod", "GOSUMDB=off", "GOPRIVATE=github.com/entropy-fabric", "CGO_ENABLED=0",
		"GIT_CONFIG_COUNT=2", "GIT_CONFIG_KEY_0=url.file://"+root+".insteadOf", "GIT_CONFIG_VALUE_0=https://github.com/entropy-fabric/entropy",
		"GIT_CONFIG_KEY_1=safe.directory", "GIT_CONFIG_VALUE_1=*",
		// Other modules come from where this one has them, and nothing of it stays.
		"GOMODCACHE="+filepath.Join(dir, "mod"), "GOPROXY=file://"+said("go", "env", "GOMODCACHE")+"/cache/download,"+said("go", "env", "GOPROXY"))
	if err := os.WriteFile(filepath.Join(dir, "shop_test.go"), []byte(theirTest), 0o600); err != nil {
		t.Fatal(err)
	}
	// With -trimpath the build cache serves modules that lie in another directory each time.
	for _, args := range [][]string{{"mod", "init", "example.com/shop"}, {"get", "github.com/entropy-fabric/entropy@" + said("git", "rev-parse", "HEAD")}, {"test", "-v", "-vet=off", "-trimpath", "."}} {
		cmd := exec.Command("go", args...)
		cmd.Dir, cmd.Env = dir, env
		if out, err := cmd.CombinedOutput(); err != nil || args[0] == "test" && !strings.Contains(string(out), "--- PASS: TestBill") {
			t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}
