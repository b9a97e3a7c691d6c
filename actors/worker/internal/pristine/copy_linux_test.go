package pristine

import (
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

func shell(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// awaitTick waits until a change gets a later time than all earlier ones.
func awaitTick(t *testing.T, dir string) {
	stamp := func() status { _ = os.Chmod(dir, 0o700); now, _ := statusOf(dir); return now }
	first := stamp()
	await.Until(t, "the file system's clock to tick", func() bool { return stamp() != first })
}

func TestResetUndoesEveryChange(t *testing.T) {
	const list = `find . -mindepth 1 \( -type l -printf '%p %l\n' -o -type d -printf '%p %m %T@\n' -o -printf '%p %m %n %T@\n' -exec cat {} \; \) | sort`
	from, dir, other := t.TempDir(), t.TempDir(), t.TempDir()
	shell(t, from, "mkdir -p d/e g; echo a > a; echo x > d/x; echo z > d/e/z; echo y > g/x")
	entries := []tree.Entry{{Kind: tree.Link, Path: "link", Target: "d"}}
	for _, name := range []string{"d", "d/e", "g"} {
		entries = append(entries, tree.Entry{Kind: tree.Dir, Path: name})
	}
	for _, name := range []string{"a", "d/x", "d/e/z", "g/x"} {
		entries = append(entries, tree.Entry{Kind: tree.File, Path: name, Mode: 0o644})
	}
	if err := tree.Copy(t.Context(), entries, from, dir, 0o600, true); err != nil {
		t.Fatal(err)
	}
	c, want := NewCopy(dir, from, entries), shell(t, dir, list)
	for script, touched := range map[string]string{
		"cat a d/x": "",
		"echo q > d/x; touch -r " + from + "/d/x d/x": "d/x",
		"mkdir -p d/e/new/deep; touch top":            "d/e/new top",
		"touch d/t; rm d/t":                           "",
		"chmod 0 d/e; chmod +x a":                     "a d/e",
		"mv d t; mv g d; mv t g":                      "d g",
		"mv d " + other + "; ln -s " + other + "/d d": "d",
		"rm a link; mkdir a; ln -s g link":            "a link",
		"ln d/e/z " + other + "/z":                    "d/e/z",
	} {
		awaitTick(t, other)
		shell(t, dir, script)
		if got := strings.Join(slices.Sorted(maps.Keys(c.Touched(dir))), " "); got != touched {
			t.Errorf("%s: touched %q, want %q", script, got, touched)
		}
		if err := c.Reset(dir); err != nil {
			t.Fatalf("%s: %v", script, err)
		}
		if got := shell(t, dir, list); got != want || len(c.Touched(dir)) > 0 {
			t.Fatalf("%s: after a reset, %v is touched, and the copy has\n%swant\n%s", script, c.Touched(dir), got, want)
		}
	}
	if shell(t, dir, "chmod g+s ."); c.Touched(dir) != nil || c.Reset(dir) == nil {
		t.Error("a copy whose top directory has another mode can be reused")
	}
}
