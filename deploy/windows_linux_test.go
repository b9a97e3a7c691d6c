package deploy

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// The Windows build logs in to a Linux control plane, runs commands with --here and fetches their results, under Wine.
func TestWindowsCLI(t *testing.T) {
	testenv.Release(t, "windows")
	testenv.Root(t, "to run Wine in its own root file system")
	testenv.Program(t, "mmdebstrap")
	if dir := os.Getenv("TMPDIR"); filepath.Dir(dir) != "/tmp" { // Wine sees only /tmp
		t.Setenv("TMPDIR", "/tmp")
	} else if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	bed := testbed.New(t)
	buildForWindows(t, bed)
	bed.Account = testbed.Nobody
	bed.Up("--slots 4 --run-as worker --limits off --container-runtime none")
	bed.Until("entropy workers | grep alive")
	bed.Sh("entropy user add ann > ann.token")
	first := newLaptop(t, bed, "profile")
	t.Cleanup(func() { first.wine("--stop") })
	first.run(0, "login "+strings.TrimSpace(bed.Sh("echo $ENTROPY_SERVER"))+" < ../ann.token", "^ann, ")
	for _, step := range []struct {
		name string
		run  func(laptop)
	}{
		{"scripts", windowsRunsScripts},
		{"variables", windowsKeepsItsVariables},
		{"own directory", windowsFetchesIntoItsDirectory},
		{"subdirectory", windowsStartsBelowTheTop},
		{"history", windowsShipsACleanCheckout},
		{"refused names", windowsNamesUnwritableResults},
		{"case", windowsKeepsNamesThatDifferInCase},
		{"logout", windowsLogsOut},
	} {
		t.Run(step.name, func(t *testing.T) { step.run(newLaptop(t, bed, step.name)) })
	}
}

func buildForWindows(t *testing.T, bed *testbed.Bed) {
	exe := filepath.Join(t.TempDir(), "entropy.exe")
	build := exec.Command("go", "build", "-o", exe, "../cmd/entropy")
	build.Env = append(os.Environ(), "GOOS=windows", "GOARCH=amd64", "CGO_ENABLED=0")
	for _, c := range []*exec.Cmd{build, exec.Command("../scripts/wine", "--install")} {
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", c, err, out)
		}
	}
	bed.Install("entropy.exe", exe)
}

// laptop is a directory of a Windows user.
type laptop struct {
	*testing.T
	bed *testbed.Bed
	dir string
}

func newLaptop(t *testing.T, bed *testbed.Bed, name string) laptop {
	bed.Sh("mkdir '%s'", name)
	return laptop{t, bed, filepath.Join(bed.Dir, name)}
}

// wine calls scripts/wine in the directory, without the bed's variables. Its output goes to a file, which Wine's server keeps open.
func (l laptop) wine(arguments string) (output string, code int) {
	l.Helper()
	script, err := filepath.Abs("../scripts/wine")
	if err != nil {
		l.Fatal(err)
	}
	c := exec.Command("sh", "-c", `"$0" `+arguments+` > "$1/output" 2>&1`, script, l.bed.Dir)
	c.Dir, c.Env = l.dir, []string{"PATH=/usr/bin:/bin", "LANG=C.UTF-8", "USER=ann", "XDG_CACHE_HOME=" + os.Getenv("XDG_CACHE_HOME"),
		"WINEPREFIX=" + l.bed.Dir + "/profile/wine", "WINEDEBUG=-all", "WINEDLLOVERRIDES=mscoree=;mshtml="}
	if err := c.Run(); err != nil && !errors.As(err, new(*exec.ExitError)) {
		l.Fatal(err)
	}
	return l.bed.Read("output"), c.ProcessState.ExitCode()
}

// run runs entropy.exe, and checks its exit code and its output. A pattern that begins with ! must not match.
func (l laptop) run(want int, arguments string, patterns ...string) {
	l.Helper()
	output, code := l.wine(l.bed.Dir + "/bin/entropy.exe " + arguments)
	if code != want {
		l.Fatalf("entropy %s: exit code %d, want %d\n%s", arguments, code, want, output)
	}
	for _, p := range patterns {
		if pattern, negated := strings.CutPrefix(p, "!"); regexp.MustCompile("(?m)"+pattern).MatchString(output) == negated {
			l.Errorf("entropy %s: want %s in:\n%s", arguments, p, output)
		}
	}
}

// sh runs a Linux script in the directory, which must succeed.
func (l laptop) sh(script string) {
	l.Helper()
	if out, err := l.bed.Try("set -e; cd '%s'; %s", l.dir, script); err != nil {
		l.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func windowsRunsScripts(l laptop) {
	l.sh(`mkdir tools; printf '#!/bin/sh\ntools/inner "$@"\n' > run.sh; printf '#!/bin/sh\nprintf "got %%s\\n" "$*"\n' > tools/inner`)
	l.run(0, "run --here -- ./run.sh one", "^got one$")
	l.run(0, `run --here -- '.\run.sh' '--in=tools\inner' 'a\d'`, `^got --in=tools/inner a\\d$`)
	l.run(0, `run -- '.\tools\inner' alone`, "^got alone$")
	l.run(3, "run --here -- sh -c 'exit 3'")
	l.sh(`printf '#!/usr/bin/env bash\r\ntrue\r\n' > dos.sh`)
	for _, command := range []string{"./dos.sh", "bash -e dos.sh"} {
		l.run(125, "run --here -- "+command, "dos.sh has DOS line endings")
	}
}

func windowsKeepsItsVariables(l laptop) {
	l.run(0, `run --here -- sh -c 'env; test -w "$HOME" && rm "$(mktemp)"'`, "^USERPROFILE=C:", "^PWD=/[^:]*$", `!(?i)^(OS|TEMP|TMP)=`, `!(?i)^PATH=.*\\`)
}

func windowsFetchesIntoItsDirectory(l laptop) {
	for i, from := range []laptop{l, {l.T, l.bed, l.bed.Dir + "/profile"}} {
		l.run(0, fmt.Sprintf(`submit --id own-%d --here -- sh -c 'mkdir -p out; yes %[1]d | head -n 900000 > out/large; echo %[1]d > out/ž'`, i))
		l.run(0, fmt.Sprintf("wait own-%d", i))
		from.run(0, fmt.Sprintf("fetch own-%d", i), "!warning")
		l.sh(fmt.Sprintf(`test "$(uniq out/large) $(cat out/ž) $(ls -A out | wc -l)" = '%d %[1]d 2'`, i))
	}
	l.run(5, "submit --wait --here --array 1-2 -- sh -c 'echo {} > log; echo {} > seed-{}'", "log got different changes")
	l.sh(`test "$(cat seed-* job-*.files/log | sort | xargs)" = '1 1 2 2' -a ! -e log`)
}

func windowsStartsBelowTheTop(l laptop) {
	l.sh(`mkdir sub; echo above > data; printf '#!/bin/sh\ncat ../data > copy\n' > sub/run.sh`)
	laptop{l.T, l.bed, l.dir + "/sub"}.run(0, `run --here --project .. -- '.\run.sh'`, "!warning")
	l.sh("cmp data sub/copy")
}

// Every file from Windows is executable, which Git must not take for an edit.
func windowsShipsACleanCheckout(l laptop) {
	l.sh(`printf '%s\n' '!/.git/' '/.git/*' '!/.git/HEAD' '!/.git/index' '!/.git/objects' '!/.git/refs' > .entropyignore; echo 1 > data
		git init -q; git add .; git -c user.name=ann -c user.email=ann@example.org commit -qm first`)
	l.run(0, `run --here -- sh -c 'test -x data && git diff --exit-code HEAD && git log --format=%s'`, "^first$")
}

func windowsNamesUnwritableResults(l laptop) {
	l.run(125, `run --id names --here -- sh -c 'mkdir 12:30; for f in 12:30/model.pt "what?" NUL dot. "a\\b" best.pt z; do echo 1 > "$f"; done; ln -s z link'`,
		`12:30/model.pt \(':' is not allowed`, `what\? \(`, `NUL \(.*reserved`, `dot\. \(`, `a\\+b \(`, "write link: .*Developer Mode")
	l.sh(`test "$(ls -A | xargs)" = 'best.pt z'`)
	l.run(1, "fetch names", "12:30/model.pt")
	l.sh("entropy fetch names -O linux; test -f linux/12:30/model.pt -a -L linux/link")
	l.run(0, `submit --wait --id artifacts --artifact '*.txt' -- sh -c 'echo 1 > a:b.txt; echo 1 > c.txt'`)
	l.run(1, "artifacts get artifacts -O got", "write a:b.txt")
	l.sh(`test "$(ls -A got)" = c.txt`)
}

func windowsKeepsNamesThatDifferInCase(l laptop) {
	l.sh("echo mine > notes")
	l.run(0, "run --id case --here -- sh -c 'echo upper > X; echo lower > x; echo job > NOTES'", `ignores case.* job-\d+.files/NOTES`)
	l.run(0, "fetch case", "nothing new")
	l.sh(`test "$(cat notes X job-*.files/NOTES job-*.files/x | xargs)" = 'mine upper job lower'`)
}

func windowsLogsOut(l laptop) {
	l.run(0, "whoami", "^ann, ")
	l.sh("find ../profile -name login.json | grep .")
	l.run(0, "logout")
	l.sh("! find ../profile -name login.json | grep .")
}
