package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// proves that the general help starts with the everyday commands, lists every command once,
// and ends with the reference topics.
func TestRootHelp(t *testing.T) {
	b := newBench(t)
	brief, help := b.ok(t, "--help"), b.ok(t, "help")
	if b.ok(t) != brief || strings.Count(brief, "\n") >= 24 || regexp.MustCompile(`.{81}`).MatchString(brief) || !strings.Contains(brief, "\n  status ") {
		t.Errorf("entropy and entropy --help must show the everyday commands on one screen:\n%s", brief)
	}
	_, commands, _ := strings.Cut(help, "Everyday commands:\n")
	commands, topics, _ := strings.Cut(commands, "\nFlags:\n")
	var listed []string
	for _, m := range regexp.MustCompile(`(?m)^  (\S+)  `).FindAllStringSubmatch(commands, -1) {
		listed = append(listed, m[1])
	}
	if len(listed) < 11 || strings.Join(listed[:11], " ") != "up run submit fetch jobs job logs cancel explain workers status" {
		t.Fatalf("the help lists %v", listed)
	}
	want := []string{"completion", "help"}
	for _, c := range documented(rootCommand(b.app)) {
		want = append(want, c.Name())
	}
	slices.Sort(want)
	if slices.Sort(listed); !slices.Equal(listed, want) {
		t.Errorf("the help lists %v, want %v", listed, want)
	}
	for _, title := range []string{"Naming a job:", "Environment variables:", "Exit codes:"} {
		if !strings.Contains(topics, title) {
			t.Errorf("the help does not end with %q", title)
		}
	}
	if got := b.ok(t, "help", "token", "list"); got != b.ok(t, "token", "ls", "--help") {
		t.Errorf("entropy help token list: %s", got)
	}
}

// proves that `entropy --version` prints the same as `entropy version`, in every output format.
func TestVersionFlag(t *testing.T) {
	b := newBench(t)
	for _, format := range cli.Outputs {
		if got, want := b.ok(t, "--version", "-o", format), b.ok(t, "version", "-o", format); got != want {
			t.Errorf("%s: got %q, want %q", format, got, want)
		}
	}
}

// proves I-4: a typo or another tool's command name gets a suggestion and runs nothing.
func TestSuggestionsForTypos(t *testing.T) {
	for line, want := range map[string]string{
		"jbos": "entropy jobs", "jbos --state failed": "entropy jobs", "jbos --help": "entropy jobs", "help jbos": "entropy jobs",
		"JOBS": "entropy jobs", "submt -- true": "entropy submit", "-o json stauts": "entropy status", "sched": "entropy schedule",
		"kill 17": "entropy cancel", "stop 17": "entropy cancel", "describe 17": "entropy job", "inspect 17": "entropy job",
		"actors": "entropy jobs", "nodes": "entropy workers", "anomalies": "entropy surprise", "alarms": "entropy surprise", "failover": "entropy promote",
		"drain w1": "entropy worker drain", "workers drain w1": "entropy worker drain", "job stop 17": "entropy cancel", "worker cordon w1": "entropy worker drain",
		"token lsit": "entropy token ls", "user create x": "entropy user add", "dlq remove x": "entropy dlq drop", "secret get x": "entropy secret show",
		"ledger dead repaly": "entropy ledger dead replay", "rules chekc x": "entropy rules check", "completion bsah": "entropy completion bash",
		"jobs --stat failed": "--state", "token create -role join": "--role", "token ls --sever x": "--server",
		"--vrsion": "--version", "ledger dead drop --al": "--all",
	} {
		b := newBench(t)
		code := b.run(strings.Fields(line)...)
		if code != exitUsage || !strings.Contains(b.stderr.String(), `; did you mean "`+want+`"?`) || b.stdout.Len() > 0 || len(b.service.calls) > 0 {
			t.Errorf("%s: exit %d, calls %v, want a suggestion of %s: %s", line, code, b.service.calls, want, b.stderr.String())
		}
	}
	b := newBench(t)
	for _, line := range []string{"xylophone", "token xylophone", "token ls --xylophone", "supervisr", "foo"} {
		if code := b.run(strings.Fields(line)...); code != exitUsage || strings.Contains(b.stderr.String(), "did you mean") {
			t.Errorf("%s: exit %d: %s", line, code, b.stderr.String())
		}
	}
	root := rootCommand(b.app)
	for name := range foreignNames {
		if cli.Subcommand(root, name) == nil {
			t.Errorf("foreignNames has the unknown command %s", name)
		}
	}
}

// proves I-4: a malformed command line gets the problem, the usage line and where to read more.
func TestUsageLineInErrors(t *testing.T) {
	for line, want := range map[string][3]string{
		"user show":              {"a name is required", "entropy user show NAME", "entropy user show"},
		"user show a b":          {`unexpected argument "b"`, "entropy user show NAME", "entropy user show"},
		"user xylophone":         {`unknown command "xylophone" for "entropy user"`, "entropy user COMMAND", "entropy user"},
		"user add a -Z":          {"unknown flag: -Z", "entropy user add [flags] NAME", "entropy user add"},
		"user add a --role":      {"--role requires a value", "entropy user add [flags] NAME", "entropy user add"},
		"dlq ls --limit several": {`invalid value "several" for --limit: must be an integer`, "entropy dlq ls [flags]", "entropy dlq ls"},
	} {
		b := newBench(t)
		code := b.run(strings.Fields(line)...)
		if got := b.stderr.String(); code != exitUsage || got != "entropy: "+want[0]+"\n  usage: "+want[1]+"\n  next: "+want[2]+" --help\n" {
			t.Errorf("%s: exit %d: %s", line, code, got)
		}
	}
}

// proves that ls and list, and rm and delete, are interchangeable in the whole command tree,
// and that no two sibling commands share a name.
func TestVerbAliases(t *testing.T) {
	root := rootCommand(newBench(t).app)
	everyCommand(root, func(parent *cobra.Command) {
		seen := map[string]bool{}
		for _, c := range parent.Commands() {
			for _, name := range append([]string{c.Name()}, c.Aliases...) {
				if seen[name] {
					t.Errorf("%s has two subcommands named %s", parent.CommandPath(), name)
				}
				seen[name] = true
				if alias := verbAliases[name]; alias != "" && cli.Subcommand(parent, alias) != c && !cli.TakesArgument(parent, alias) {
					t.Errorf("%s lacks the alias %s", c.CommandPath(), alias)
				}
			}
		}
	})
	for noun, verbs := range map[string]string{
		"token": "list show delete", "user": "list show delete", "secret": "list show delete", "dlq": "list show delete", "ledger dead": "list show delete",
		"actions": "list show", "executors": "list show", "rules": "list show", "suggestions": "list show", "ledger": "list show", "surprise": "list show",
		"ca": "show", "schedule": "list show rm",
	} {
		for verb := range strings.FieldsSeq(verbs) {
			if _, rest, err := root.Find(append(strings.Fields(noun), verb)); err != nil || len(rest) > 0 {
				t.Errorf("entropy %s %s is not a command: %v", noun, verb, err)
			}
		}
	}
}

// proves that aliases such as "list" do not shadow arguments: `entropy job list` still shows the job named "list".
func TestAliasesLeaveArgumentsAlone(t *testing.T) {
	root := rootCommand(newBench(t).app)
	for _, path := range []string{"job", "logs", "graph", "due", "actions commands", "actions request", "user show", "secret rm"} {
		for word := range verbAliases {
			if c, rest, err := root.Find(append(strings.Fields(path), word)); err != nil || !slices.Equal(rest, []string{word}) {
				t.Errorf("entropy %s %s runs %s: %v", path, word, c.CommandPath(), err)
			}
		}
	}
	ls, parent := &cobra.Command{Use: "ls"}, &cobra.Command{Use: "thing NAME", Args: cli.Argument(1, 1, "a name")}
	parent.AddCommand(ls)
	if addVerbAliases(parent); len(ls.Aliases) > 0 {
		t.Errorf("the aliases %v hide a thing of that name", ls.Aliases)
	}
}

// The help of a command with many flags lists each once, in a group.
func TestFlagsAreGrouped(t *testing.T) {
	b := newBench(t)
	for _, name := range []string{"submit", "run", "up", "control", "worker"} {
		help := b.ok(t, "help", name)
		if !regexp.MustCompile(`\nOther flags:\n  -h, --help .*\n\n`).MatchString(help) {
			t.Errorf("a flag of %s has no group:\n%s", name, help)
		}
		_, flags, _ := strings.Cut(help, "\nEveryday flags:\n")
		cli.Subcommand(rootCommand(b.app), name).LocalFlags().VisitAll(func(f *pflag.Flag) {
			if n := len(regexp.MustCompile(`(?m)^ +(-., )?--`+f.Name+` `).FindAllString(flags, -1)); n != 1 && !f.Hidden {
				t.Errorf("%s lists --%s %d times", name, f.Name, n)
			}
		})
	}
}

// The help of run omits the flags that run refuses. They still parse, so that the refusal gives the reason.
func TestRunHidesRefusedFlags(t *testing.T) {
	const array, nodes = "run does not support arrays", "require --nodes"
	refusals := map[string]string{
		"--array=1-3":          array,
		"--each-line=lines":    array,
		"--param=a=1,2":        array,
		"--params=runs.csv":    array,
		"--replace=@@":         "--replace requires --array",
		"--max-running=2":      "--max-running requires --array",
		"--max-failures=2":     "--max-failures requires an array",
		"--nodes=2":            "nodes and console are mutually exclusive",
		"--member=0: --cpus 1": nodes,
		"--launch=first":       nodes,
		"--share-hosts":        nodes,
		"--wait-for-host=1m":   nodes,
		"--checkpoint-shards":  nodes,
	}
	b := newNetwork(t) // it is the control plane that refuses --nodes
	runHelp, submitHelp := b.ok(t, "help", "run"), b.ok(t, "help", "submit")
	for flag, want := range refusals {
		name, _, _ := strings.Cut(flag, "=")
		if strings.Contains(runHelp, name+" ") || !strings.Contains(submitHelp, name+" ") {
			t.Errorf("%s must be in the help of submit, and not in that of run", name)
		}
		if code := b.run("run", flag, "--", "true"); code == 0 || !strings.Contains(b.stderr.String(), want) {
			t.Errorf("run %s: exit %d, %q; want %q", flag, code, b.stderr.String(), want)
		}
	}
	if empty := regexp.MustCompile(`(Array|Multi-node) flags:`).FindString(runHelp); empty != "" {
		t.Errorf("the help of run has the heading %q", empty)
	}
}
