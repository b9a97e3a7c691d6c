//go:build linux && cgo

package servercmd

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/failover/plane"
	"github.com/entropy-fabric/entropy/internal/host/systemd"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

const standbyLong = `Keep a copy of a control plane's data directory on this host, for failover. The copy
contains all keys, so protect it like the original. Under systemd, entropy service join
sets this command up.

The first start needs a token from entropy token create --role standby. The control plane
then acknowledges nothing until this host has it, so a failover loses nothing. With
--witness, failover is automatic. Otherwise, if the control plane fails permanently, run
this on the standby's host:

  entropy promote --old-is-dead --data DIR

The standby process then becomes the control plane. It therefore accepts all flags of
entropy control; set at least --listen. Keep starting each host with its usual command: the
data directory records its role.

If the control plane runs with --allow-standby, an admin's token works too. Without --sync
or --witness, that copy is about a second behind. See docs/operations/failover.md.`

func standbyCommand(a *cli.App) *cobra.Command {
	var f controlFlags
	var sync bool
	c := &cobra.Command{Use: "standby", Short: "Run a standby control plane for failover", Long: standbyLong + configLong, Args: cli.Argument(0, 0, ""),
		Example: "  entropy standby --server https://lab-1:7600 --token-file standby.token --data /var/lib/entropy-standby --listen :7600 --witness lab-3"}
	f.register(c.Flags(), "")
	c.Flags().VisitAll(func(flag *pflag.Flag) {
		flag.Hidden = flag.Name != "data" && flag.Name != "listen" && flag.Name != "witness"
	})
	c.Flags().BoolVar(&sync, "sync", false, "form a synchronous pair, which loses nothing in a failover (default with a standby token or --witness)")
	c.Flags().Lookup("data").Usage = "`DIR` for the copy: a new directory, or the one that this standby used before (required)"
	c.Flags().Lookup("listen").Usage = "`HOST:PORT` to serve the API on after promotion; with --sync, the control plane and the witness must reach it"
	a.Command(c, func(ctx context.Context, _ []string) error {
		if f.data == "" {
			return cli.Usagef("--data is required").WithHint("name a separate directory for the copy, as in --data /var/lib/entropy-standby")
		}
		conf, err := f.config(a)
		if err != nil {
			return err
		}
		sync = sync || f.witness != ""
		if pair, err := plane.ReadRecord(f.data); err != nil {
			return err
		} else if pair != nil || fabric.HasTakenOver(f.data) {
			if pair != nil && !pair.ByToken && !sync {
				a.Notef("%s stays half of a synchronous pair without --sync; to end the pair, see docs/operations/failover.md", f.data)
			}
			return runControl(ctx, a, conf)
		}
		client, byToken, err := connectStandby(a)
		if err != nil {
			return err
		}
		if sync = sync || byToken; sync {
			err = joinPair(ctx, a, client, conf)
		} else {
			err = replicate(ctx, a, client, conf)
		}
		if !errors.Is(err, fabric.ErrPromoted) && (err != nil || !sync) {
			return err
		}
		client.CloseIdle()
		return runControl(ctx, a, conf)
	})
	return withConfig(a, asServer(a, c), c, clientOverrides)
}

// connectStandby returns a client of the control plane, and reports whether it has a standby token.
func connectStandby(a *cli.App) (client *entropy.Client, byToken bool, err error) {
	conf, err := a.Finder().Client()
	if err != nil {
		return nil, false, err
	}
	if c, err := identity.Parse(conf.Token); err == nil && c.Role == core.RoleStandby {
		byToken, conf.Certificate = true, nil // the token neither needs nor gets a certificate
	}
	conf.Discover = nil // a copy must not start to follow another control plane, such as a restored one
	client, err = entropy.NewClient(conf)
	return client, byToken, err
}

// joinPair initializes a new data directory as the synchronous standby of a control plane.
func joinPair(ctx context.Context, a *cli.App, client *entropy.Client, conf fabric.ControlConfig) error {
	if _, port, _ := net.SplitHostPort(conf.Listen); port == "0" { // conf.Listen was already validated
		return cli.Usagef("--sync needs a fixed port in --listen: the control plane and the witness remember it")
	}
	if connect.OnLoopback("http://"+conf.Listen) && !connect.OnLoopback(client.Server()) {
		return cli.Usagef("--listen %s cannot be reached from the control plane's host; use an address such as :7600", conf.Listen)
	}
	if err := fabric.JoinPair(ctx, client, conf.DataDir); err != nil {
		return err
	}
	return a.Printf("copying from %s; entropy status shows when failover is ready\n", client.Server())
}

// standbyStartGrace is how long a standby must run before it tells systemd that it has started. It does not wait for
// its first complete copy of the data, which can take hours.
const standbyStartGrace = 3 * time.Second

// replicate runs an asynchronous standby.
func replicate(ctx context.Context, a *cli.App, client *entropy.Client, conf fabric.ControlConfig) error {
	defer time.AfterFunc(standbyStartGrace, func() { systemd.Ready(ctx) }).Stop()
	said, failing := time.Time{}, ""
	return fabric.RunStandby(ctx, client, conf, func(c backup.Commit, err error) {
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
}

// lagOf formats a standby's position and lag. Clock skew between the two hosts affects the result.
func lagOf(c backup.Commit, now time.Time) string {
	return "at " + c.Position + ", " + max(0, now.Sub(c.At)).Round(100*time.Millisecond).String() + " behind"
}
