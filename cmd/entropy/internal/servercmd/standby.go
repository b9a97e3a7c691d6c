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

const standbyLong = `Keep a copy of a control plane's data directory on this host, a second behind, until it is
ended. The control plane has to be started with --allow-standby, and the credential to be
an administrator's. The copy has all keys: keep it as safe as the original.

When the control plane is gone for good, one command on this host has the copy take over:

  entropy promote --old-is-dead --data DIR

This process then becomes the control plane. So it takes all flags of entropy control:
give it --listen at least. Clients and workers move to it when their --server names both
addresses, with a comma between. The old control plane is stopped if it comes back.`

func standbyCommand(a *cli.App) *cobra.Command {
	var f controlFlags
	c := &cobra.Command{Use: "standby", Short: "Keep a copy of a control plane that can take over", Long: standbyLong + configLong, Args: cli.Argument(0, 0, ""),
		Example: "  entropy standby --server https://lab-1:7600 --data /var/lib/entropy-standby --listen :7600"}
	f.register(c.Flags(), "")
	c.Flags().VisitAll(func(flag *pflag.Flag) { flag.Hidden = flag.Name != "data" && flag.Name != "listen" })
	c.Flags().Lookup("data").Usage = "`DIR` of the copy, new or that of this standby"
	c.Flags().Lookup("listen").Usage = "`HOST:PORT` to serve the API on once it is promoted"
	a.Command(c, func(ctx context.Context, _ []string) error {
		if f.data == "" {
			return cli.Usagef("it is not said where the copy is kept").WithHint("name a directory of its own with --data")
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
			return entropy.Errorf(entropy.CodeUnavailable, "there is no control plane to follow")
		}
		said, failing := time.Time{}, ""
		err = fabric.RunStandby(ctx, client, f.data, func(c backup.Commit, err error) {
			now := a.Now()
			switch {
			case err != nil && err.Error() != failing:
				failing = err.Error()
				a.Printf("%s  no connection: %s\n", now.Format(time.TimeOnly), cli.Printable(failing))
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
		text += ", its files " + age(c.FilesAt)
	}
	return text
}
