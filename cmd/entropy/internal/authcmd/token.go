package authcmd

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const tokenLong = `Create, list, rotate and revoke tokens.

A token is one line of text. It contains the cluster's ID, the pin of its certificate
authority, and a secret. Clients and workers send the secret only to that cluster's
control plane, which stores only its hash.`

func tokenCommand(a *cli.App) *cobra.Command {
	return a.Group(&cobra.Command{Use: "token", Short: "Manage tokens for workers and programs", Long: tokenLong},
		tokenCreateCommand(a), tokenListCommand(a), tokenShowCommand(a), tokenRotateCommand(a), tokenRevokeCommand(a))
}

const tokenCreateLong = `Create a token and print only the token. It cannot be shown again. The roles are:

  join       admits workers, up to --uses of them; each exchanges it for its own key
  standby    admits one standby, within an hour; create it on the control plane's host
  admin      gives a program full access
  executor   runs the actions of its commands, instead of the control plane
  producer   requests actions
  source     publishes events
  viewer     subscribes to events

The last four are users of the NATS bus, where the token is the password. Their
permissions are listed in docs/actions/nats.md. For a person, use entropy user add.

A producer can also request actions over HTTP, and follow the ones it requested. It may
request the commands given with --command, or all with '*'. Without --command it may
request every command except submit_job, restart_job, retry_step, cancel_job,
drain_worker, evacuate_worker, resume_worker, quarantine_worker, the remedies, notify_job,
notify_alarm and the programs that the control plane runs itself.

To send to named actors, a producer needs --command send_actor:TENANT/KIND for each
kind. '*' does not include that.`

func tokenCreateCommand(a *cli.App) *cobra.Command {
	var spec auth.TokenSpec
	var ttl time.Duration
	c := &cobra.Command{
		Use:   "create",
		Short: "Create a token and print it",
		Long:  tokenCreateLong,
		Example: `  (umask 077; entropy token create --role join --uses 1 --ttl 1h > lab-3.token)
  entropy token create --role standby
  entropy token create --role admin --note "the CI" --ttl 2160h
  entropy token create --role executor --name mailer --command notify_supplier
  entropy token create --role producer --name karma --command restart_job,notify_supplier
  entropy token create --role producer --name shop --command send_actor:default/account`,
		Args: cli.Argument(0, 0, ""),
	}
	c.Flags().StringVar((*string)(&spec.Role), "role", "", "the token's `ROLE`: join, standby, admin, executor, producer, source or viewer (required)")
	c.Flags().StringVar(&spec.Name,
		"name", "", "user `NAME` on the bus; an executor reports on actions.result.NAME (required for an executor; default: the token's ID)")
	c.Flags().StringSliceVar(&spec.Commands, "command", nil, "`COMMAND` that the executor may run or the producer may request (repeatable)")
	c.Flags().StringVar(&spec.PublicKey, "public-key", "", "public `KEY` of a NATS nkey that the user can log in with instead of the password")
	c.Flags().IntVar(&spec.Uses, "uses", 0, "let at most `N` workers join with the token (default: unlimited)")
	cli.DurationVar(c.Flags(), &ttl, "ttl", 0, "lifetime of the token, by the control plane's clock (default: never expires; 1h for a standby)")
	c.Flags().StringVar(&spec.Note, "note", "", "free `TEXT`, shown by entropy token ls")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		if spec.Role == "" {
			return cli.Usagef("--role is required").WithHint("use join for workers, admin for programs, or executor, producer, source or viewer for the bus")
		}
		if spec.Role == core.RolePerson {
			return cli.Usagef("this command does not create tokens for people").WithHint("add a user with: entropy user add NAME")
		}
		if c.Flags().Changed("uses") && spec.Uses < 1 || c.Flags().Changed("ttl") && ttl <= 0 {
			return cli.Usagef("--uses and --ttl must be positive").WithHint("omit --uses for unlimited uses, and --ttl for a token that never expires")
		}
		spec.TTL = entropy.Duration(ttl)
		if err := spec.Validate(); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		if spec.Role == core.RoleStandby {
			return inviteStandby(ctx, a, service, spec)
		}
		t, err := service.CreateToken(ctx, spec)
		if err != nil {
			return err
		}
		return a.One(t, func() error { return a.Printf("%s\n", cli.Printable(t.Token)) })
	})
}

func tokenListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List tokens, without their secrets", Args: cli.Argument(0, 0, "")}
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, _ []string) error {
		tokens, err := service.Tokens(ctx)
		if err != nil {
			return err
		}
		return cli.List(a, tokens, tokenTable)
	})
}

func tokenTable(tokens []auth.TokenInfo) *cli.Table {
	t := new(cli.Table)
	t.Row("ID", "ROLE", "NAME", "STATE", "COMMANDS", "USES", "REFUSED", "EXPIRES", "CREATED", "NOTE")
	for i := range tokens {
		k := &tokens[i]
		t.Row(k.ID, string(k.Role), cli.Dash(k.Name), tokenState(k), tokenCommands(k), cli.Dash(tokenUses(k)),
			strconv.Itoa(k.Refused), tokenExpiry(k), k.CreatedAt.UTC().Format(time.RFC3339), cli.Dash(k.Note))
	}
	return t
}

func tokenShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show ID", Short: "Show a token's details, without its secret", Args: cli.Argument(1, 1, "a token ID")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := validTokenID(args[0]); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		tokens, err := service.Tokens(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(tokens, func(k auth.TokenInfo) bool { return k.ID == args[0] })
		if i < 0 { // do not echo the argument: it may be a secret pasted by mistake
			return entropy.Errorf(entropy.CodeNotFound, "no token has this ID").WithHint("list the tokens with: entropy token ls")
		}
		k := &tokens[i]
		return a.Details(k, "ID", k.ID, "Role", string(k.Role)+human.InBrackets(string(k.Level)), "Name", k.Name, "Tenant", k.Tenant,
			"State", tokenState(k), "Commands", tokenCommands(k), "Uses", tokenUses(k), "Refused", strconv.Itoa(k.Refused),
			"Created", timeAndUser(k.CreatedAt, k.CreatedBy), "Expires", tokenExpiry(k), "Note", k.Note)
	})
}

func timeAndUser(t time.Time, user string) string {
	return t.UTC().Format(time.RFC3339) + " by " + cli.Dash(user)
}

func tokenState(k *auth.TokenInfo) string {
	if k.FormerUntil == nil {
		return string(k.State)
	}
	return string(k.State) + " (old secret valid until " + k.FormerUntil.UTC().Format(time.RFC3339) + ")"
}

// tokenUses returns how many machines have joined with a join or standby token, and "" for other tokens.
func tokenUses(k *auth.TokenInfo) string {
	switch {
	case k.Role != core.RoleJoin && k.Role != core.RoleStandby:
		return ""
	case k.MaxUses > 0:
		return strconv.Itoa(k.Uses) + " of " + strconv.Itoa(k.MaxUses)
	}
	return strconv.Itoa(k.Uses)
}

func tokenExpiry(k *auth.TokenInfo) string {
	if k.ExpiresAt == nil {
		return "never"
	}
	return k.ExpiresAt.UTC().Format(time.RFC3339)
}

// tokenCommands formats the commands that an executor may run or a producer may request.
func tokenCommands(k *auth.TokenInfo) string {
	switch {
	case k.Role == core.RoleProducer && !k.Limited:
		return "* (older token, not limited)"
	case k.Role == core.RoleProducer && len(k.Commands) == 0:
		return "all but jobs and workers"
	}
	return cli.Dash(strings.Join(k.Commands, ","))
}

const tokenRotateLong = `Give a token a new secret and print the new token. It cannot be shown again. The old
secret stays valid for --overlap, so that its users can switch. After that, requests
with it are refused and its open streams close. A token has at most two valid secrets.

If admin.token or worker.token in the control plane's data directory contains the old
secret, the file is updated. A leaked secret also works during the overlap: shorten
--overlap, or create another token and revoke the leaked one.`

func tokenRotateCommand(a *cli.App) *cobra.Command {
	var overlap time.Duration
	c := &cobra.Command{
		Use:     "rotate ID",
		Short:   "Replace a token's secret, with a grace period",
		Long:    tokenRotateLong,
		Example: "  (umask 077; entropy token rotate 3f9c62d18a0b4e57 --overlap 2h > admin.token)",
		Args:    cli.Argument(1, 1, "a token ID"),
	}
	cli.DurationVar(c.Flags(), &overlap, "overlap", auth.DefaultOverlap, "how long the old secret stays valid")
	return a.Command(c, func(ctx context.Context, args []string) error {
		id, r := args[0], auth.TokenRotation{Overlap: entropy.Duration(overlap)}
		if err := validTokenID(id); err != nil {
			return err
		}
		if overlap == 0 {
			return cli.Usagef("--overlap must be positive").WithHint("to invalidate the old secret immediately, create another token and revoke this one")
		}
		if err := r.Validate(); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		t, err := service.RotateToken(ctx, id, r)
		if err != nil {
			return err
		}
		if t.FormerUntil != nil {
			a.Notef("the old secret is valid until %s", t.FormerUntil.UTC().Format(time.RFC3339))
		}
		return a.One(t, func() error { return a.Printf("%s\n", cli.Printable(t.Token)) })
	})
}

// validTokenID rejects a malformed token ID, such as the token itself.
func validTokenID(id string) error {
	if err := core.ValidateID("token", id); err != nil {
		return entropy.AsError(err).WithHint("pass the token's ID, not the token itself; list the IDs with: entropy token ls")
	}
	return nil
}

const tokenRevokeLong = `Revoke a token. The next request with it is refused, and its open streams close within
a second. Its schedules are paused, and its actors lose their tokens. Workers that joined
with it have their own keys and stay connected.`

func tokenRevokeCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "revoke ID", Aliases: []string{"rm"}, Short: "Revoke a token", Long: tokenRevokeLong, Args: cli.Argument(1, 1, "a token ID")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := validTokenID(args[0]); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		t, err := service.RevokeToken(ctx, args[0])
		if err != nil {
			return err
		}
		if err := noteRemains(ctx, a, &t); err != nil { // the caller may have revoked their own token
			a.Notef("warning: the token was revoked, but its schedules and jobs cannot be listed: %v", err)
		}
		return a.One(t, func() error { return a.Printf("%s  %s\n", cli.Printable(t.ID), t.State) })
	})
}
