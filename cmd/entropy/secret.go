package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/terminal"
)

// secretService is what the commands on secrets need of a client.
type secretService interface {
	Secrets(ctx context.Context) ([]entropy.SecretInfo, error)
	SetSecret(ctx context.Context, name string, v entropy.SecretValue) (entropy.SecretInfo, error)
	RemoveSecret(ctx context.Context, name, tenant string) (entropy.SecretInfo, error)
}

func connectSecrets(a *app) (secretService, error) {
	service, err := a.connect()
	if err != nil {
		return nil, err
	}
	if s, ok := service.(secretService); ok {
		return s, nil
	}
	return nil, entropy.Errorf(entropy.CodeNotFound, "this control plane keeps no secrets")
}

const secretLong = `Keep secrets for jobs: tokens, passwords and keys that must not be read in a job's
specification. The control plane keeps them encrypted, and nobody can read one back;
a job finds it in a variable:

  entropy secret set hf < hf.token
  entropy submit --secret HF_TOKEN=hf -- ./train

A secret belongs to a tenant. Whoever may submit its jobs with secrets can have a job
print them.`

func secretCommand(a *app) *cobra.Command {
	return a.group(&cobra.Command{Use: "secret", Short: "Keep secrets for jobs", Long: secretLong},
		secretSetCommand(a), secretListCommand(a), secretRemoveCommand(a))
}

const secretTenant = "whose it is (default: your own, or \"default\")"

const secretSetLong = `Keep a secret, or give it another value, for the next start of each job that refers to
it. The value is asked for without showing it, or read from standard input or a file.
Line ends behind it are left out. It has at most 64 KiB and no NUL byte.`

func secretSetCommand(a *app) *cobra.Command {
	var v entropy.SecretValue
	var file string
	c := &cobra.Command{
		Use:   "set NAME",
		Short: "Keep a secret, or change it",
		Long:  secretSetLong,
		Example: `  entropy secret set hf
  entropy secret set deploy-key --from ~/.ssh/deploy`,
		Args: argument(1, 1, "a name"),
	}
	c.Flags().StringVar(&file, "from", "", "the `FILE` that holds the value")
	c.Flags().StringVar(&v.Tenant, "tenant", "", secretTenant)
	return a.command(c, func(ctx context.Context, args []string) error {
		err := entropy.ValidateID("secret", args[0])
		if err == nil {
			v.Value, err = askSecret(a, args[0], file)
		}
		if err == nil {
			v.Value, err = entropy.SecretText(v.Value)
		}
		if err != nil {
			return err
		}
		service, err := connectSecrets(a)
		if err != nil {
			return err
		}
		s, err := service.SetSecret(ctx, args[0], v)
		if err != nil {
			return err
		}
		return a.one(s, func() error { return a.printf("%s  of tenant %s\n", printable(s.Name), printable(s.Tenant)) })
	})
}

// askSecret reads the value of a secret, whatever bytes it has.
func askSecret(a *app, name, file string) ([]byte, error) {
	in := a.stdin
	if file != "" {
		f, err := os.Open(file)
		if err != nil {
			return nil, usagef("--from: %v", err)
		}
		defer f.Close()
		in = f
	} else if f, ok := terminal.Is(a.stdin); ok {
		fmt.Fprintf(a.stderr, "Value of %s: ", name)
		text, err := terminal.Secret(f)
		fmt.Fprintln(a.stderr)
		return []byte(text), err
	}
	b, err := io.ReadAll(io.LimitReader(in, entropy.MaxSecret+3)) // with a line end, and one byte too many
	if err != nil {
		return nil, usagef("the value cannot be read: %v", err)
	}
	return b, nil
}

func secretListCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List the secrets, without their values", Args: argument(0, 0, "")}
	return a.command(c, func(ctx context.Context, _ []string) error {
		service, err := connectSecrets(a)
		if err != nil {
			return err
		}
		all, err := service.Secrets(ctx)
		if err != nil {
			return err
		}
		return list(a, all, func(all []entropy.SecretInfo) *table {
			t := new(table)
			t.row("NAME", "TENANT", "SET BY", "SET AT")
			for _, s := range all {
				t.row(printable(s.Name), printable(s.Tenant), printable(cmp.Or(s.SetBy, "-")), s.SetAt.UTC().Format(time.RFC3339))
			}
			return t
		})
	})
}

func secretRemoveCommand(a *app) *cobra.Command {
	var tenant string
	c := &cobra.Command{Use: "rm NAME", Short: "Forget a secret; jobs that run keep it", Args: argument(1, 1, "a name")}
	c.Flags().StringVar(&tenant, "tenant", "", secretTenant)
	return a.command(c, func(ctx context.Context, args []string) error {
		service, err := connectSecrets(a)
		if err != nil {
			return err
		}
		s, err := service.RemoveSecret(ctx, args[0], tenant)
		if err != nil {
			return err
		}
		return a.one(s, func() error { return a.printf("%s  removed\n", printable(s.Name)) })
	})
}
