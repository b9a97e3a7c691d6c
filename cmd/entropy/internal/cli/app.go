package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
)

// App holds the external dependencies of the commands, so that tests can run the whole program in-process.
type App struct {
	Version string // version of this binary

	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer
	Env    func(string) string
	Now    func() time.Time
	Dial   func(entropy.ClientConfig) (Client, error)

	// TakeSignals lets a command handle termination signals itself. After the call, they arrive on the returned
	// channel and no longer cancel the command's context.
	TakeSignals func() <-chan os.Signal

	// Resume starts a stopped private cluster before a command connects. It may be nil.
	Resume func() error

	// Terminal returns the terminal at which the user typed the command, or nil for a script's command. It may be nil.
	Terminal func() terminal.Prompt

	Global GlobalFlags // set when the command line is parsed

	failure int  // exit code from the command's FailsWith annotation; if 0, the code depends on the error
	started bool // the command has started; earlier errors are usage errors

	args     []string // the command line, without the program
	last     string   // see NoteLast
	remarks  []string // see Remarkf
	remarked bool     // see PrintRemarks

	uniqueNames bool // refuse every job name that several jobs share

	// BuildOthers completes the command tree, so that a usage error can suggest another command. It may be nil.
	BuildOthers func()
}

// Run executes one command line and returns the exit code. It prints any error to stderr, in up to three lines.
func (a *App) Run(ctx context.Context, root *cobra.Command, args []string) int {
	a.started, a.last, a.remarks, a.remarked = false, "", nil, false
	a.args = args
	defer func() {
		if a.last != "" {
			a.Notef("%s", a.last)
		}
	}()
	root.SetArgs(append([]string{}, args...)) // cobra reads os.Args if given nil
	// cobra handles --help before it looks at the arguments, so a misspelled command
	// would get its parent's help.
	var misspelled error
	help := root.HelpFunc()
	defer root.SetHelpFunc(help)
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		if misspelled = unknownCommand(c, c.Flags().Args()); misspelled == nil {
			help(c, args)
		}
	})
	cmd, err := root.ExecuteContextC(ctx)
	err = cmp.Or(err, misspelled)
	if err == nil {
		return ExitOK
	}
	a.failure, _ = strconv.Atoi(cmd.Annotations[FailsWith]) // 0 if the annotation is absent
	if !a.started {
		if a.BuildOthers != nil {
			a.BuildOthers()
		}
		err = UsageError{Err: explain(cmd, err), Command: cmd}
	}
	return a.fail(ctx, err)
}

// Command sets the run callback as the implementation of c, and returns c. Errors that occur before the callback starts
// are reported as usage errors.
func (a *App) Command(c *cobra.Command, run func(ctx context.Context, args []string) error) *cobra.Command {
	c.DisableFlagsInUseLine = true
	c.RunE = func(cmd *cobra.Command, args []string) error {
		a.started = true
		if err := a.Global.resolve(cmd); err != nil {
			return err
		}
		return run(cmd.Context(), args)
	}
	return c
}

// ClientCommand is like Command, but connects to the control plane first and passes the client to the callback.
func (a *App) ClientCommand(c *cobra.Command, run func(ctx context.Context, service Client, args []string) error) *cobra.Command {
	return a.Command(c, func(ctx context.Context, args []string) error {
		service, err := a.Connect()
		if err != nil {
			return err
		}
		return run(ctx, service, args)
	})
}

// CommandWith returns the running command with more flags, quoted for a shell.
func (a *App) CommandWith(flags []string) string {
	end := slices.Index(a.args, "--")
	if end < 0 {
		end = len(a.args)
	}
	return ShellWords(slices.Concat([]string{"entropy"}, a.args[:end], flags, a.args[end:]))
}

// groupOnly is the annotation of a command that does nothing without a subcommand.
const groupOnly = "group-only"

// Group makes c a parent of the given subcommands. Without arguments it prints its help. An unknown subcommand is a
// usage error.
func (a *App) Group(c *cobra.Command, children ...*cobra.Command) *cobra.Command {
	c.Args = cobra.NoArgs
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[groupOnly] = "true"
	c.DisableFlagsInUseLine = true
	c.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	c.AddCommand(children...)
	return c
}

// Printf writes to stdout. Callers should return its error, because a command that cannot write its output has failed.
func (a *App) Printf(format string, args ...any) error {
	_, err := fmt.Fprintf(a.Stdout, format, args...)
	return err
}

// Notef writes a message for the user to stderr.
func (a *App) Notef(format string, args ...any) {
	fmt.Fprintf(a.Stderr, "entropy: "+format+"\n", args...)
}

// Remarkf adds a clause to the one line that describes a submission. The line is dropped if the submission is refused first.
func (a *App) Remarkf(format string, args ...any) {
	if text := Printable(fmt.Sprintf(format, args...)); !slices.Contains(a.remarks, text) {
		a.remarks = append(a.remarks, text)
	}
}

// PrintRemarks writes that line to stderr, unless it is empty. It reports whether the command has printed such a line.
func (a *App) PrintRemarks() bool {
	if len(a.remarks) > 0 {
		a.Notef("%s", strings.Join(a.remarks, "; "))
		a.remarks, a.remarked = nil, true
	}
	return a.remarked
}

// NoteLast sets a message that is written to stderr after everything else, including the command's error.
func (a *App) NoteLast(text string) { a.last = text }

// Typed reports whether the user typed the command at a terminal. Only then may it ask a question, or use a default
// that would break a script.
func (a *App) Typed() bool { return a.Terminal != nil && a.Terminal() != nil }
