package slurmcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// outageTimeout is how long a command waits for a control plane that is restarting. It is shorter than the 10 seconds
// that the workflow tool Parsl allows each Slurm command.
const outageTimeout = 8 * time.Second

// command is a Slurm command: it reads options as getopt_long does, and exits with 1 on any error.
type command struct {
	*cobra.Command
	app     *cli.App
	aliases map[string]string // other long names of options
}

func newCommand(a *cli.App, use, short string, aliases map[string]string) *command {
	c := &cobra.Command{Use: use, Short: short, Hidden: true, DisableFlagParsing: true,
		Long: short + ", as in Slurm. See docs/reference/slurm.md."}
	s := c.Flags()
	s.Bool("help", false, "show this help") // defined here, because -h is usually --noheader
	s.BoolP("version", "V", false, "print the version")
	s.String("output", "", "") // shadows the global --output flag, because Slurm's commands use -o for other purposes
	_ = s.MarkHidden("output")
	return &command{c, a, aliases}
}

// accept registers Slurm options that Entropy accepts but ignores. Each is written as NAME or NAME/LETTER, followed by
// = if it takes a value.
func (c *command) accept(options ...string) {
	for _, option := range options {
		option, hasValue := strings.CutSuffix(option, "=")
		name, letter, _ := strings.Cut(option, "/")
		if hasValue {
			c.Flags().StringP(name, letter, "", "has no effect")
		} else {
			c.Flags().BoolP(name, letter, false, "has no effect")
		}
	}
}

// runs sets the given function as the command's implementation, and returns the cobra command.
func (c *command) runs(run func(ctx context.Context, s *session, args []string) error) *cobra.Command {
	return c.app.Command(c.Command, func(ctx context.Context, words []string) error {
		s := &session{App: c.app, name: c.Name()}
		args, err := c.parse(words)
		switch {
		case err != nil:
		case c.Flags().Changed("help"):
			return c.Help()
		case c.Flags().Changed("version"):
			return s.printVersion()
		default:
			err = run(ctx, s, args)
		}
		if ctx.Err() != nil {
			return err
		}
		if err != nil {
			s.fail(err)
		}
		if s.failed {
			return cli.Outcome{Code: cli.ExitError}
		}
		return nil
	})
}

// parse sets the flags, and returns the other words. The global flags cannot be abbreviated.
func (c *command) parse(words []string) (args []string, err error) {
	s, table := c.Flags(), slurm.Table{}
	s.VisitAll(func(f *pflag.Flag) {
		table[f.Name] = slurm.Option{Short: f.Shorthand, Value: f.NoOptDefVal == "", Exact: c.Root().PersistentFlags().Lookup(f.Name) != nil}
	})
	delete(table, "json") // Slurm's JSON output is not implemented
	if s.ShorthandLookup("h") == nil {
		table["help"] = slurm.Option{Short: "h"}
	}
	for alias, name := range c.aliases {
		table[alias] = slurm.Option{Alias: name}
	}
	var invalid error
	rest, err := table.Scan(words, func(name, value string) {
		invalid = cmp.Or(invalid, s.Set(name, cmp.Or(value, s.Lookup(name).NoOptDefVal)))
	}, func(arg string) { args = append(args, arg) })
	if err = cmp.Or(invalid, err); err != nil {
		return nil, cli.Usagef("%v", err).WithHint("%s --help", c.Name())
	}
	return append(args, rest...), nil
}

// session holds the state of one command invocation.
type session struct {
	*cli.App
	name    string
	service cli.Client // nil before connect
	failed  bool
	folds   bool // list the waiting members of an array given as an argument in one entry; see fold

	arrays  map[entropy.JobID]*entropy.Job // cached results of session.array
	reasons map[string]string              // cached results of session.reason
}

// connect sets s.service if necessary and calls f, retrying during a brief outage.
func (s *session) connect(ctx context.Context, f func() error) (err error) {
	if s.service == nil {
		if s.service, err = s.Connect(); err != nil {
			return err
		}
	}
	return s.NewPatience(outageTimeout).Do(ctx, f)
}

// fail reports an error, and makes the command exit with 1 after it has done the rest of its work.
func (s *session) fail(err error) {
	s.failed = true
	message, hint := cli.Describe(err)
	s.notef("error: %s", message)
	if hint != "" {
		fmt.Fprintf(s.Stderr, "  next: %s\n", hint)
	}
}

func (s *session) notef(format string, args ...any) {
	fmt.Fprintf(s.Stderr, "%s: %s\n", s.name, cli.PrintableLines(fmt.Sprintf(format, args...)))
}

func (s *session) printVersion() error {
	return s.Printf("slurm %s (Entropy %s)\n", slurmVersion, s.Version)
}

// list splits the values of an option at commas outside brackets.
func list(values ...string) (items []string) {
	for _, value := range values {
		depth := 0
		items = append(items, strings.FieldsFunc(value, func(r rune) bool {
			switch r {
			case '[':
				depth++
			case ']':
				depth--
			}
			return r == ',' && depth <= 0
		})...)
	}
	return items
}

// allows reports whether a filter is empty or has the value.
func allows(filter []string, value string) bool {
	return len(filter) == 0 || slices.Contains(filter, value)
}
