//go:build linux && cgo

package servercmd

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

const standbyLong = `Replicate a control plane's data directory to this host, for failover. The copy is updated
every second until you stop the command. The control plane must run with --allow-standby,
and you need an administrator's token. The copy contains all keys, so protect it like the
original.

If the control plane fails permanently, run this on the standby's host:

  entropy promote --old-is-dead --data DIR

The standby process then becomes the control plane. It therefore accepts all flags of
entropy control; set at least --listen. Clients and workers fail over if their --server
lists both addresses, separated by a comma. If the old control plane comes back, it is
stopped. See docs/operations/failover.md.`

func standbyCommand(a *cli.App) *cobra.Command {
	var f controlFlags
	c := &cobra.Command{Use: "standby", Short: "Run a standby control plane for failover", Long: standbyLong + configLong, Args: cli.Argument(0, 0, ""),
		Example: "  entropy standby --server https://lab-1:7600 --data /var/lib/entropy-standby --listen :7600"}
	f.register(c.Flags(), "")
	c.Flags().VisitAll(func(flag *pflag.Flag) { flag.Hidden = flag.Name != "data" && flag.Name != "listen" })
	c.Flags().Lookup("data").Usage = "`DIR` for the copy: a new directory, or the one that this standby used before (required)"
	c.Flags().Lookup("listen").Usage = "`HOST:PORT` to serve the API on after promotion"
	a.Command(c, func(ctx context.Context, _ []string) error {
		if f.data == "" {
			return cli.Usagef("--data is required").WithHint("name a separate directory for the copy, as in --data /var/lib/entropy-standby")
		}
		conf, err := f.config(a)
		if err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		client, ok := service.(*entropy.Client)
		if !ok {
			return entropy.Errorf(entropy.CodeUnavailable, "this connection does not support replication")
		}
		said, failing := time.Time{}, ""
		err = fabric.RunStandby(ctx, client, f.data, func(c backup.Commit, err error) {
			now := a.Now()
			switch {
			case err != nil && err.Error() != failing:
				failing = err.Error()
				a.Printf("%s  not connected: %s\n", now.Format(time.TimeOnly), cli.Printable(failing))
			case err == nil && (failing != "" || now.Sub(said) >= time.Minute):
				said, failing = now, ""
				a.Printf("%s  the copy is %s\n", now.Format(time.TimeOnly), lagOf(c, now))
			}
		})
		if !errors.Is(err, fabric.ErrPromoted) {
			return err
		}
		client.CloseIdle()
		return runControl(ctx, a, conf)
	})
	return withConfig(a, c, c, clientOverrides)
}

// lagOf says how far a copy is. It compares the clocks of two hosts.
func lagOf(c backup.Commit, now time.Time) string {
	age := func(t time.Time) string { return max(0, now.Sub(t)).Round(100 * time.Millisecond).String() }
	text := "at " + c.Position + ", " + age(c.At) + " behind"
	if !c.FilesAt.IsZero() && c.FilesAt.Before(c.At) {
		text += ", files " + age(c.FilesAt) + " behind"
	}
	return text
}
