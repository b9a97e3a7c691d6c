package actioncmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/schedulecmd"
)

const actionsScheduleLong = `Request an action on a cron schedule. Use entropy schedule to list, update, pause, fire and
delete it, as you would a schedule of jobs.

Unless you set --correlation-id, each action has the correlation ID schedule:NAME@TIME.`

func actionsScheduleCommand(a *cli.App) *cobra.Command {
	var f schedulecmd.Flags
	var request requestFlags
	c := &cobra.Command{Use: "schedule NAME COMMAND --cron CRON", Short: "Request an action on a cron schedule",
		Long: actionsScheduleLong, Args: cli.Argument(2, 2, "the schedule's name or its command"),
		Example: `  entropy actions schedule reboot-printers restart_printer --cron "0 6 * * 1" --zone Europe/Berlin --each printer:1,printer:2`}
	f.Register(c.Flags())
	request.register(c.Flags())
	return a.Command(c, func(ctx context.Context, args []string) error {
		if f.Cron == "" {
			return cli.Usagef("--cron is required").WithHint(`for example, --cron "0 3 * * *"`)
		}
		envelope, err := request.envelope(ctx, a, args[1:])
		if err != nil {
			return err
		}
		spec := f.Spec(args[0])
		spec.Action = envelope
		if err := spec.Validate(); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		_, err = schedulecmd.Create(ctx, a, service, spec)
		return err
	})
}
