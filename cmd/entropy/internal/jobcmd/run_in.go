package jobcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	jobsapi "github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

// checkInFlags refuses the flags that describe a new job.
func checkInFlags(c *cobra.Command, job string) (err error) {
	if job == "" {
		return cli.Usagef("--in needs a job")
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "in" && f.Name != "pty" {
			err = cli.Usagef("--in and --%s cannot be combined", f.Name).WithHint("the command gets the job's directory, variables and limits")
		}
	})
	return err
}

// runIn runs a command, or a shell if there is none, beside a running job.
func runIn(ctx context.Context, a *cli.App, job string, tty bool, command []string) error {
	x := &jobsapi.Exec{Command: command}
	keyboard, interactive := terminal.Is(a.Stdin)
	if x.Console.TTY = tty || interactive && (len(command) == 0 || terminal.InForeground(keyboard) && writesToTerminal(a)); x.Console.TTY {
		if x.Term = a.Env("TERM"); interactive {
			x.Console.Rows, x.Console.Cols, _ = terminal.Size(keyboard) // 0 selects a default size
		}
	}
	if err := x.Validate(); err != nil {
		return err
	}
	service, id, err := cli.ConnectJob(ctx, a, job)
	if err != nil {
		return err
	}
	j, err := service.Job(ctx, id)
	if err != nil {
		return err
	} else if j.Array != nil {
		return refuseArray(ctx, service, j.ID, job)
	}
	conn, err := service.OpenTunnel(ctx, jobsapi.TunnelRequest{JobID: j.ID, Exec: x})
	if err != nil {
		return err
	}
	r := &runner{a: a, tty: x.Console.TTY, raised: make(chan os.Signal, 1)}
	return r.relayExec(ctx, conn, a.TakeSignals())
}

// writesToTerminal reports whether neither standard output nor standard error is redirected.
func writesToTerminal(a *cli.App) bool {
	_, stdout := terminal.Is(a.Stdout)
	_, stderr := terminal.Is(a.Stderr)
	return stdout && stderr
}

// refuseArray returns an error that suggests a running member. ref is the array as the user named it.
func refuseArray(ctx context.Context, service cli.Client, array entropy.JobID, ref string) error {
	page, err := service.Jobs(ctx, entropy.JobFilter{Array: array, States: []entropy.State{entropy.Running}, Limit: 1})
	switch {
	case err != nil:
		return err
	case len(page.Jobs) == 0:
		return cli.Usagef("%s is an array, and none of its members is running", ref)
	}
	return cli.Usagef("%s is an array", ref).WithHint("name a running member, such as %s.%d", ref, page.Jobs[0].Spec.Array.Index)
}

// relayExec relays the streams and signals of a command beside a job until it ends. Returning closes the tunnel, which
// stops the command but not the job.
func (r *runner) relayExec(ctx context.Context, conn io.ReadWriteCloser, signals <-chan os.Signal) error {
	var status bytes.Buffer
	ended := make(chan error, 2) // at most one write error, which precedes the command's result
	stdout := outlet{r.a.Stdout, func(err error) {
		if errors.Is(err, syscall.EPIPE) {
			err = cli.Outcome{Code: cli.Signaled{Signal: syscall.SIGPIPE}.ExitCode()}
		}
		ended <- err
	}}
	peer := tunnel.New(tunnel.Config{Out: 1, In: []io.Writer{stdout, struct{ io.Writer }{r.a.Stderr}, tunnel.ExitStream: &status}, OnlyIn: true})
	r.stream.peer = peer
	defer r.stream.close()
	if r.tty {
		r.stream.raw(r.a.Stdin)
	}
	go r.feed(ctx, peer.Out(0))
	go func() { ended <- execResult(peer.Serve(conn), &status) }()
	for {
		var s os.Signal
		select {
		case err := <-ended:
			return err
		case s = <-signals:
		case s = <-r.raised:
		}
		switch {
		case s == cli.SignalResized:
			r.stream.resize(r.a.Stdin)
		case s == syscall.SIGINT && r.lastInterrupt.IsZero():
			r.lastInterrupt = time.Now()
			peer.Signal("SIGINT")
		case s != syscall.SIGINT || time.Since(r.lastInterrupt) >= signalDebounce:
			return cli.Outcome{Code: cli.Signaled{Signal: s.(syscall.Signal)}.ExitCode()}
		}
	}
}

// execResult converts the end of a command's tunnel to this process's exit status.
func execResult(served error, status *bytes.Buffer) error {
	if refusal, ok := errors.AsType[*tunnel.Refusal](served); ok {
		return refusal.Said
	}
	var exit tunnel.Exit
	switch {
	case served != nil || json.Unmarshal(status.Bytes(), &exit) != nil:
		return cli.Outcome{Code: exitFabric, Message: "lost the connection to the job's worker, which stops the command"}
	case exit.Error == nil:
		return cli.Outcome{Code: exit.Code}
	case exit.Code == 0:
		return exit.Error
	}
	return cli.Outcome{Code: exit.Code, Message: cli.Printable(exit.Error.Message)}
}
