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

func executorsCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "executors", Short: "List who carries out actions, which commands, and how that went", Long: executorsLong, Args: argument(0, 0, "")}
	return a.command(c, func(ctx context.Context, _ []string) error {
		service, err := a.connect()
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
		now := a.now()
		return list(a, all, func(all []entropy.ExecutorInfo) *table {
			t := new(table)
			t.row("NAME", "CONNECTED", "RUNNING", "SUCCEEDED", "FAILED", "LAST", "COMMANDS", "LAST ERROR")
			for i := range all {
				x := &all[i]
				connected, last := "-", "-"
				if x.Connected != nil {
					connected = map[bool]string{true: "yes", false: "no"}[*x.Connected]
				}
				if x.LastAt != nil {
					last = age(x.LastAt, now) + " ago"
				}
				t.row(printable(x.Name), connected, strconv.Itoa(x.Running), strconv.Itoa(x.Succeeded), strconv.Itoa(x.Failed), last,
					shorten(printable(dash(strings.Join(x.Commands, ", "))), 60), shorten(printable(dash(x.LastError)), 60))
			}
			return t
		})
	})
}
