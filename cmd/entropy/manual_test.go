package main

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// The manual consists of every Markdown page in the repository. Its commands appear in shell blocks, after "$ " in text
// blocks, or inline in the prose.

// statement is one command of a page, with all its lines.
type statement struct {
	page string // slash-separated, from the root of the repository
	line int
	text string
}

func (s statement) String() string { return fmt.Sprintf("%s:%d: %s", s.page, s.line, s.text) }

// pages returns the paths of the manual's pages, and a map from each path to the page's text.
// The command reference is left out: it is generated from the commands themselves.
func pages(t *testing.T) (names []string, text map[string]string) {
	t.Helper()
	text = make(map[string]string)
	root := os.DirFS(filepath.Join("..", ".."))
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && name != "." && (d.Name()[0] == '.' || slices.Contains([]string{"bin", "node_modules", "testdata", "shared"}, d.Name())):
			return fs.SkipDir
		case d.IsDir() || path.Ext(name) != ".md" || path.Dir(name) == referenceDir:
			return nil
		}
		b, err := fs.ReadFile(root, name)
		names, text[name] = append(names, name), string(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names, text
}

var (
	fence      = regexp.MustCompile("^ *```")
	arithmetic = regexp.MustCompile(`\$\(\([^)]*\)\)`)
	bare       = regexp.MustCompile(`^(entropy|make|go|nats|curl|sudo) `)
	named      = regexp.MustCompile("(?s)`(entropy [^`]+)`")
)

// statements returns the commands in a page's code blocks, and the prose outside those blocks.
func statements(t *testing.T, page, text string) (commands []statement, prose string) {
	t.Helper()
	var block string // the opening fence of the current code block, with its language; "" outside a block
	var open statement
	for i, line := range strings.Split(text, "\n") {
		switch {
		case fence.MatchString(line) && block == "":
			block = strings.TrimSpace(line)
		case fence.MatchString(line):
			if open.text != "" {
				t.Errorf("%s: this command does not end", open)
			}
			block, open = "", statement{}
		case block == "":
			prose += line
		case block != "```sh" && bare.MatchString(line):
			t.Errorf("%s:%d: a command stands in a block sh, or behind a $", page, i+1)
		case strings.HasPrefix(line, "$ ") && block != "```sh":
			commands = append(commands, statement{page, i + 1, line[2:]})
		case block == "```sh" && (open.text != "" || strings.TrimSpace(line) != "" && line[0] != '#'):
			if open.text == "" {
				open = statement{page: page, line: i + 1}
			}
			if open.text += line; whole(open.text) {
				commands, open = append(commands, open), statement{}
			} else {
				open.text += "\n"
			}
		}
		prose += "\n"
	}
	return commands, prose
}

// whole reports whether text parses as complete shell commands.
func whole(text string) bool {
	if strings.HasSuffix(text, `\`) {
		return false
	}
	if simpleCall.MatchString(text) {
		return true
	}
	if known, ok := wholeTexts.Load(text); ok {
		return known.(bool)
	}
	said, err := exec.Command("bash", "-n", "-c", text).CombinedOutput()
	ok := err == nil && len(said) == 0
	wholeTexts.Store(text, ok)
	return ok
}

// simpleCall matches a one-line call of entropy with no quotes or operators, which is always complete.
var simpleCall = regexp.MustCompile(`^(bin/)?entropy[\w ./:=,@%+$-]*( #.*)?$`)

// wholeTexts caches the results of whole(). That function starts bash, and several tests parse the same pages.
var wholeTexts sync.Map

// shellWord matches one word of a shell, or a comment to the end of the line.
var shellWord = regexp.MustCompile(`^(?:#.*|(?:[^ \pC'"\\]|\\.|'[^']*'|"(?:[^"\\]|\\.)*")+)`)

// shellQuoting matches a quoted or escaped part of a word. One of its groups captures that part without the quoting.
var shellQuoting = regexp.MustCompile(`\\(.)|'([^']*)'|"((?:[^"\\]|\\.)*)"`)

// shellSplit splits a line into words as a shell does, and expands nothing.
func shellSplit(line string) (words []string, err error) {
	for {
		line = strings.TrimLeft(line, " \t")
		word := shellWord.FindString(line)
		switch {
		case line == "" || strings.HasPrefix(word, "#"):
			return words, nil
		case word == "":
			return nil, fmt.Errorf("unclosed quote or control character at %q", line)
		}
		words, line = append(words, shellQuoting.ReplaceAllString(word, "$1$2$3")), line[len(word):]
	}
}

// spelled returns an error if an entropy command line uses a command or flag that does not exist. Flag values are
// checked only in code blocks, because prose omits them.
func spelled(t *testing.T, text string, prose bool) error {
	text = arithmetic.ReplaceAllString(text, "1")
	text, _, _ = strings.Cut(strings.NewReplacer("\\\n", " ", "\n", " ", "…", "").Replace(text), " -- ")
	for _, end := range []string{" | ", " > ", " < ", "; ", " && ", " &", ")"} {
		text, _, _ = strings.Cut(text, end)
	}
	words, err := shellSplit(text)
	if err != nil || len(words) == 0 {
		return err
	}
	for i, w := range words {
		words[i], _, _ = strings.Cut(w, "|") // use the first of alternatives such as create|ls|revoke
	}
	a := newBench(t).app
	c, rest, err := rootCommand(a).Find(words[1:])
	if err != nil {
		return err
	}
	if c.HasSubCommands() && !c.Runnable() && len(rest) > 0 {
		return fmt.Errorf("%s has no command %q", c.CommandPath(), rest[0])
	}
	c.InitDefaultHelpFlag()
	err = c.ParseFlags(rest)
	if prose && err != nil && !strings.Contains(err.Error(), "unknown") { // prose may use placeholders, as in "--max-running N"
		return nil
	}
	return err
}

// calls matches each invocation of entropy in a shell command.
var calls = regexp.MustCompile(`(?:^|[\s(;|])(?:bin/)?(entropy )`)

// proves I-1, S-1 as a reader does, by what the manual says: each page's commands run against a test cluster, including
// those in which two users share a cluster and each gets their own results. Commands in notRun and in the prose are
// only checked for unknown subcommands and flags.
func TestTheManual(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	names, text := pages(t)
	unused := maps.Clone(notRun)
	maps.Copy(unused, elsewhere)
	byPage := make(map[string][]statement)
	var run, others, none, inProse int
	for _, name := range names {
		commands, prose := statements(t, name, text[name])
		for _, c := range commands {
			for _, at := range calls.FindAllStringSubmatchIndex(c.text, -1) {
				if err := spelled(t, c.text[at[2]:], false); err != nil {
					t.Errorf("%s\n%v", c, err)
				}
			}
			theirs, nobodys := keysOf(c, elsewhere), keysOf(c, notRun)
			for _, key := range append(theirs, nobodys...) {
				delete(unused, key)
			}
			switch {
			case len(theirs) > 0:
				others++
			case len(nobodys) > 0:
				none++
			default:
				byPage[name] = append(byPage[name], c)
				run++
			}
		}
		for _, m := range named.FindAllStringSubmatch(prose, -1) {
			inProse++
			if err := spelled(t, m[1], true); err != nil {
				t.Errorf("%s: `%s`: %v", name, m[1], err)
			}
		}
	}
	for key, why := range unused {
		t.Errorf("no command has %q: %s", key, why)
	}
	l := startManualLab(t)
	for _, name := range names {
		if len(byPage[name]) > 0 {
			t.Run(name, func(t *testing.T) { l.read(t, name, byPage[name]) })
		}
	}
	t.Logf("%d of the manual's commands are not run; %d run here, %d in other tests, and %d in the prose are checked for spelling", none, run, others, inProse)
}

var (
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	unnamed = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

// proves that every link between pages leads to a file, and to a heading that is there.
func TestLinksOfTheManual(t *testing.T) {
	testenv.Integration(t)
	names, text := pages(t)
	for _, name := range names {
		_, prose := statements(t, name, text[name])
		for _, m := range link.FindAllStringSubmatch(prose, -1) {
			file, anchor, _ := strings.Cut(m[1], "#")
			if strings.Contains(m[1], "://") {
				continue
			}
			to := name
			if file != "" {
				to = path.Join(path.Dir(name), file)
			}
			if _, err := os.Stat(filepath.Join("..", "..", to)); err != nil {
				t.Errorf("%s: %s leads nowhere", name, m[1])
			}
			target := text[to]
			if path.Dir(to) == referenceDir {
				generated, _ := os.ReadFile(filepath.Join("..", "..", to)) // a missing page is reported above
				target = string(generated)
			}
			there := slices.ContainsFunc(heading.FindAllStringSubmatch(target, -1), func(h []string) bool {
				return strings.ReplaceAll(unnamed.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-") == anchor
			})
			if anchor != "" && path.Ext(to) == ".md" && !there {
				t.Errorf("%s: %s names no heading", name, m[1])
			}
		}
	}
}

// proves that docs/development/architecture.md names every top-level directory of Go code,
// and only paths that exist.
func TestTheMapOfTheManual(t *testing.T) {
	_, text := pages(t)
	page := text["docs/development/architecture.md"]
	for _, m := range regexp.MustCompile("`([a-z.]+/[\\w./]+)`").FindAllStringSubmatch(page, -1) {
		if _, err := os.Stat(filepath.Join("..", "..", m[1])); err != nil {
			t.Errorf("there is no %s", m[1])
		}
	}
	files, err := filepath.Glob(filepath.Join("..", "..", "*", "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if dir := filepath.Base(filepath.Dir(file)); !strings.Contains(page, "`"+dir+"`") {
			t.Errorf("%s is not mentioned", dir)
		}
	}
}
