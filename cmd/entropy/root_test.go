package main

import (
	"slices"
	"strings"
	"testing"
)

func TestOnlyTheNamedCommandIsBuilt(t *testing.T) {
	b := newBench(t)
	for _, c := range rootCommand(b.app).Commands() {
		if slices.Contains([]string{"docs", "man"}, c.Name()) { // they describe all commands
			continue
		}
		for _, before := range []string{"", "--server jobs -o json", "--json --token-file=x"} {
			built := rootFor(b.app, append(strings.Fields(before), c.Name(), "--any", "status")).Commands()
			if len(built) != 1 || built[0].Name() != c.Name() {
				t.Errorf("%s %s builds %d commands", before, c.Name(), len(built))
			}
		}
	}
}

// printed returns the standard output of a command line that must succeed.
func printed(t *testing.T, args ...string) string {
	t.Helper()
	b, out := newBench(t), new(strings.Builder)
	b.app.Stdout = out
	if code := b.app.Run(t.Context(), rootFor(b.app, args), args); code != 0 || out.Len() == 0 {
		t.Errorf("%v exits with %d and prints %q", args, code, out)
	}
	return out.String()
}

func TestHelpFlagMatchesHelpCommand(t *testing.T) {
	for _, c := range rootCommand(newBench(t).app).Commands() {
		if c.Hidden {
			continue
		}
		flag, command := printed(t, c.Name(), "--help"), printed(t, "help", c.Name())
		if everyday, brief := strings.CutSuffix(flag, "\nRun \"entropy help "+c.Name()+"\" for all flags.\n"); brief {
			if !strings.HasPrefix(command, everyday) || !strings.Contains(everyday, " --here ") || strings.Contains(everyday, "Retry flags") {
				t.Errorf("%s --help prints\n%s", c.Name(), flag)
			}
		} else if flag != command {
			t.Errorf("%s --help prints\n%s\nbut the help command prints\n%s", c.Name(), flag, command)
		}
	}
}

func TestJSONFlagMatchesOutputFlag(t *testing.T) {
	for _, name := range []string{"version", "workers", "jobs"} {
		want := printed(t, name, "-o", "json")
		if after, before := printed(t, name, "--json"), printed(t, "--json", name); after != want || before != want {
			t.Errorf("%s with --json prints %q and %q, want %q", name, after, before, want)
		}
	}
}
