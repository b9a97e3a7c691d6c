package main

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// proves J-9, I-3: every command that the product suggests, in hints, explanations, notes
// and what to type next, is one of the command tree, with flags that it has and values
// that they take. They are read from the program's text, so that none is forgotten.
func TestSuggestedCommandsWork(t *testing.T) {
	found, root := 0, rootCommand(newBench(t).app)
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			text, ok := textOf(n)
			if !ok {
				return true
			}
			for _, command := range suggested(root, text) {
				found++
				if problem := wrong(root, command); problem != "" {
					t.Errorf("%s: %q in %q: %s", path, strings.Join(command, " "), text, problem)
				}
			}
			return false
		})
		return nil
	})
	if err != nil || found < 100 {
		t.Errorf("%d commands found, %v", found, err)
	}
}

// textOf returns the text that an expression makes, with "x1" for what is only known
// when it runs. It reports false for what makes none.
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
	// A word of a command: a flag, or what stands for a value or is one.
	argument1 = regexp.MustCompile(`^(--?[a-z].*|x1.*|[A-Z][A-Z_]*…?|[^a-z\s]*\d.*|-)$`)
)

// suggested returns the commands in a text: "entropy", the names of commands, and what
// looks like flags and arguments after them. What follows in a sentence is not theirs.
func suggested(root *cobra.Command, text string) (commands [][]string) {
	for _, line := range strings.Split(text, "\n") {
		for _, rest := range strings.Split(" "+line, " entropy ")[1:] {
			words := strings.Fields(rest)
			var command []string
			at := root
			for i, w := range words {
				bare := strings.TrimRight(w, ".,;:)")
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

// valued reports whether the last word is a flag that wants a value.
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

// wrong says what is wrong with a command, or "".
func wrong(root *cobra.Command, command []string) string {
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
