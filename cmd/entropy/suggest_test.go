package main

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves J-9, I-3: every command suggested in a hint, explanation or note exists, and accepts the suggested flags and
// values. The test extracts the suggestions from the source code, so that it misses none.
func TestSuggestedCommandsWork(t *testing.T) {
	testenv.Integration(t)
	app := newBench(t).app
	found, root := 0, rootCommand(app)
	eachText(t, func(ast.Node) bool { return false }, func(at token.Position, text string) {
		for _, command := range suggested(root, text) {
			found++
			if problem := wrong(rootCommand(app), command); problem != "" { // some flags refuse a second value
				t.Errorf("%s: %q in %q: %s", at, strings.Join(command, " "), text, problem)
			}
		}
	})
	if found < 100 {
		t.Errorf("only %d commands found", found)
	}
}

// eachText calls visit for every string in the module's source. It leaves out tests, their helper packages, and the
// syntax nodes for which skip returns true.
func eachText(t *testing.T, skip func(ast.Node) bool, visit func(at token.Position, text string)) {
	t.Helper()
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if path == "../../internal/testing" {
			return fs.SkipDir
		}
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			if skip(n) {
				return false
			}
			text, ok := textOf(n)
			if ok {
				visit(files.Position(n.Pos()), text)
			}
			return !ok
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// textOf returns the string that an expression builds, with "x1" in place of values known only at run time. It returns
// false if the expression does not build a string.
func textOf(n ast.Node) (string, bool) {
	switch e := n.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(e.Value)
		return verb.ReplaceAllString(number.ReplaceAllString(text, "1"), "x1"), err == nil && e.Kind == token.STRING
	case *ast.BinaryExpr:
		left, isLeft := textOf(e.X)
		right, isRight := textOf(e.Y)
		if e.Op != token.ADD || !isLeft && !isRight {
			return "", false
		}
		if !isLeft {
			left = "x1"
		}
		if !isRight {
			right = "x1"
		}
		return left + right, true
	}
	return "", false
}

var (
	number = regexp.MustCompile(`%(\[\d\])?[-+.\d]*[dg]`)
	verb   = regexp.MustCompile(`%(\[\d\])?[-+.\d]*[a-zA-Z]`)
	// programName matches the start of an entropy command, even inside parentheses or backquotes.
	programName = regexp.MustCompile("(^|[ (`])entropy ")
	// argument1 matches a word that looks like an argument: a flag, a placeholder or a literal value.
	argument1 = regexp.MustCompile(`^(--?[a-z].*|x1.*|[A-Z][A-Z_]*…?|[^a-z\s]*\d.*|-|events)$`)
)

// suggested returns the commands in a text. Each consists of "entropy", subcommand names, and the following words that
// look like flags or arguments. The rest of the sentence is ignored.
func suggested(root *cobra.Command, text string) (commands [][]string) {
	for _, line := range strings.Split(text, "\n") {
		for _, rest := range programName.Split(line, -1)[1:] {
			words := strings.Fields(rest)
			var command []string
			at := root
			for i, w := range words {
				bare := strings.TrimRight(w, ".,;:)`")
				if next := child(at, bare); next != nil && len(command) == i {
					at, command = next, append(command, bare)
				} else if at == root || !argument1.MatchString(bare) && !valued(at, command) {
					break
				} else {
					command = append(command, bare)
				}
				if bare != w {
					break
				}
			}
			if len(command) > 0 {
				commands = append(commands, command)
			}
		}
	}
	return commands
}

func child(c *cobra.Command, name string) *cobra.Command {
	for _, sub := range c.Commands() {
		if sub.Name() == name || sub.HasAlias(name) {
			return sub
		}
	}
	return nil
}

// valued reports whether the last word is a flag that requires a value.
func valued(c *cobra.Command, command []string) bool {
	if len(command) == 0 {
		return false
	}
	last := command[len(command)-1]
	f := c.Flag(strings.TrimLeft(last, "-"))
	if len(last) == 2 && last[0] == '-' {
		f = cmp.Or(c.Flags().ShorthandLookup(last[1:]), c.InheritedFlags().ShorthandLookup(last[1:]))
	}
	return last[0] == '-' && f != nil && f.NoOptDefVal == ""
}

// wrong returns the reason why a command is invalid, or "".
func wrong(root *cobra.Command, command []string) string {
	if i := slices.Index(command, "x1"); i > 0 && command[i-1] == "--failed" {
		command[i] = "1" // --failed accepts only numbers
	}
	c, args, err := root.Find(command)
	if err != nil {
		return err.Error()
	}
	if err := c.ParseFlags(args); err != nil && err != pflag.ErrHelp {
		return err.Error()
	}
	if rest := c.Flags().Args(); c.Args != nil && len(rest) > 0 {
		if err := c.Args(c, rest); err != nil {
			return err.Error()
		}
	}
	return ""
}
