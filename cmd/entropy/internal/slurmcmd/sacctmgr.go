package slurmcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// association records that a user may submit jobs to an account, which is an Entropy tenant.
type association struct{ user, account, standard string }

var associationFields = fields[association]{
	{header: "User", width: 10, value: func(a association) string { return a.user }},
	{header: "Account", width: 10, value: func(a association) string { return a.account }},
	{header: "Def Acct", names: "DefaultAccount", width: 10, value: func(a association) string { return a.standard }},
	{header: "Cluster", width: 10, value: fixed[association](clusterName)},
	{header: "Admin", names: "AdminLevel", width: 9, value: fixed[association]("None")},
	{header: "Descr", names: "Description", width: 20, value: func(a association) string { return a.account }},
	{header: "Org", names: "Organization", width: 20, value: func(a association) string { return a.account }},
	{header: "Partition", width: 10, value: fixed[association]("")},
	{header: "QOS", width: 20, value: fixed[association]("")},
}

// sacctmgr holds the options and parsed arguments of the sacctmgr command.
type sacctmgr struct {
	separators
	noHeader, withAccounts bool

	entity, format  string
	users, accounts []string
}

func sacctmgrCommand(a *cli.App) *cobra.Command {
	c := newCommand(a, "sacctmgr list user|account|association|cluster [NAME] [format=FIELDS]", "List the accounts that you may submit jobs to", nil)
	var o sacctmgr
	o.separators.register(c)
	c.Flags().BoolVarP(&o.noHeader, "noheader", "n", false, "print no header")
	c.Flags().BoolVarP(&o.withAccounts, "associations", "s", false, "print a line for each account of a user")
	c.accept("immediate/i", "quiet/Q", "readonly/r", "verbose/v")
	return c.runs(o.run)
}

// keyword returns the first of the keywords that word abbreviates, or "".
func keyword(word string, keywords ...string) string {
	for _, k := range keywords {
		if word != "" && strings.HasPrefix(k, strings.ToLower(word)) {
			return k
		}
	}
	return ""
}

func (o *sacctmgr) readWords(args []string) error {
	if len(args) < 2 || keyword(args[0], "list", "show") == "" {
		return errors.New("only list and show are supported, as in sacctmgr list user; accounts are Entropy's tenants")
	}
	if o.entity = keyword(args[1], "users", "accounts", "associations", "clusters"); o.entity == "" {
		return fmt.Errorf("cannot list %q: use user, account, association or cluster", args[1])
	}
	for _, word := range args[2:] {
		key, value, ok := strings.Cut(word, "=")
		if !ok {
			key, value = "names", word
		}
		switch key = keyword(key, "format", "users", "accounts", "names", "clusters"); {
		case strings.EqualFold(word, "withassoc"):
			o.withAccounts = true
		case strings.EqualFold(word, "where"), key == "clusters":
		case key == "format":
			o.format += "," + value
		case key == "accounts", key == "names" && o.entity == "accounts":
			o.accounts = append(o.accounts, list(value)...)
		case key == "":
			return fmt.Errorf("unknown condition %q", word)
		default:
			o.users = append(o.users, list(value)...)
		}
	}
	return nil
}

func (o *sacctmgr) run(ctx context.Context, s *session, args []string) error {
	if err := o.readWords(args); err != nil {
		return err
	}
	format := map[string]string{"users": "User,DefaultAccount,Admin", "accounts": "Account,Descr,Org",
		"associations": "Cluster,Account,User,Partition,QOS", "clusters": "Cluster"}[o.entity]
	if o.entity == "users" && o.withAccounts {
		format += ",Cluster,Account,Partition,QOS"
	}
	l, err := associationFields.parseTable(cmp.Or(o.format, format), o.separators)
	if err != nil {
		return err
	}
	var rows []association
	if err := s.connect(ctx, func() (err error) { rows, err = s.associations(ctx, o.users); return err }); err != nil {
		return err
	}
	rows = slices.DeleteFunc(rows, func(a association) bool { return !allows(o.accounts, a.account) })
	if o.entity == "clusters" || o.entity == "users" && !o.withAccounts {
		rows = rows[:min(1, len(rows))]
	}
	return l.write(s.Stdout, rows, !o.noHeader)
}

// associations returns the caller's accounts, the default first. It returns none if the users filter excludes the
// caller.
func (s *session) associations(ctx context.Context, users []string) (rows []association, err error) {
	me, err := s.identify(ctx)
	if err != nil {
		return nil, err
	}
	names := slices.DeleteFunc(append(me.logins, me.Name), func(name string) bool { return !allows(users, name) })
	if len(names) == 0 {
		return nil, nil
	}
	within := me.within()
	standard := cmp.Or(within, jobs.DefaultTenant)
	rows = []association{{names[0], standard, standard}}
	if within != "" {
		return rows, nil
	}
	tenants, err := s.service.Tenants(ctx)
	for i := range tenants {
		if name := tenants[i].Name; name != standard {
			rows = append(rows, association{names[0], name, standard})
		}
	}
	return rows, err
}
