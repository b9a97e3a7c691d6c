package actioncmd

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const executorsLong = `List who carries out actions: the control plane itself ("fabric"), those who have a
token for it, and who else reported. The counts are of the newest 1,000 actions.`

func executorsCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "executors", Short: "List who carries out actions, which commands, and how that went", Long: executorsLong, Args: cli.Argument(0, 0, "")}
	return a.Command(c, func(ctx context.Context, _ []string) error {
		service, err := a.Connect()
		if err != nil {
			return err
		}
		view, ok := service.(interface {
			Executors(ctx context.Context) ([]entropy.ExecutorInfo, error)
		})
		if !ok {
			return entropy.Errorf(entropy.CodeUnavailable, "this control plane cannot be asked for its executors").WithHint("upgrade it")
		}
		all, err := view.Executors(ctx)
		if err != nil {
			return err
		}
		now := a.Now()
		return cli.List(a, all, func(all []entropy.ExecutorInfo) *cli.Table {
			t := new(cli.Table)
			t.Row("NAME", "CONNECTED", "RUNNING", "SUCCEEDED", "FAILED", "LAST", "COMMANDS", "LAST ERROR")
			for i := range all {
				x := &all[i]
				connected, last := "-", "-"
				if x.Connected != nil {
					connected = map[bool]string{true: "yes", false: "no"}[*x.Connected]
				}
				if x.LastAt != nil {
					last = cli.Age(x.LastAt, now) + " ago"
				}
				t.Row(cli.Printable(x.Name), connected, strconv.Itoa(x.Running), strconv.Itoa(x.Succeeded), strconv.Itoa(x.Failed), last,
					cli.Shorten(cli.Printable(cli.Dash(strings.Join(x.Commands, ", "))), 60), cli.Shorten(cli.Printable(cli.Dash(x.LastError)), 60))
			}
			return t
		})
	})
}
