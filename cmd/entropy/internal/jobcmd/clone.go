package jobcmd

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
)

const cloneLong = `Submit a copy of a job, changed by the given flags, and print its ID. Arguments after
"--" replace the command. A repeatable flag replaces all the original values, except that
--env, --secret, --label, --require and --resource change only the keys that you give.` + cli.RefsHelp

func cloneCommand(a *cli.App) *cobra.Command {
	var f submit.Flags
	c := &cobra.Command{Use: "clone JOB [flags] [-- ARGV…]", Short: "Submit a copy of a job, with changes", Long: cloneLong,
		Example: "  entropy clone 17 --gpus 2 --name bigger", Args: cli.Argument(1, -1, "a job ID")}
	f.Register(c.Flags())
	return a.Command(cli.WithOriginal(c), func(ctx context.Context, args []string) error { return clone(ctx, a, c.Flags(), &f, args) })
}

// jobToChange looks up the first argument. Any others must follow "--".
func jobToChange(ctx context.Context, a *cli.App, given *pflag.FlagSet, args []string) (cli.Client, *entropy.Job, error) {
	if len(args) > 1 && given.ArgsLenAtDash() != 1 {
		return nil, nil, cli.Usagef("unexpected argument %q", args[1]).WithHint("put -- before the new command")
	}
	service, id, err := cli.ConnectJob(ctx, a, args[0])
	if err != nil {
		return nil, nil, err
	}
	j, err := cli.Patiently(ctx, a, func() (*entropy.Job, error) { return service.Job(ctx, id) })
	return service, j, err
}

func clone(ctx context.Context, a *cli.App, given *pflag.FlagSet, f *submit.Flags, args []string) error {
	service, old, err := jobToChange(ctx, a, given, args)
	if err != nil {
		return err
	}
	result, err := submit.Clone(ctx, a, f, old, args[1:])
	if err != nil {
		return err
	}
	defer announce(ctx, a, service, result.ID)
	return a.One(result, func() error { return a.Printf("%s\n", result.ID) })
}
