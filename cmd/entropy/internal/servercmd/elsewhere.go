//go:build !linux || !cgo

package servercmd

import (
	"context"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// This file stands for the control plane where it cannot be built: it needs Linux, and
// SQLite by cgo. Its commands exist all the same, and say what is missing.

const elsewhereLong = `This program has no control plane in it: that runs on Linux. It talks to one that runs
elsewhere. Install the Linux package of a release on a Linux machine, and sign in to it
from here: entropy login https://HOST:7600.`

// lackingCommand makes a command whose work this program cannot do, whatever its flags.
func lackingCommand(a *cli.App, name, short string) *cobra.Command {
	c := &cobra.Command{Use: name, Short: short + " (on Linux)", Long: elsewhereLong, Args: cobra.ArbitraryArgs}
	c.FParseErrWhitelist.UnknownFlags = true
	return a.Command(c, func(context.Context, []string) error {
		why, next := "it needs Linux", "install the Linux package of a release on a Linux machine, and sign in to it from here: entropy login https://HOST:7600"
		if runtime.GOOS == "linux" {
			why, next = "it was built without cgo", "install the package of a release for this machine, or build with CGO_ENABLED=1 and a C compiler"
		}
		return entropy.Errorf(entropy.CodeUnavailable, "this program, for %s/%s, cannot do %s: %s", runtime.GOOS, runtime.GOARCH, c.CommandPath(), why).WithHint("%s", next)
	})
}

func upCommand(a *cli.App) *cobra.Command {
	return lackingCommand(a, "up", "Run a control plane and a worker on this machine")
}

func controlCommand(a *cli.App) *cobra.Command {
	return lackingCommand(a, "control", "Run a control plane")
}

func verifyCommand(a *cli.App) *cobra.Command {
	return lackingCommand(a, "verify", "Verify a control plane's data directory")
}

func backupCommand(a *cli.App) *cobra.Command {
	return lackingCommand(a, "backup", "Back up a control plane's data directory while it works")
}

func restoreCommand(a *cli.App) *cobra.Command {
	return lackingCommand(a, "restore", "Restore a backup into a new data directory")
}

func repairCommand(a *cli.App) *cobra.Command {
	return lackingCommand(a, "repair", "Save what is whole of a damaged journal")
}

func standbyCommand(a *cli.App) *cobra.Command {
	return lackingCommand(a, "standby", "Keep a copy of a control plane that can take over")
}

func promoteCommand(a *cli.App) *cobra.Command {
	return lackingCommand(a, "promote", "Have a control plane take over from another of its history")
}

func chaosCommand(a *cli.App) *cobra.Command {
	return lackingCommand(a, "chaos", "Break nodes of this machine by a script, and heal them")
}

// readArchive reads nothing: no control plane has made an archive on this machine.
func readArchive(string, func(entropy.Event) error) error {
	return entropy.Errorf(entropy.CodeUnavailable, "this program cannot read an archive").WithHint("read it on the control plane's host; or with zcat: it has one JSON object a line")
}

// examineData finds nothing: no control plane runs on this machine.
func examineData(context.Context, string) []finding { return nil }
