package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
)

// App is everything a command touches outside its arguments, so that a test can
// run the whole program in its own process.
type App struct {
	Version string // of this binary

	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer
	Env    func(string) string
	Now    func() time.Time
	Dial   func(entropy.ClientConfig) (Client, error)

	// TakeSignals hands the signals that end the program to a command that deals with
	// them itself: from then on they no longer end its context.
	TakeSignals func() <-chan os.Signal

	Global GlobalFlags // set when the command line is parsed

	failure int  // see FailsWith; 0: each error has its own exit code
	started bool // a command's own code has begun: errors before it are usage errors
}

// Run executes one command line and returns the exit code. What went wrong is
// on stderr by then, in up to three lines.
func (a *App) Run(ctx context.Context, root *cobra.Command, args []string) int {
	a.started = false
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
	a.failure, _ = strconv.Atoi(cmd.Annotations[FailsWith]) // 0 without one
	if !a.started {
		err = UsageError{Err: explain(cmd, err), Command: cmd}
	}
	return a.fail(ctx, err)
}

// Command finishes a cobra command: run is called with the context, and errors
// from then on are those of the work, no longer those of the command line.
func (a *App) Command(c *cobra.Command, run func(ctx context.Context, args []string) error) *cobra.Command {
	c.DisableFlagsInUseLine = true
	c.RunE = func(cmd *cobra.Command, args []string) error {
		a.started = true
		if err := a.Global.validate(); err != nil {
			return err
		}
		return run(cmd.Context(), args)
	}
	return c
}

// ClientCommand is like Command, but connects to the control plane first and passes the client to run.
func (a *App) ClientCommand(c *cobra.Command, run func(ctx context.Context, service Client, args []string) error) *cobra.Command {
	return a.Command(c, func(ctx context.Context, args []string) error {
		service, err := a.Connect()
		if err != nil {
			return err
		}
		return run(ctx, service, args)
	})
}

// groupOnly is the annotation of a command that does nothing without a subcommand.
const groupOnly = "group-only"

// Group makes a command that only holds others: alone it prints its help, and
// anything it does not know is a usage error.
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

// Printf writes to stdout. A command whose answer could not be written has not
// answered, so the error counts.
func (a *App) Printf(format string, args ...any) error {
	_, err := fmt.Fprintf(a.Stdout, format, args...)
	return err
}

// Notef writes a remark for people to stderr.
func (a *App) Notef(format string, args ...any) {
	fmt.Fprintf(a.Stderr, "entropy: "+format+"\n", args...)
}
