package main

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
)

const executorsLong = `List who carries out actions: the control plane itself ("fabric"), those who have a
token for it, and who else reported. The counts are of the newest 1,000 actions.`

func executorsCommand(a *App) *cobra.Command {
	c := &cobra.Command{Use: "executors", Short: "List who carries out actions, which commands, and how that went", Long: executorsLong, Args: Argument(0, 0, "")}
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
		return List(a, all, func(all []entropy.ExecutorInfo) *Table {
			t := new(Table)
			t.Row("NAME", "CONNECTED", "RUNNING", "SUCCEEDED", "FAILED", "LAST", "COMMANDS", "LAST ERROR")
			for i := range all {
				x := &all[i]
				connected, last := "-", "-"
				if x.Connected != nil {
					connected = map[bool]string{true: "yes", false: "no"}[*x.Connected]
				}
				if x.LastAt != nil {
					last = Age(x.LastAt, now) + " ago"
				}
				t.Row(Printable(x.Name), connected, strconv.Itoa(x.Running), strconv.Itoa(x.Succeeded), strconv.Itoa(x.Failed), last,
					Shorten(Printable(Dash(strings.Join(x.Commands, ", "))), 60), Shorten(Printable(Dash(x.LastError)), 60))
			}
			return t
		})
	})
}
