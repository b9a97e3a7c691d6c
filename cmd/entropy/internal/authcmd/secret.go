package authcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
)

const secretLong = `Manage secrets: tokens, passwords and keys that must not appear in a job's specification.
The control plane stores them encrypted, and no command reads a value back. A job receives
a secret as an environment variable:

  entropy secret set hf < hf.token
  entropy submit --secret HF_TOKEN=hf -- ./train

A secret belongs to a tenant. Anyone who can submit jobs with that tenant's secrets can
make a job print them. The secrets of --tenant _cluster are for vault:NAME references in the
control plane's --executors file. Only admins can set them, and no job can read them.`

func secretCommand(a *cli.App) *cobra.Command {
	return a.Group(&cobra.Command{Use: "secret", Short: "Manage secrets for jobs", Long: secretLong},
		secretSetCommand(a), secretListCommand(a), secretShowCommand(a), secretRemoveCommand(a))
}

const secretTenant = "`TENANT` that owns the secret (default: your tenant, or \"default\")"

const secretSetLong = `Create a secret or change its value. Jobs that use it get the new value the next time
they start. The command prompts for the value without echoing it, or reads it from
standard input or a file. Trailing newlines are removed. The value is limited to 64 KiB
and must not contain a NUL byte.`

func secretSetCommand(a *cli.App) *cobra.Command {
	var v auth.SecretValue
	var file string
	c := &cobra.Command{
		Use:   "set NAME",
		Short: "Create or update a secret",
		Long:  secretSetLong,
		Example: `  entropy secret set hf
  entropy secret set deploy-key --from ~/.ssh/deploy`,
		Args: cli.Argument(1, 1, "a name"),
	}
	c.Flags().StringVar(&file, "from", "", "read the value from `FILE`")
	c.Flags().StringVar(&v.Tenant, "tenant", "", secretTenant)
	return a.Command(c, func(ctx context.Context, args []string) error {
		err := core.ValidateID("secret", args[0])
		if err == nil {
			v.Value, err = askSecret(a, args[0], file)
		}
		if err == nil {
			v.Value, err = auth.SecretText(v.Value)
		}
		if err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		s, err := service.SetSecret(ctx, args[0], v)
		if err != nil {
			return err
		}
		return a.One(s, func() error {
			return a.Printf("%s  set for tenant %s\n", cli.Printable(s.Name), cli.Printable(s.Tenant))
		})
	})
}

// askSecret reads a secret's raw value from file, a terminal prompt or stdin.
func askSecret(a *cli.App, name, file string) ([]byte, error) {
	in := a.Stdin
	if file != "" {
		f, err := os.Open(file)
		if err != nil {
			return nil, cli.Usagef("--from: %v", err)
		}
		defer f.Close()
		in = f
	} else if f, ok := terminal.Is(a.Stdin); ok {
		fmt.Fprintf(a.Stderr, "Value of %s: ", name)
		text, err := terminal.Secret(f)
		fmt.Fprintln(a.Stderr)
		return []byte(text), err
	}
	b, err := io.ReadAll(io.LimitReader(in, jobs.MaxSecret+3)) // room for CRLF, plus one byte to detect an oversized value
	if err != nil {
		return nil, cli.Usagef("cannot read the value: %v", err)
	}
	return b, nil
}

func secretListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List secrets, without their values", Args: cli.Argument(0, 0, "")}
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, _ []string) error {
		all, err := service.Secrets(ctx)
		if err != nil {
			return err
		}
		return cli.List(a, all, func(all []auth.SecretInfo) *cli.Table {
			t := new(cli.Table)
			t.Row("NAME", "TENANT", "SET BY", "SET AT")
			for _, s := range all {
				t.Row(cli.Printable(s.Name), cli.Printable(s.Tenant), cli.Printable(cmp.Or(s.SetBy, "-")), s.SetAt.UTC().Format(time.RFC3339))
			}
			return t
		})
	})
}

func secretShowCommand(a *cli.App) *cobra.Command {
	var tenant string
	c := &cobra.Command{Use: "show NAME", Short: "Show a secret's details, without its value", Args: cli.Argument(1, 1, "a name")}
	c.Flags().StringVar(&tenant, "tenant", "", secretTenant)
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, args []string) error {
		if tenant == "" {
			who, err := service.Session(ctx)
			if err != nil {
				return err
			}
			tenant = cmp.Or(who.Tenant, jobs.DefaultTenant)
		}
		all, err := service.Secrets(ctx)
		if err != nil {
			return err
		}
		for _, s := range all {
			if s.Name == args[0] && s.Tenant == tenant {
				return a.Details(s, "Name", s.Name, "Tenant", s.Tenant, "Set", timeAndUser(s.SetAt, s.SetBy))
			}
		}
		return entropy.Errorf(entropy.CodeNotFound, "secret %q not found in tenant %q", args[0], tenant).WithHint("list the secrets with: entropy secret ls")
	})
}

func secretRemoveCommand(a *cli.App) *cobra.Command {
	var tenant string
	c := &cobra.Command{Use: "rm NAME", Short: "Delete a secret; running jobs keep its value", Args: cli.Argument(1, 1, "a name")}
	c.Flags().StringVar(&tenant, "tenant", "", secretTenant)
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, args []string) error {
		s, err := service.RemoveSecret(ctx, args[0], tenant)
		if err != nil {
			return err
		}
		return a.One(s, func() error { return a.Printf("%s  removed\n", cli.Printable(s.Name)) })
	})
}
