package main

import (
	"go/ast"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// notFollowed lists the commands that hints in messages suggest, but that no end-to-end script in journeys/ runs from
// such a hint. Each value gives the reason.
var notFollowed = map[string]string{
	"actions request": "needs a suggestion that was dismissed or is a day old, and so a learned baseline",
	"ca issue":        "is shown only to HTTP clients other than entropy, which gets its own certificate",
	"ca show":         "needs two control planes that answer by multicast",
	"dlq drop":        "needs a NATS client to send a malformed message",
	"events":          "needs events old enough to be pruned, or a token that has reached its limit of machines",
	"forward":         "proposes the next local port, which another program may be using",
	"hold":            "is advice for running an earlier release on restored data",
	"ledger dead":     "names only its --help, when the ledger's dead letters are at their limit",
	"logout":          "is advice of entropy service, which needs systemd",
	"prune":           "needs the system clock to jump",
	"retention":       "names only its --help, when the disk is nearly full",
	"rules reset":     "needs a rule whose actions were judged harmful over hours of events",
	"service":         "is named as a subject, not as advice",
	"service install": "needs systemd; the TestUnits tests of deploy run it",
	"service join":    "needs systemd; the TestUnits tests of deploy paste it",
	"signal":          "is named as the possible source of a signal, not as advice",
	"standby":         "needs a standby that is stopped in the middle of its first copy or of a promotion",
	"surprise adopt":  "needs a source that has been silent for five minutes; TestASilentSource retires one",
	"worker doctor":   "needs systemd; the TestUnits tests of deploy run it",
}

// TestHintsAreFollowed checks the commands that hints in messages suggest. For each, an end-to-end script in journeys/
// must trigger such a hint and run the command. With -v the test lists the hints.
func TestHintsAreFollowed(t *testing.T) {
	testenv.Integration(t)
	root := rootCommand(newBench(t).app)
	hints, named := 0, map[string][]string{}
	eachText(t, isHelp, func(at token.Position, text string) {
		commands := suggested(root, text)
		if len(commands) == 0 || notAdvice.MatchString(filepath.ToSlash(at.Filename)) {
			return
		}
		hints++
		for _, command := range commands {
			path := pathOf(root, command)
			named[path] = append(named[path], at.String())
		}
	})
	followed := followedCommands(t, root)
	for _, path := range slices.Sorted(maps.Keys(named)) {
		t.Logf("%s: followed %d times; named at %s", path, followed[path], strings.Join(named[path], " "))
		if followed[path] == 0 && notFollowed[path] == "" {
			t.Errorf("no journey follows the hint at %s: add \"follow '%s'\" to a journeys/hints-*.txtar", named[path][0], path)
		}
	}
	for path := range notFollowed {
		if followed[path] > 0 || named[path] == nil {
			t.Errorf("remove %q from notFollowed: a journey follows it, or no hint names it", path)
		}
	}
	t.Logf("%d hints name %d commands, of which %d are not followed", hints, len(named), len(notFollowed))
	if hints < 100 {
		t.Errorf("only %d hints found", hints)
	}
}

var (
	// notAdvice matches files whose strings are not hints, but documentation, log prefixes or input to hashes and signatures.
	notAdvice  = regexp.MustCompile(`^\.\./\.\./(examples/|bench/|scripts/|cmd/entropysim/|actors/worker/supervisor/main\.go|cmd/entropy/(docs|help|man|root)\.go|api/auth/signature_runkey\.go|persistence/journal/encode\.go)`)
	helpName   = regexp.MustCompile(`(?i)(long|short|examples?|help)$`)
	followLine = regexp.MustCompile(`(?m)^(?:! )?follow (?:-later )?(?:'([^']+)'|(\S+))`)
)

// isHelp reports whether a node is a command's help text or a flag's definition.
func isHelp(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.ValueSpec:
		return helpName.MatchString(n.Names[0].Name)
	case *ast.KeyValueExpr:
		return helpName.MatchString(nameOf(n.Key))
	case *ast.AssignStmt:
		return helpName.MatchString(nameOf(n.Lhs[0]))
	case *ast.CallExpr:
		return strings.HasSuffix(strings.TrimSuffix(nameOf(n.Fun), "P"), "Var")
	}
	return false
}

func nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

// pathOf returns the names of a command without its arguments, as in "queue set".
func pathOf(root *cobra.Command, command []string) string {
	at := root
	for _, word := range command {
		next := child(at, word)
		if next == nil {
			break
		}
		at = next
	}
	return strings.TrimPrefix(at.CommandPath(), "entropy ")
}

// followedCommands counts the "follow" lines in the journey scripts, by command.
func followedCommands(t *testing.T, root *cobra.Command) map[string]int {
	t.Helper()
	files, err := filepath.Glob("../../journeys/*.txtar")
	if err != nil {
		t.Fatal(err)
	}
	followed := map[string]int{}
	for _, file := range files {
		script, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range followLine.FindAllStringSubmatch(string(script), -1) {
			followed[pathOf(root, strings.Fields(m[1]+m[2]))]++
		}
	}
	return followed
}
