package authcmd

import (
	"context"
	"net"
	"net/url"
	"os"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/cluster"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/connect"
)

const standbyInvitation = `paste this line on the standby's machine. It works once, until %s, and copies all keys there:

  echo %s | %s

Add --witness WORKER, naming a worker on a third machine, to make failover automatic.
Without systemd, see docs/operations/failover.md.`

// inviteStandby creates a standby token. It prints the token, and on standard error the line that uses it.
func inviteStandby(ctx context.Context, a *cli.App, service cli.Client, spec auth.TokenSpec) error {
	session, err := service.Session(ctx)
	if err != nil {
		return err
	}
	server, err := serverForOthers(service, session.Address)
	if err != nil {
		return err
	}
	spec.Proof = a.Finder().ProveOwner(session.ClusterID)
	t, err := service.CreateToken(ctx, spec)
	if err != nil {
		return err
	}
	join := cli.ShellWords([]string{"entropy", "service", "join", server})
	if os.Geteuid() == 0 || spec.Proof == "" { // otherwise the cluster runs under the caller's account
		join = "sudo " + join
	}
	return a.One(t, func() error {
		err := a.Printf("%s\n", cli.Printable(t.Token))
		a.Notef(standbyInvitation, tokenExpiry(&t.TokenInfo), cli.Printable(t.Token), cli.Printable(join))
		if connect.OnLoopback(server) {
			a.Notef("warning: other machines cannot reach %s; restart the control plane with --listen :7600", cli.Printable(server))
		}
		return err
	})
}

// serverForOthers returns the URL at which another machine reaches the control plane. It avoids the advertised URL,
// whose host name may not resolve there.
func serverForOthers(service cli.Client, advertised string) (string, error) {
	client, ok := service.(*entropy.Client)
	if !ok || connect.OnLoopback(advertised) {
		return advertised, nil
	}
	if !connect.OnLoopback(client.Server()) {
		return client.Server(), nil
	}
	u, err := url.Parse(advertised)
	if host, _ := os.Hostname(); err != nil || u.Hostname() != host { // the client uses a tunnel
		return advertised, err
	}
	u.Host = net.JoinHostPort(cluster.AddressToward(""), u.Port())
	return u.String(), nil
}
