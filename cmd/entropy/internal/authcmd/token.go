package authcmd

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// tokenService is what the commands on tokens need of a client.
type tokenService interface {
	CreateToken(ctx context.Context, spec entropy.TokenSpec) (entropy.CreatedToken, error)
	Tokens(ctx context.Context) ([]entropy.TokenInfo, error)
	ChangeToken(ctx context.Context, id string, change entropy.TokenChange) (entropy.TokenInfo, error)
	RevokeToken(ctx context.Context, id string) (entropy.TokenInfo, error)
	RotateToken(ctx context.Context, id string, r entropy.TokenRotation) (entropy.CreatedToken, error)
}

func connectTokens(a *cli.App) (tokenService, error) {
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	if t, ok := service.(tokenService); ok {
		return t, nil
	}
	return nil, entropy.Errorf(entropy.CodeNotFound, "this control plane manages no tokens")
}

const tokenLong = `Make, list, rotate and revoke tokens.

A token is one line of text that says which cluster it is for, how that cluster's
control plane proves itself, and a secret. A client or a worker that has it
sends the secret to no other server. The control plane keeps only a hash of it.`

func tokenCommand(a *cli.App) *cobra.Command {
	return a.Group(&cobra.Command{Use: "token", Short: "Let workers and people in, and shut them out", Long: tokenLong},
		tokenCreateCommand(a), tokenListCommand(a), tokenShowCommand(a), tokenRotateCommand(a), tokenRevokeCommand(a))
}

const tokenCreateLong = `Make a token and print it, and nothing else. It cannot be shown again.

A join token lets workers in, up to --uses of them: each exchanges it for a key of
its own. An admin token is for programs, and may do everything. People have tokens of
their own: entropy user add.

On the bus (NATS), a user's password is its token: an executor carries out the actions
of its commands, in place of the control plane; a producer asks for actions, a source
reports events, and a viewer hears the facts. docs/actions/nats.md has what each may say and hear.

A producer asks for actions over HTTP as well, and follows its own. It may ask for the
commands that --command names, '*' for all. Without any it may ask for those that run no
programs and touch no jobs or workers of the fabric: all but submit_job, restart_job,
retry_step, cancel_job, drain_worker, quarantine_worker and the programs that the control
plane runs itself.`

func tokenCreateCommand(a *cli.App) *cobra.Command {
	var spec entropy.TokenSpec
	var ttl time.Duration
	c := &cobra.Command{
		Use:   "create",
		Short: "Make a token and print it",
		Long:  tokenCreateLong,
		Example: `  (umask 077; entropy token create --role join --uses 1 --ttl 1h > lab-3.token)
  entropy token create --role admin --note "the CI" --ttl 2160h
  entropy token create --role executor --name mailer --command notify_supplier
  entropy token create --role producer --name karma --command restart_job,notify_supplier`,
		Args: cli.Argument(0, 0, ""),
	}
	c.Flags().StringVar((*string)(&spec.Role), "role", "", "admin, for people and programs; join, for workers; executor, producer, source or viewer, for the bus")
	c.Flags().StringVar(&spec.Name, "name", "", "the user `NAME` on the bus; an executor reports on actions.result.NAME (default: the token's id)")
	c.Flags().StringSliceVar(&spec.Commands, "command", nil, "a `COMMAND` that an executor may execute, or a producer ask for; may be repeated")
	c.Flags().StringVar(&spec.PublicKey, "public-key", "", "the public `KEY` of an nkey by which the user may come instead of by password")
	c.Flags().IntVar(&spec.Uses, "uses", 0, "how many workers may join with it (default: any number)")
	cli.DurationVar(c.Flags(), &ttl, "ttl", 0, "how long it is valid, by the control plane's clock (default: for ever)")
	c.Flags().StringVar(&spec.Note, "note", "", "what it is for, shown by entropy token ls")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		if spec.Role == "" {
			return cli.Usagef("--role is missing").WithHint("it is admin, for people and programs; join, for workers; executor, producer, source or viewer, for the bus")
		}
		if spec.Role == entropy.RolePerson {
			return cli.Usagef("people are let in by another command").WithHint("entropy user add NAME")
		}
		if c.Flags().Changed("uses") && spec.Uses < 1 || c.Flags().Changed("ttl") && ttl <= 0 {
			return cli.Usagef("--uses and --ttl are more than nothing").WithHint("leave them out for any number, and for ever")
		}
		spec.TTL = entropy.Duration(ttl)
		if err := spec.Validate(); err != nil {
			return err
		}
		service, err := connectTokens(a)
		if err != nil {
			return err
		}
		t, err := service.CreateToken(ctx, spec)
		if err != nil {
			return err
		}
		return a.One(t, func() error { return a.Printf("%s\n", cli.Printable(t.Token)) })
	})
}

func tokenListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List the tokens, without their secrets", Args: cli.Argument(0, 0, "")}
	return a.Command(c, func(ctx context.Context, _ []string) error {
		service, err := connectTokens(a)
		if err != nil {
			return err
		}
		tokens, err := service.Tokens(ctx)
		if err != nil {
			return err
		}
		return cli.List(a, tokens, tokenTable)
	})
}

func tokenTable(tokens []entropy.TokenInfo) *cli.Table {
	t := new(cli.Table)
	t.Row("ID", "ROLE", "NAME", "STATE", "COMMANDS", "USES", "REFUSED", "EXPIRES", "CREATED", "NOTE")
	for i := range tokens {
		k := &tokens[i]
		t.Row(k.ID, string(k.Role), cli.Dash(k.Name), tokenState(k), tokenCommands(k), cli.Dash(tokenUses(k)), strconv.Itoa(k.Refused), tokenExpiry(k), k.CreatedAt.UTC().Format(time.RFC3339), cli.Dash(k.Note))
	}
	return t
}

func tokenShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show ID", Short: "Show a token's details, without its secret", Args: cli.Argument(1, 1, "a token ID")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := validTokenID(args[0]); err != nil {
			return err
		}
		service, err := connectTokens(a)
		if err != nil {
			return err
		}
		tokens, err := service.Tokens(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(tokens, func(k entropy.TokenInfo) bool { return k.ID == args[0] })
		if i < 0 { // the argument is not repeated: it may be a secret that was pasted by mistake
			return entropy.Errorf(entropy.CodeNotFound, "no token has this ID").WithHint("list the tokens with: entropy token ls")
		}
		k := &tokens[i]
		return a.Details(k, "ID", k.ID, "Role", string(k.Role)+cli.InBrackets(string(k.Level)), "Name", k.Name, "Tenant", k.Tenant,
			"State", tokenState(k), "Commands", tokenCommands(k), "Uses", tokenUses(k), "Refused", strconv.Itoa(k.Refused),
			"Created", timeAndUser(k.CreatedAt, k.CreatedBy), "Expires", tokenExpiry(k), "Note", k.Note)
	})
}

func timeAndUser(t time.Time, user string) string {
	return t.UTC().Format(time.RFC3339) + " by " + cli.Dash(user)
}

func tokenState(k *entropy.TokenInfo) string {
	if k.FormerUntil == nil {
		return string(k.State)
	}
	return string(k.State) + " (old secret valid until " + k.FormerUntil.UTC().Format(time.RFC3339) + ")"
}

// tokenUses returns how many workers have joined with a join token, and "" for other tokens.
func tokenUses(k *entropy.TokenInfo) string {
	switch {
	case k.Role != entropy.RoleJoin:
		return ""
	case k.MaxUses > 0:
		return strconv.Itoa(k.Uses) + " of " + strconv.Itoa(k.MaxUses)
	}
	return strconv.Itoa(k.Uses)
}

func tokenExpiry(k *entropy.TokenInfo) string {
	if k.ExpiresAt == nil {
		return "never"
	}
	return k.ExpiresAt.UTC().Format(time.RFC3339)
}

// tokenCommands says what an executor may execute, and a producer ask for.
func tokenCommands(k *entropy.TokenInfo) string {
	switch {
	case k.Role == entropy.RoleProducer && !k.Limited:
		return "* (older token, not limited)"
	case k.Role == entropy.RoleProducer && len(k.Commands) == 0:
		return "all but jobs and workers"
	}
	return cli.Dash(strings.Join(k.Commands, ","))
}

const tokenRotateLong = `Give a token a new secret, and print it like entropy token create: it cannot be
shown again. The old secret stays good for --overlap, so that whoever uses it can
change to the new one; then calls with it are refused, and streams that it holds
open end. A token has at most two secrets that are good.

The files admin.token and worker.token of the control plane's data directory are
rewritten when they hold the old secret. A secret that somebody else has got hold
of should not overlap: make another token, and revoke this one.`

func tokenRotateCommand(a *cli.App) *cobra.Command {
	var overlap time.Duration
	c := &cobra.Command{
		Use:     "rotate ID",
		Short:   "Give a token a new secret; the old one stays good for a while",
		Long:    tokenRotateLong,
		Example: "  (umask 077; entropy token rotate 3f9c62d18a0b4e57 --overlap 2h > admin.token)",
		Args:    cli.Argument(1, 1, "a token's ID"),
	}
	cli.DurationVar(c.Flags(), &overlap, "overlap", entropy.DefaultOverlap, "how long the old secret stays good")
	return a.Command(c, func(ctx context.Context, args []string) error {
		id, r := args[0], entropy.TokenRotation{Overlap: entropy.Duration(overlap)}
		if err := validTokenID(id); err != nil {
			return err
		}
		if overlap == 0 {
			return cli.Usagef("--overlap is 0").WithHint("to end the old secret at once, make another token and revoke this one")
		}
		if err := r.Validate(); err != nil {
			return err
		}
		service, err := connectTokens(a)
		if err != nil {
			return err
		}
		t, err := service.RotateToken(ctx, id, r)
		if err != nil {
			return err
		}
		if t.FormerUntil != nil {
			a.Notef("the old secret is good until %s", t.FormerUntil.UTC().Format(time.RFC3339))
		}
		return a.One(t, func() error { return a.Printf("%s\n", cli.Printable(t.Token)) })
	})
}

// validTokenID refuses what is no token's ID, as the text of one.
func validTokenID(id string) error {
	if err := entropy.ValidateID("token", id); err != nil {
		return entropy.AsError(err).WithHint("name it by its ID, as entropy token ls shows it, and never by its text")
	}
	return nil
}

const tokenRevokeLong = `End a token. The next call with it is refused, and streams that it holds open end
within a second. Workers that joined with it have keys of their own and stay.`

func tokenRevokeCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "revoke ID", Aliases: []string{"rm"}, Short: "End a token", Long: tokenRevokeLong, Args: cli.Argument(1, 1, "a token's ID")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := validTokenID(args[0]); err != nil {
			return err
		}
		service, err := connectTokens(a)
		if err != nil {
			return err
		}
		t, err := service.RevokeToken(ctx, args[0])
		if err != nil {
			return err
		}
		return a.One(t, func() error { return a.Printf("%s  %s\n", cli.Printable(t.ID), t.State) })
	})
}
