//go:build linux || darwin

package servercmd

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/fleetcmd"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
	"github.com/entropy-fabric/entropy/internal/host/systemd"
)

const reclaimLong = `Take this machine back from the cluster: its worker saves its jobs and hands them back, as
with entropy worker evacuate. It takes jobs again when --for has passed, or after --end.

The command needs no token and works without the control plane. Run it as the worker's
account, or as root.`

const (
	// packagedData is the data directory of the systemd unit.
	packagedData = "/var/lib/entropy-worker"
	// shutdownLinger applies if a shutdown is announced but does not happen. The worker then takes jobs again this long
	// after the evacuation's deadline.
	shutdownLinger = 5 * time.Minute
)

// localFlags are the flags of the commands that evacuate the worker on this machine.
type localFlags struct {
	data   string
	within time.Duration
	flags  *pflag.FlagSet
}

func (f *localFlags) register(c *cobra.Command) {
	f.flags = c.Flags()
	cli.DataVar(c.Flags(), &f.data, "", "the worker's data `DIR` (default: that of this host's service, or of entropy worker)")
	cli.DurationVar(c.Flags(), &f.within, "within", time.Minute, "`TIME` that the jobs have to finish, or to save and upload")
}

// dir returns the state directory of the worker.
func (f *localFlags) dir(a *cli.App) (evacuation.Dir, error) {
	if a.Env("ENTROPY_ASSIGNMENT_ID") != "" {
		return "", entropy.Errorf(entropy.CodeForbidden, "a job cannot evacuate its worker").WithHint("run the command in a shell of the machine's owner")
	}
	candidates := []string{f.data}
	if !f.flags.Changed("data") && f.data == filepath.Join(a.DataDir(), "worker") { // this account has no user service, so try the system's too
		candidates = append(candidates, packagedData)
	}
	for _, data := range candidates {
		state := filepath.Join(data, "worker-state")
		switch _, err := os.Stat(filepath.Join(state, "agent.lock")); {
		case err == nil:
			return evacuation.Dir(state), nil
		case errors.Is(err, fs.ErrPermission):
			return "", entropy.Errorf(entropy.CodeForbidden, "this account cannot access the worker's data directory %s", data).
				WithHint("run the command as the worker's account, or with sudo")
		}
	}
	return "", entropy.Errorf(entropy.CodeNotFound, "no worker has its data in %s", candidates[0]).WithHint("set the worker's directory with --data")
}

// evacuate asks the local worker to evacuate, and waits for the outcome. The evacuation expires after the given
// duration, or never if that is 0.
func (f *localFlags) evacuate(ctx context.Context, a *cli.App, trigger evacuation.Trigger, reason string, lasts time.Duration) error {
	if err := fleetcmd.CheckWithin(f.within); err != nil {
		return err
	}
	dir, err := f.dir(a)
	if err != nil {
		return err
	}
	now := a.Now()
	r := evacuation.Request{ID: entropy.NewID(), Reason: reason, Deadline: now.Add(f.within)}
	if lasts > 0 {
		r.Until = now.Add(lasts)
	}
	if err := dir.Ask(trigger, r); err != nil {
		return err
	}
	return fleetcmd.AwaitEvacuation(ctx, a, f.within, dir.Poll(trigger, r.ID))
}

func reclaimCommand(a *cli.App) *cobra.Command {
	var f localFlags
	var lasts time.Duration
	var end bool
	c := &cobra.Command{
		Use:     "reclaim",
		Short:   "Evacuate the worker on this machine, for its owner",
		Long:    reclaimLong,
		Example: "  entropy worker reclaim --for 2h\n  entropy worker reclaim --end",
		Args:    cli.Argument(0, 0, ""),
	}
	f.register(c)
	cli.DurationVar(c.Flags(), &lasts, "for", 8*time.Hour, "`TIME` until the worker takes jobs again; 0 means until --end")
	c.Flags().BoolVar(&end, "end", false, "give the machine back to the cluster now")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		if end {
			return endReclaim(a, &f)
		}
		if lasts != 0 && lasts <= f.within {
			return cli.Usagef("--for (%s) must be longer than --within (%s)", lasts, f.within).WithHint("raise --for, or lower --within")
		}
		if err := f.evacuate(ctx, a, evacuation.Owner, "reclaimed by the machine's owner", lasts); err != nil || a.Global.Output != cli.OutputText {
			return err
		}
		until := "until you repeat this command with --end"
		if lasts > 0 {
			until = "for " + entropy.Duration(lasts).String() + ", or " + until
		}
		return a.Printf("The worker is evacuated. It takes no jobs %s.\n", until)
	})
}

func endReclaim(a *cli.App, f *localFlags) error {
	dir, err := f.dir(a)
	if err != nil {
		return err
	}
	found, err := dir.End(evacuation.Owner)
	if err != nil {
		return err
	}
	return a.One(map[string]bool{"ended": found}, func() error {
		if !found {
			return a.Printf("The machine was not reclaimed; nothing was changed.\n")
		}
		return a.Printf("The machine is no longer reclaimed.\n")
	})
}

// beforeShutdownCommand is what the systemd unit runs when the host shuts down. The unit passes it all of the worker's
// flags, because they may include --data; it ignores those it does not know.
func beforeShutdownCommand(a *cli.App) *cobra.Command {
	var f localFlags
	c := &cobra.Command{Use: "before-shutdown", Short: "Evacuate the worker on this machine until it is restarted", Args: cobra.ArbitraryArgs,
		Long: "Evacuate the worker on this machine, because the host is shutting down. The systemd unit\nruns this command. " +
			"The evacuation ends when the worker is restarted. Other flags of\nentropy worker are accepted and ignored.",
		FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}}
	f.register(c)
	return a.Command(c, func(ctx context.Context, _ []string) error {
		if pid := a.Env("MAINPID"); pid != "" { // the unit's settings may differ from those that the worker runs with
			f.data = cmp.Or(systemd.CommandOf(pid).Path("data"), f.data)
		}
		return f.evacuate(ctx, a, evacuation.Shutdown, "the host is shutting down", f.within+shutdownLinger)
	})
}
