//go:build linux && cgo

package servercmd

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const upLong = `Run a control plane and one worker in a single process, and print the next steps.

The worker keeps its files in the worker subdirectory of --data. Ctrl-C shuts both down
cleanly; a second Ctrl-C exits immediately. Start it again with the same data directory to
continue where it stopped.

On a terminal it logs only warnings and errors unless you set --log-level. Otherwise it
writes JSON logs to stderr.`

func upCommand(a *cli.App) *cobra.Command {
	var cf controlFlags
	var wf workerFlags
	c := &cobra.Command{
		Use:     "up",
		Short:   "Run a control plane and a worker on this machine",
		Long:    upLong + configLong,
		Example: "  entropy up\n  entropy up --slots 4 --label room=b12\n  entropy up --config entropy.yaml",
		Args:    cli.Argument(0, 0, ""),
	}
	cf.register(c.Flags(), a.DataDir())
	wf.register(c.Flags())
	c.Flags().Lookup("log-level").Usage = "minimum `LEVEL` to log: debug, info, warn or error (default: warn on a terminal, otherwise info)"
	cli.HideDefault(c.Flags(), "log-level")
	a.Command(c, func(ctx context.Context, _ []string) error {
		if !c.Flags().Changed("log-level") && cli.IsTerminal(a.Stderr) {
			cf.logLevel = "warn" // routine messages would push the greeting off the screen
		}
		cc, err := cf.config(a)
		if err != nil {
			return err
		}
		wc, err := wf.config(a.Version, cc.Logger)
		if err != nil {
			return err
		}
		return up(ctx, a, cc, wc, wf.allowSleep)
	})
	return withConfig(a, asServer(a, c), c, nil)
}

// up runs a control plane and a worker. The worker stops first, so that it can still notify the control plane.
func up(ctx context.Context, a *cli.App, cc fabric.ControlConfig, wc fabric.WorkerConfig, allowSleep bool) error {
	control, err := openControl(ctx, cc)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx) // report the signal, not the operation that it interrupted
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
		stopWorking(err) // the worker is useless without its control plane
		controlEnd <- err
	}()

	wc.Control, wc.DataDir = control, filepath.Join(control.DataDir(), "worker")
	var workerErr error
	if wc.Name == "" {
		wc.Name, workerErr = fabric.DefaultWorkerName(wc.DataDir)
	}
	if workerErr == nil {
		// Scripts submit as soon as they see the greeting, so print it only after the worker has registered.
		workerErr = runWorker(working, wc, allowSleep, func(w *fabric.Worker) { greet(a, control, wc, w) })
	}
	stopServing()
	if err := <-controlEnd; err != nil {
		return err
	}
	return workerErr
}

func workerTokenOf(c *fabric.Control) string {
	return filepath.Join(c.DataDir(), fabric.WorkerTokenFile)
}

// greet prints what is running and what to type next, in one write so that no log line
// can interrupt it. Scripts read the URL from the first line.
func greet(a *cli.App, c *fabric.Control, wc fabric.WorkerConfig, w *fabric.Worker) {
	var b strings.Builder
	fmt.Fprintf(&b, "Entropy is up at %s: a control plane and one worker.\n\n", c.URL())
	slots := human.Count(wc.Slots, "slot")
	if wc.ActorSlots > 0 {
		slots += fmt.Sprintf(", and %d for actors", wc.ActorSlots)
	}
	fmt.Fprintf(&b, "  Worker:  %s (%s)\n  Data:    %s\n", wc.Name, slots, c.DataDir())
	if url := c.BusURL(); url != "" {
		fmt.Fprintf(&b, "  NATS:    %s\n", url)
	}
	if w.Stats().MemoryUnenforced {
		b.WriteString("  Limits:  --mem is not enforced here; see entropy worker doctor\n")
	}
	b.WriteString("\nNext, in another terminal:\n")
	if c.DataDir() != a.DataDir() {
		server, _ := os.ReadFile(filepath.Join(c.DataDir(), fabric.URLFile)) // the control plane has just written it
		fmt.Fprintf(&b, "  export ENTROPY_SERVER=%s ENTROPY_TOKEN_FILE=%s\n",
			bytes.TrimSpace(server), cli.ShellWords([]string{filepath.Join(c.DataDir(), fabric.AdminTokenFile)}))
	}
	b.WriteString("  entropy run -- echo hello\n  entropy jobs\n\n")
	if link, err := c.LoginURL(); err == nil {
		fmt.Fprintf(&b, "Or open the web console (this link works once; entropy ui prints a new one):\n  %s\n\n", link)
	}
	if cli.IsTerminal(a.Stdout) {
		b.WriteString("Press Ctrl-C to stop.\n")
	}
	a.Printf("%s", b.String())
}
