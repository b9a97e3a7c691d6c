package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const tagline = "Run jobs on unreliable machines"

const rootIntro = tagline + `.

Entropy is a job scheduler for machines that lose power, sleep or go offline.

  entropy run --here -- python3 train.py      # run a job in this directory
  entropy submit --here -- python3 train.py   # or queue it, and return at once
  entropy fetch last                          # get the files that it wrote`

// rootTopics is the last part of the top-level help. Each paragraph consists of a title and indented text.
const rootTopics = `Naming a job:
  17          its number, as listed by entropy jobs; 17.3 or 17_3 is member 3 of array 17
  ID          its ID, or the first or last eight characters of a generated ID, if unique
  NAME        its name; if shared, your newest job of that name, unless an older one is unfinished
  SCHEDULE    a schedule's name, for its newest job
  last        your newest job or array; last.3 and NAME.3 are members
  The order of lookup is ID, number, shortened ID, name, last, schedule.

Environment variables:
  ENTROPY_SERVER       URL of the control plane
  ENTROPY_TOKEN        token to authenticate with
  ENTROPY_TOKEN_FILE   file that contains the token
  ENTROPY_CA_FILE      PEM file of CA certificates to trust
  None is needed after entropy login, or on the control plane's own host.

Exit codes:
  0 success       3 not found           6 server unreachable or outcome unknown
  1 error         4 permission denied   7 job failed
  2 usage error   5 conflict            8 timed out

Manual:
  Paths such as docs/jobs/actors.md are pages of the manual, in the source tree
  and, with the .deb or .rpm package, in /usr/share/doc/entropy.`

// everyday lists the commands that lead the general help, in the order a new user needs them.
var everyday = []string{"up", "run", "submit", "fetch", "jobs", "job", "logs", "cancel", "explain", "workers", "status"}

// section is a titled list of top-level commands.
type section struct {
	title    string
	commands []*cobra.Command
}

// String returns the section as the help shows it.
func (s section) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "\n%s:\n", s.title)
	for _, c := range s.commands {
		fmt.Fprintf(&b, "  %-*s  %s\n", c.NamePadding(), c.Name(), c.Short)
	}
	return b.String()
}

// sections groups the visible top-level commands: the everyday ones, then the rest by subject.
func sections(root *cobra.Command) []section {
	first := section{title: "Everyday commands"}
	for _, name := range everyday {
		first.commands = append(first.commands, cli.Subcommand(root, name))
	}
	all := []section{first}
	for _, g := range append(slices.Clone(root.Groups()), &cobra.Group{Title: "Other commands"}) {
		s := section{title: strings.TrimSuffix(g.Title, ":")}
		for _, c := range root.Commands() {
			if c.GroupID == g.ID && !c.Hidden && !slices.Contains(everyday, c.Name()) {
				s.commands = append(s.commands, c)
			}
		}
		all = append(all, s)
	}
	return all
}

// setRootHelp gives root its own help page, and groups the flags of the commands that have many. For root and for the
// commands that start jobs, --help shows the everyday part, and "entropy help" everything.
func setRootHelp(root *cobra.Command) {
	root.SetHelpFunc(func(c *cobra.Command, _ []string) {
		help := strings.TrimSpace(cmp.Or(c.Long, c.Short)) + "\n\n"
		switch brief := c.CalledAs() != ""; {
		case c == root && brief:
			help = briefRootHelp(root)
		case c == root:
			help = rootHelp(root)
		case brief && startsJobs(c):
			help += everydayUsage(c)
		case flagGroups(c) != nil:
			help += groupedUsage(c)
		case c.Runnable() || c.HasSubCommands():
			help += c.UsageString()
		}
		const values = "[=true|false]" // pflag appends this to every switch
		fmt.Fprint(c.OutOrStdout(), strings.ReplaceAll(help, values, strings.Repeat(" ", len(values))))
	})
}

// briefRootHelp fits a terminal of 24 lines.
func briefRootHelp(root *cobra.Command) string {
	return rootIntro + "\n" + sections(root)[0].String() + "\nRun \"entropy help\" for all commands, and \"entropy COMMAND --help\" for one.\n"
}

func rootHelp(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString(rootIntro + "\n\nUsage:\n  entropy COMMAND [flags]\n")
	for _, s := range sections(root) {
		b.WriteString(s.String())
	}
	fmt.Fprintf(&b, "\nFlags:\n%s\n%s\n\nRun \"entropy COMMAND --help\" for more information about a command.\n", root.LocalFlags().FlagUsages(), rootTopics)
	return b.String()
}
