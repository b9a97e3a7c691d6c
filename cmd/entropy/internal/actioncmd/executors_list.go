package actioncmd

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const executorsLong = `List the executors, which run actions: the control plane itself (named "fabric"), every
holder of an executor token, and any other executor that has reported a result. The
counts cover the newest 1,000 actions.`

func executorsCommand(a *cli.App) *cobra.Command {
	c := executorsListCommand(a, "executors")
	c.AddCommand(executorsListCommand(a, "ls"), executorsShowCommand(a))
	return c
}

func executorsListCommand(a *cli.App, name string) *cobra.Command {
	c := &cobra.Command{Use: name, Short: "List executors and their commands", Long: executorsLong, Args: cli.Argument(0, 0, "")}
	return a.Command(c, func(ctx context.Context, _ []string) error {
		all, err := executors(ctx, a)
		if err != nil {
			return err
		}
		now := a.Now()
		return cli.List(a, all, func(all []actions.ExecutorInfo) *cli.Table {
			t := new(cli.Table)
			t.Row("NAME", "CONNECTED", "RUNNING", "SUCCEEDED", "FAILED", "LAST", "COMMANDS", "LAST ERROR")
			for i := range all {
				x := &all[i]
				t.Row(cli.Printable(x.Name), connected(x), strconv.Itoa(x.Running), strconv.Itoa(x.Succeeded), strconv.Itoa(x.Failed), lastActive(x, now),
					cli.Shorten(cli.Printable(cli.Dash(strings.Join(x.Commands, ", "))), 60), cli.Shorten(cli.Printable(cli.Dash(x.LastError)), 60))
			}
			return t
		})
	})
}

func executorsShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show NAME", Short: "Show an executor's commands and last error", Args: cli.Argument(1, 1, "an executor name")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		all, err := executors(ctx, a)
		if err != nil {
			return err
		}
		for i := range all {
			if x := &all[i]; x.Name == args[0] {
				return a.Details(x, "Name", x.Name, "Connected", connected(x), "Commands", strings.Join(x.Commands, ", "),
					"Running", strconv.Itoa(x.Running), "Succeeded", strconv.Itoa(x.Succeeded), "Failed", strconv.Itoa(x.Failed),
					"Last active", lastActive(x, a.Now()), "Last error", x.LastError)
			}
		}
		return entropy.Errorf(entropy.CodeNotFound, "executor %q not found", args[0]).WithHint("list the executors with: entropy executors ls")
	})
}

func executors(ctx context.Context, a *cli.App) ([]actions.ExecutorInfo, error) {
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	return service.Executors(ctx)
}

func connected(x *actions.ExecutorInfo) string {
	switch {
	case x.Connected == nil:
		return "-"
	case *x.Connected:
		return "yes"
	}
	return "no"
}

func lastActive(x *actions.ExecutorInfo, now time.Time) string {
	if x.LastAt == nil {
		return "-"
	}
	return cli.Age(x.LastAt, now) + " ago"
}
