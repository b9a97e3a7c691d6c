//go:build linux && cgo

package servercmd

import (
	"context"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/system"
)

const upLong = `Run a control plane and one worker in this process, and print what to type next.

The worker's files are in DIR/worker. Ctrl-C stops both in order; a second one at
once. Started again on the same directory, it goes on where it was.`

func upCommand(a *cli.App) *cobra.Command {
	var cf controlFlags
	var wf workerFlags
	c := &cobra.Command{
		Use:   "up",
		Short: "Run a control plane and a worker on this machine",
		Long:  upLong,
		Args:  cli.Argument(0, 0, ""),
	}
	cf.register(c.Flags(), a.DataDir())
	wf.register(c.Flags())
	return a.Command(c, func(ctx context.Context, _ []string) error {
		cc, err := cf.config(a)
		if err != nil {
			return err
		}
		wc, err := wf.config(a.Version, cc.Logger)
		if err != nil {
			return err
		}
		return up(ctx, a, cc, wc)
	})
}

// up runs both roles. The worker stops first, so that it can still say goodbye.
func up(ctx context.Context, a *cli.App, cc fabric.ControlConfig, wc fabric.WorkerConfig) error {
	system.PaceCollector(os.Getenv)
	control, err := fabric.OpenControl(ctx, cc)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx) // not what was interrupted by it
	}
	if err != nil {
		return err
	}
	served, stopServing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopServing()
	working, stopWorking := context.WithCancelCause(ctx)
	defer stopWorking(nil)
	controlEnd := make(chan error, 1)
	go func() {
		err := control.Run(served)
		stopWorking(err) // without a control plane of its own, up has no purpose
		controlEnd <- err
	}()

	wc.Control, wc.DataDir = control, filepath.Join(control.DataDir(), "worker")
	greet(a, control, wc)
	workerErr := runWorker(working, wc)
	stopServing()
	if err := <-controlEnd; err != nil {
		return err
	}
	return workerErr
}

func workerTokenOf(c *fabric.Control) string {
	return filepath.Join(c.DataDir(), fabric.WorkerTokenFile)
}

// greet says what runs and what to type next.
func greet(a *cli.App, c *fabric.Control, wc fabric.WorkerConfig) {
	a.Printf("Entropy is up at %s: a control plane, and worker %s with %d slots.\n%sData is in %s.\n\nNext, in another terminal:\n",
		c.URL(), wc.Name, wc.Slots, busLine(c), c.DataDir())
	if c.DataDir() != a.DataDir() {
		a.Printf("  export ENTROPY_SERVER=%s ENTROPY_TOKEN_FILE=%s\n", c.URL(), cli.ShellWords([]string{filepath.Join(c.DataDir(), fabric.AdminTokenFile)}))
	}
	a.Printf("  entropy submit --wait -- echo hello\n  entropy jobs\n  entropy events --follow\n\n")
	if link, err := c.LoginURL(); err == nil {
		a.Printf("Or in a browser; this link works once, entropy ui makes another:\n  %s\n\n", link)
	}
}

// busLine says where actions and facts are carried.
func busLine(c *fabric.Control) string {
	if c.BusURL() == "" {
		return ""
	}
	return "Actions and facts are carried by NATS at " + c.BusURL() + ".\n"
}
