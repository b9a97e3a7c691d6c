package snapshot

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// wantShipped checks which of a project's files the Go and Python clients ship, and returns each client's notes.
func wantShipped(t *testing.T, dir string, want []string) (notes [2]string) {
	t.Helper()
	s, err := Project(t.Context(), dir, Options{})
	if err != nil {
		t.Fatal(err)
	}
	var warnings strings.Builder
	python := exec.Command(testenv.Program(t, "python3"), "-B", "-X", "utf8", "-c", `import sys
from entropy_fabric.listing import Listing
print(*(e.path for e in Listing(sys.argv[1], True).entries if e.kind != "d"), sep="\n")`, dir)
	python.Dir, python.Stderr = "../../../clients/python", &warnings
	out, err := python.Output()
	if err != nil {
		t.Fatal(err, warnings.String())
	}
	for client, got := range map[string][]string{"Go": listed(s), "Python": strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' })} {
		extra := slices.DeleteFunc(without(got, want), func(name string) bool { return path.Base(name) == ".gitmodules" }) // Git tracks it
		if missing := without(want, got); len(extra)+len(missing) > 0 {
			t.Errorf("%s wrongly ships %q, and leaves out %q", client, extra, missing)
		}
	}
	return [2]string{strings.Join(s.Notes, "\n"), warnings.String()}
}

func without(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(others, name) })
}

var (
	randomNames = strings.Split(`a|b|ab|lib|.env|a.log|A|d|7|é|aé|-|]|[|[a]|!a|#a|a |a b|\|a\|*|^|a:`, "|")
	randomGlobs = strings.Split(`*|*|**|***|?|??|*.log|[a-c]|[!a]|[^a]|[]]|[!]]|[]-a]|[c-a]|[a-]|[-a]|[a-b-d]|[\d]|[\]]|[A-\]]|[[]|[a/]|[+-9]|[é]|[é]?|[]|[!]|`+
		`[[:alpha:]]|[![:digit:]]|[[:punct:]-a]|[[:space:]]|[[:word:]]|[[:a]|[:a:]|[[::]]|\a|\*|\\|\ |\/|\!|\#| |	`, "|")
)

// generator builds random repositories.
type generator struct {
	*rand.Rand
	t *testing.T
}

func (g generator) pick(from ...string) string { return from[g.IntN(len(from))] }

func (g generator) git(dir, stdin string, args ...string) string {
	settings := []string{"-c", "user.name=a", "-c", "user.email=a@example.com", "-c", "protocol.file.allow=always", "-c", "core.ignoreCase=false"}
	cmd := exec.Command(testenv.Program(g.t, "git"), append(settings, args...)...)
	cmd.Dir, cmd.Stdin, cmd.Env = dir, strings.NewReader(stdin), []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1"}
	out, err := cmd.CombinedOutput()
	if err != nil && (args[0] != "check-ignore" || cmd.ProcessState.ExitCode() != 1) {
		g.t.Fatalf("git %q: %v: %s", args, err, out)
	}
	return string(out)
}

func (g generator) ignoreFile(file string) {
	text := g.pick("", "", "\ufeff")
	for range 1 + g.IntN(6) {
		var elements []string
		for range 1 + g.IntN(2)*g.IntN(3) {
			name, glob := g.pick(randomNames...), g.pick(randomGlobs...)
			// Never put a name directly before "**", because Git's behavior then differs from its manual.
			elements = append(elements, g.pick(name, name, glob, glob, glob+name, name+strings.ReplaceAll(glob, "**", "?**")))
		}
		text += g.pick("", "", "", "!") + g.pick("", "", "", "/", "**/", "*/") + strings.Join(elements, "/") +
			g.pick("", "", "", "", "/", "/**", "  ") + g.pick("\n", "\n", "\r\n")
	}
	g.t.Logf("%s: %q", file, text)
	write(g.t, "", map[string]string{file: text})
}

// fill creates random files in top/dir, and returns their paths relative to top.
func (g generator) fill(top, dir string, depth int) (files []string) {
	g.ignoreFile(filepath.Join(top, dir, ".gitignore"))
	for _, name := range randomNames {
		if depth > 0 && g.IntN(10) == 0 {
			files = append(files, g.fill(top, dir+name+"/", depth-1)...)
		} else if g.IntN(2) == 0 {
			write(g.t, top, map[string]string{dir + name: ""})
			files = append(files, dir+name)
		}
	}
	return append(files, dir+".gitignore")
}

// checkout creates parent/name as a Git submodule, worktree or clone, with further repositories nested depth levels
// deep. It returns the files that Git does not ignore, according to the repository that contains each file.
func (g generator) checkout(parent, name, kind string, depth int) (kept []string) {
	origin, top := g.t.TempDir(), filepath.Join(parent, name)
	g.git(origin, "", "init", "--template=")
	g.git(origin, "", "commit", "--allow-empty", "-m", "Start")
	switch kind {
	case "submodule":
		g.git(parent, "", "submodule", "add", "--force", origin, name)
	case "worktree":
		g.git(origin, "", "worktree", "add", top)
	default:
		g.git(parent, "", "clone", "--template=", origin, name)
	}
	g.ignoreFile(strings.TrimSpace(g.git(top, "", "rev-parse", "--path-format=absolute", "--git-path", "info/exclude")))
	paths := append(g.fill(top, "", 2), g.fill(top, "pkg/", 1)...)
	var inner []string
	if depth > 0 {
		inner, paths = g.checkout(top, "pkg/inner", g.pick("submodule", "submodule", "worktree", "clone"), depth-1), append(paths, "pkg/inner")
	}
	if exists(filepath.Join(top, ".gitmodules")) {
		paths = append(paths, ".gitmodules")
	}
	kept = without(paths, strings.Split(g.git(top, strings.Join(paths, "\x00"), "check-ignore", "--no-index", "-z", "--stdin"), "\x00"))
	if slices.Contains(kept, "pkg/inner") {
		for _, file := range inner {
			kept = append(kept, "pkg/inner/"+file)
		}
	}
	return without(kept, []string{"pkg/inner"})
}

func TestRandomRepositoriesShipWhatGitDoesNotIgnore(t *testing.T) {
	testenv.Program(t, "git")
	for seed := range testenv.Count(4, 30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			g, dir := generator{rand.New(rand.NewPCG(uint64(seed), 0)), t}, t.TempDir()
			kept := g.checkout(dir, "lab", g.pick("clone", "worktree"), 2)
			wantShipped(t, dir+"/lab", kept)
			var below []string
			for _, file := range kept {
				if name, ok := strings.CutPrefix(file, "pkg/"); ok {
					below = append(below, name)
				}
			}
			if len(below) > 0 { // if Git ignores pkg itself, its files are still shipped on request, so do not compare
				wantShipped(t, dir+"/lab/pkg", below)
			}
		})
	}
}

func TestProjectInAnIgnoredDirectoryKeepsTheOtherRules(t *testing.T) {
	for _, rules := range []string{".env\n.scratch/", ".env\n.scratch/**", ".env\n*", ".*"} {
		dir := t.TempDir()
		write(t, dir, map[string]string{".git/HEAD": "", ".gitignore": rules, ".scratch/lab/.env": "", ".scratch/lab/src/a": ""})
		wantShipped(t, dir+"/.scratch/lab", []string{"src/a"})
	}
}

func TestOnlyEntropyignoreReachesIntoASubmodule(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, map[string]string{".gitignore": "lib", ".entropyignore": ".*\nkey", "sub/.git": "gitdir: ../.git/modules/sub\n", "sub/lib": "", "sub/key": "",
		"plain/.git/stray": "", "plain/.gitignore/stray": "", "plain/lib": ""})
	wantShipped(t, dir, []string{"sub/lib"})
}

// In random ignore files most patterns are shadowed by others, so this test gives each pattern its own directory.
func TestEachUnusualPatternMatchesAsInGit(t *testing.T) {
	g, dir, files := generator{t: t}, t.TempDir(), map[string]string{}
	g.git(dir, "", "init", "--template=")
	for i, pattern := range slices.Concat(randomGlobs, randomNames, []string{`a\\ `, `a\  `, "x[!a]y/a", "***/a", "x/***", `**\/a`, "x//y", "x/**/", "/"}) {
		files[fmt.Sprint(i, "/.gitignore")] = pattern
		for _, name := range append([]string{"x/y/a"}, randomNames...) {
			files[fmt.Sprint(i, "/", name)] = ""
		}
	}
	write(t, dir, files)
	wantShipped(t, dir, strings.Split(strings.TrimSuffix(g.git(dir, "", "ls-files", "-z", "--others", "--exclude-standard"), "\x00"), "\x00"))
}

// Go and Python refuse the same directories, and accept each other's lines, which ship all data and no credentials.
func TestRefusalHasTheLines(t *testing.T) {
	python := testenv.Program(t, "python3")
	refusals := map[string]func(dir string) string{
		"Go": func(dir string) string {
			s, err := Project(t.Context(), dir, Options{})
			if err != nil {
				t.Fatal(err)
			}
			if err := s.CheckDecided(); err != nil {
				return entropy.AsError(err).Hint
			}
			return ""
		},
		"Python": func(dir string) string {
			cmd := exec.Command(python, "-B", "-c", `import sys
from entropy_fabric import InvalidRequest, trees
try: trees.Tree(sys.argv[1], True)
except InvalidRequest as e: print(e.hint)`, dir)
			cmd.Dir = "../../../clients/python"
			out, err := cmd.Output()
			if err != nil {
				t.Fatal(err)
			}
			return string(out)
		},
	}
	config := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", config)
	t.Setenv("HOME", config)
	write(t, config, map[string]string{"git/ignore": ".env\n"})
	for _, rules := range []string{"data/", "data/*", "data/\n*.csv", "*.csv\nplain"} {
		for client, refusal := range refusals {
			dir, want := t.TempDir(), []string{".entropyignore", ".gitignore", ".mypy_cache/.gitignore", "data/plain"}
			write(t, dir, map[string]string{".git/HEAD": "", ".gitignore": "credentials.csv\n.venv\n*.out\n" + rules, ".venv/lib": "", "slurm-1.out": "",
				".mypy_cache/.gitignore": "*\n!.gitignore", ".mypy_cache/x": ""})
			if hint := refusal(dir); hint != "" {
				t.Errorf("%s refuses caches: %s", client, hint)
			}
			write(t, dir, map[string]string{".env": "", "data/.env": "", "data/credentials.csv": "", "data/plain": ""})
			for i := range 5 {
				want = append(want, fmt.Sprintf("data/a b/%d.csv", i))
				write(t, dir, map[string]string{want[len(want)-1]: ""})
			}
			_, lines, _ := strings.Cut(refusal(dir), "\n")
			t.Logf("%s, %q:\n%s", client, rules, lines)
			write(t, dir, map[string]string{ownIgnoreFile: strings.Replace(lines, staysPrefix+"*", "", 1)})
			wantShipped(t, dir, want)
			for other, refusal := range refusals {
				if hint := refusal(dir); hint != "" {
					t.Errorf("%s still refuses: %s", other, hint)
				}
			}
		}
	}
}
