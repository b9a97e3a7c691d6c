package authcmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

func busCommand(a *cli.App) *cobra.Command {
	return a.Group(&cobra.Command{Use: "bus", Short: "Configure an external NATS server"}, busPermissionsCommand(a))
}

const busPermissionsLong = `Print the accounts for an external NATS server, with the same permissions that the
embedded server grants. Paste them into your server's configuration, or include them
as a file.

Give each user as ROLE:NAME, and add the commands of an executor. Without arguments,
the users are the holders of active bus tokens. The control plane is the user "control".

Passwords are variables such as $PASSWORD_KARMA. Define them in the configuration or
as environment variables of the NATS server.`

func busPermissionsCommand(a *cli.App) *cobra.Command {
	var sources []string
	c := &cobra.Command{
		Use:   "permissions [ROLE:NAME[:COMMAND,...]]...",
		Short: "Print the accounts and permissions for a NATS server",
		Long:  busPermissionsLong,
		Example: `  entropy bus permissions producer:karma viewer:screen executor:ops-1:restart_job,run source:plc > entropy.conf
  entropy control --nats nats://control:$PASSWORD_CONTROL@nats.example.com:4222`,
		Args: cobra.ArbitraryArgs,
	}
	c.Flags().StringSliceVar(&sources, "nats-source", nil,
		"let sources publish on events.normalized.`TOKEN`.>, like the same flag of entropy control (repeatable)")
	return a.Command(c, func(ctx context.Context, args []string) (err error) {
		var specs []auth.TokenSpec
		if len(args) > 0 {
			specs, err = busUsers(args)
		} else {
			specs, err = usersOfBus(ctx, a)
		}
		if err != nil {
			return err
		}
		users := make([]bus.Credential, len(specs))
		for i, s := range specs {
			users[i] = bus.Credential{Name: s.Name, Role: bus.Role(s.Role), Commands: s.Commands}
		}
		return a.Printf("%s", bus.ServerConfig(users, sources...))
	})
}

// busUsers parses arguments of the form ROLE:NAME[:COMMAND,...].
func busUsers(args []string) (specs []auth.TokenSpec, err error) {
	for _, arg := range args {
		part := append(strings.SplitN(arg, ":", 3), "", "")
		s := auth.TokenSpec{Role: core.Role(part[0]), Name: part[1]}
		if part[2] != "" {
			s.Commands = strings.Split(part[2], ",")
		}
		if !s.Role.OnBus() || s.Name == "" {
			return nil, cli.Usagef("invalid bus user %q", arg).WithHint("use ROLE:NAME, such as producer:karma; the role is producer, viewer, executor or source")
		}
		if err := s.Validate(); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(specs, func(o auth.TokenSpec) bool { return o.Name == s.Name }) {
			return nil, cli.Usagef("user %q is given twice", s.Name).WithHint("give each user a different name")
		}
		specs = append(specs, s)
	}
	return specs, nil
}

// usersOfBus returns the holders of active bus tokens.
func usersOfBus(ctx context.Context, a *cli.App) (specs []auth.TokenSpec, err error) {
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	tokens, err := service.Tokens(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range tokens {
		if t.Role.OnBus() && t.State == auth.TokenActive {
			specs = append(specs, auth.TokenSpec{Role: t.Role, Name: t.Name, Commands: t.Commands})
		}
	}
	return specs, nil
}
