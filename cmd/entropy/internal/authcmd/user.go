package authcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/rights"
)

const userLong = `Manage users. Each user has a name and one role:

  admin     can do everything, including managing users and tokens
  operator  manages all jobs, workers, queues and actions
  user      has their own jobs, schedules and actions, and sees those of their tenant
  viewer    sees everything and changes nothing

A tenant is a group of users who share jobs and a part of the cluster. By default each
user has a tenant of their own name; --tenant puts several users into one.

Roles separate users on the control plane only. To separate their jobs on a worker, see
docs/security/job-isolation.md.`

func userCommand(a *cli.App) *cobra.Command {
	return a.Group(&cobra.Command{Use: "user", Short: "Manage users and their roles", Long: userLong},
		userAddCommand(a), userListCommand(a), userShowCommand(a), userSetCommand(a), userRemoveCommand(a))
}

const userAddLong = `Add a user and print only their token. It cannot be shown again. The user logs in with
it, through entropy login or in the web console.`

func userAddCommand(a *cli.App) *cobra.Command {
	spec := auth.TokenSpec{Role: core.RolePerson}
	var ttl time.Duration
	c := &cobra.Command{
		Use:   "add NAME",
		Short: "Add a user and print their token",
		Long:  userAddLong,
		Example: `  (umask 077; entropy user add alice > alice.token)
  entropy user add bob --tenant vision
  entropy user add carol --role operator`,
		Args: cli.Argument(1, 1, "a name"),
	}
	roleFlag(c, &spec.Level, string(core.RoleUser))
	c.Flags().StringVar(&spec.Tenant, "tenant", "", "the user's `TENANT` (default: a new one with the user's name)")
	cli.DurationVar(c.Flags(), &ttl, "ttl", 0, "lifetime of the user's token, by the control plane's clock (default: never expires)")
	c.Flags().StringVar(&spec.Note, "note", "", "free `TEXT`, shown by entropy user ls")
	return a.Command(c, func(ctx context.Context, args []string) error {
		spec.Name, spec.TTL = args[0], entropy.Duration(ttl)
		if err := spec.Validate(); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		_, unknown := findUser(ctx, a, spec.Name)
		t, err := service.CreateToken(ctx, spec)
		if err != nil {
			return err
		}
		if unknown == nil {
			a.Notef("this renews the expired user %[1]s, who keeps their work; for another person, run entropy user rm %[1]s and add them again", cli.Printable(t.Name))
		}
		server, err := a.Finder().Address()
		if err != nil {
			return err
		}
		if connect.OnLoopback(server) {
			server = "" // a loopback address is useless on another machine
		}
		a.Notef("give this token to %s, who logs in with: entropy login %s", cli.Printable(t.Name), cmp.Or(server, "https://HOST:7600"))
		return a.One(t, func() error { return a.Printf("%s\n", cli.Printable(t.Token)) })
	})
}

func roleFlag(c *cobra.Command, level *core.Role, usual string) {
	c.Flags().StringVar((*string)(level), "role", usual, "the user's `ROLE`: admin, operator, user or viewer")
}

func userListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List users", Args: cli.Argument(0, 0, "")}
	return a.Command(c, func(ctx context.Context, _ []string) error {
		people, err := listUsers(ctx, a)
		if err != nil {
			return err
		}
		return cli.List(a, people, func(people []auth.TokenInfo) *cli.Table {
			t := new(cli.Table)
			t.Row("NAME", "ROLE", "TENANT", "CREATED", "EXPIRES", "TOKEN", "NOTE")
			for i := range people {
				p := &people[i]
				until := "-"
				if p.ExpiresAt != nil {
					until = p.ExpiresAt.UTC().Format(time.RFC3339)
				}
				if p.State == auth.TokenExpired {
					until = "expired"
				}
				t.Row(cli.Printable(p.Name), string(p.Level), cli.Printable(p.Tenant), p.CreatedAt.UTC().Format(time.RFC3339), until, p.ID, cli.Printable(cli.Dash(p.Note)))
			}
			return t
		})
	})
}

// listUsers returns the users sorted by name, including those whose token has expired.
func listUsers(ctx context.Context, a *cli.App) ([]auth.TokenInfo, error) {
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	all, err := service.Tokens(ctx)
	if err != nil {
		return nil, err
	}
	newest := make(map[string]auth.TokenInfo)
	for _, t := range all { // oldest first
		if t.Role == core.RolePerson && newest[t.Name].State != auth.TokenActive {
			newest[t.Name] = t
		}
	}
	all = slices.DeleteFunc(all, func(t auth.TokenInfo) bool { return t.ID != newest[t.Name].ID || t.State == auth.TokenIsRevoked })
	slices.SortFunc(all, func(x, y auth.TokenInfo) int { return cmp.Compare(x.Name, y.Name) })
	return all, nil
}

// findUser returns the token of the named user.
func findUser(ctx context.Context, a *cli.App, name string) (auth.TokenInfo, error) {
	people, err := listUsers(ctx, a)
	if err != nil {
		return auth.TokenInfo{}, err
	}
	for _, p := range people {
		if p.Name == name {
			return p, nil
		}
	}
	return auth.TokenInfo{}, entropy.Errorf(entropy.CodeNotFound, "user %q not found", name).WithHint("list the users with: entropy user ls")
}

func userShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show NAME", Short: "Show a user's role, tenant and token ID", Args: cli.Argument(1, 1, "a name")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		p, err := findUser(ctx, a, args[0])
		if err != nil {
			return err
		}
		return a.Details(p, "Name", p.Name, "Role", string(p.Level), "Tenant", p.Tenant, "Token ID", p.ID,
			"Created", timeAndUser(p.CreatedAt, p.CreatedBy), "Expires", tokenExpiry(&p), "Note", p.Note)
	})
}

func userSetCommand(a *cli.App) *cobra.Command {
	var change auth.TokenChange
	c := &cobra.Command{
		Use:     "set NAME",
		Short:   "Change a user's role or tenant",
		Example: "  entropy user set alice --role operator",
		Args:    cli.Argument(1, 1, "a name"),
	}
	roleFlag(c, &change.Level, "")
	c.Flags().StringVar(&change.Tenant, "tenant", "", "move the user to `TENANT`; their existing jobs stay in the old one")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := change.Validate(); err != nil {
			return err
		}
		p, err := findUser(ctx, a, args[0])
		if err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		if p, err = service.ChangeToken(ctx, p.ID, change); err != nil {
			return err
		}
		if err := noteSchedules(ctx, a, service, rights.Holder(&p), false); err != nil {
			a.Notef("warning: cannot list the user's schedules: %v", err)
		}
		return a.One(p, func() error {
			return a.Printf("%s  %s of tenant %s\n", cli.Printable(p.Name), p.Level, cli.Printable(p.Tenant))
		})
	})
}

func userRemoveCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "rm NAME", Short: "Remove a user and pause their schedules",
		Long: "Remove a user and pause their schedules. Their unfinished jobs and actions are listed.\n" +
			"These continue, except for waiting built-in actions on jobs or workers, which fail.", Args: cli.Argument(1, 1, "a name")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		p, err := findUser(ctx, a, args[0])
		if err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		if p, err = service.RevokeToken(ctx, p.ID); err != nil {
			return err
		}
		if err := a.One(p, func() error { return a.Printf("%s  %s\n", cli.Printable(p.Name), p.State) }); err != nil {
			return err
		}
		if err := noteRemains(ctx, a, &p); err != nil {
			return fmt.Errorf("the user was removed, but their remaining work cannot be listed: %w", err)
		}
		return nil
	})
}
