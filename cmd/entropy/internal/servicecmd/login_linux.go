package servicecmd

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/connect"
)

// logIn saves an administrator's login for the user who ran sudo. Root and the owner of a user
// service need none, because they can read the data directory. A login to another cluster is kept.
func (m *machine) logIn(ctx context.Context, admin *entropy.Client) error {
	var account runas.Account // the zero value means the caller's own account
	finder := m.app.Finder()
	if name := m.Env("SUDO_USER"); !m.User && name != "" && name != "root" {
		var err error
		if account, err = runas.Lookup(name); err != nil {
			return err
		}
		finder = &connect.Finder{Env: func(key string) string { return map[string]string{"HOME": account.Home}[key] }}
	}
	var old connect.Login
	if err := account.Do(func() (err error) { old, err = finder.Login(); return err }); err != nil {
		return err
	}
	if old.Token == "" && account.UID == 0 || finder.LoginFile() == "" {
		return nil
	}
	token, err := loginToken(ctx, admin, old.Token, account.Name)
	if err != nil {
		return err
	}
	if token == "" {
		m.app.Notef("you stay logged in to another cluster, at %s; to use this one, run entropy logout and repeat the command", cli.Printable(old.Server))
		return nil
	}
	if err := account.Do(func() error { return finder.SaveLogin(connect.Login{Server: admin.Server(), Token: token}) }); err != nil {
		return err
	}
	return m.app.Printf("You are logged in. Try: entropy run -- hostname\n")
}

// loginToken returns the token with which to log the user in. It reuses the saved token if that is still valid, and
// returns "" if the saved token belongs to another cluster. Otherwise it creates a new administrator token.
func loginToken(ctx context.Context, admin *entropy.Client, saved, name string) (string, error) {
	status, err := admin.Status(ctx)
	if err != nil {
		return "", err
	}
	tokens, err := admin.Tokens(ctx)
	if err != nil {
		return "", err
	}
	if old, err := identity.Parse(saved); err == nil {
		if slices.ContainsFunc(tokens, func(t auth.TokenInfo) bool { return t.ID == old.ID && t.State == auth.TokenActive }) {
			return saved, nil
		}
		if old.Cluster != status.ClusterID {
			return "", nil
		}
	}
	created, err := admin.CreateToken(ctx, auth.TokenSpec{Role: core.RolePerson, Level: core.RoleAdmin, Name: name, Tenant: name})
	if code := entropy.ErrorCode(err); code == entropy.CodeConflict || code == entropy.CodeInvalid { // the user name is taken or invalid
		created, err = admin.CreateToken(ctx, auth.TokenSpec{Role: core.RoleAdmin, Note: "login of " + name})
	}
	return created.Token, err
}
