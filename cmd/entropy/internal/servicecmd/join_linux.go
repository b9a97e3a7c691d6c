package servicecmd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/host/systemd"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
)

func join(ctx context.Context, a *cli.App, server, name, witness string, logins bool) error {
	if u, err := url.Parse(server); err != nil || u.Host == "" {
		return cli.Usagef("SERVER must be a URL, as in https://lab-1:7600").WithHint("paste the line that entropy service install printed")
	}
	if err := cmp.Or(core.ValidateID("worker name", cmp.Or(name, "default")), core.ValidateID("--witness", cmp.Or(witness, "none"))); err != nil {
		return err
	}
	m, err := newMachine(a)
	if err != nil {
		return err
	}
	token, err := readToken(a)
	if err != nil {
		return err
	}
	worker, _ := m.service(systemd.Worker) // a missing service has no files
	standby, _ := m.service(systemd.Standby)
	isWorker, isStandby := worker.has(identity.MembershipFile), standby.has(connect.PairFile)
	if m.joinsAsStandby(token, witness) {
		if name != "" || logins {
			return cli.Usagef("--name and --login-accounts are for a worker, not for a standby")
		}
		if err := m.joinStandby(ctx, server, token, witness); err != nil || !isStandby || !isWorker || !worker.InUse() {
			return err
		}
		if worker, err = m.usableService(systemd.Worker); err != nil {
			return err
		}
		return m.startWorker(ctx, worker, server, "")
	}
	if witness != "" {
		return cli.Usagef("--witness is for a standby, but the token admits a worker").WithHint(standbyLineAdvice)
	}
	if err := m.joinWorker(ctx, server, token, name, logins); err != nil {
		return err
	}
	if isWorker && isStandby && standby.InUse() {
		return m.restartStandby(ctx)
	}
	m.noteOthers(systemd.Standby, systemd.Control)
	return nil
}

// joinWorker installs and starts a worker, and waits until it has run a job.
func (m *machine) joinWorker(ctx context.Context, server, token, name string, logins bool) error {
	err := m.installWorker(ctx, logins, func(worker service) error {
		if err := cmp.Or(m.checkNoControl(), m.checkIdentity(worker, token, name)); err != nil {
			return err
		}
		return m.checkServer(ctx, worker, server, token)
	})
	if err != nil {
		return err
	}
	worker, err := m.usableService(systemd.Worker)
	if err != nil {
		return err
	}
	if err := m.configureWorker(ctx, worker, server, name); err != nil {
		return err
	}
	return m.startWorker(ctx, worker, server, token)
}

// readToken returns the join or standby token, or "" if none was given.
func readToken(a *cli.App) (token string, err error) {
	if a.Global.TokenFile != "" {
		token, err = connect.ReadToken(a.Global.TokenFile)
	} else if _, typed := terminal.Is(a.Stdin); !typed {
		var text []byte
		if text, err = io.ReadAll(io.LimitReader(a.Stdin, 1<<16)); err == nil && len(text) > 0 {
			token, err = connect.CheckToken("standard input", string(text))
		}
	}
	if c, invalid := identity.Parse(token); invalid == nil && c.Role != core.RoleJoin && c.Role != core.RoleStandby {
		return "", cli.Usagef("the token has the role %s, but a worker needs a join token, and a standby a standby token", c.Role).WithHint(newLineAdvice)
	}
	return token, err
}

const newLineAdvice = "get a new line from entropy service install on the first machine, or a token from: entropy token create --role join"

// checkNoControl returns an error if this machine runs its own control plane, for example because it was cloned from
// the cluster's first machine.
func (m *machine) checkNoControl() error {
	control, err := m.service(systemd.Control)
	if err != nil || !control.InUse() {
		return err
	}
	return entropy.Errorf(entropy.CodeConflict, "this machine runs a control plane, with its data in %s", control.data).
		WithHint("on the first machine, entropy service install sets up the worker; if this is a copy of it, first run: %s && %s",
			m.Advice("systemctl", "disable --now", control.Name), m.resetAdvice())
}

func (m *machine) resetAdvice() string {
	return m.Advice("systemctl", "stop", systemd.Worker) + " && " + m.sudo("entropy worker reset-identity")
}

// checkIdentity returns an error if this machine's worker has joined a different cluster, or has joined under a
// different name, which suggests that its data was copied from another machine. A worker that has not joined needs a
// token.
func (m *machine) checkIdentity(worker service, token, name string) error {
	member, err := identity.LoadMembership(worker.data)
	switch {
	case errors.Is(err, fs.ErrNotExist) && token == "":
		return cli.Usagef("a join token is required on standard input or in --token-file").WithHint(newLineAdvice)
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	if c, err := identity.Parse(token); err == nil && c.Cluster != "" && c.Cluster != member.ClusterID {
		return entropy.Errorf(entropy.CodeConflict, "this machine's worker belongs to another cluster, %s", member.ClusterID).
			WithHint("to leave it, first run: %s", m.resetAdvice())
	}
	joined, err := fabric.DefaultWorkerName(worker.data)
	if err != nil {
		return err
	}
	if host, _ := os.Hostname(); cmp.Or(name, host) != string(joined) {
		return entropy.Errorf(entropy.CodeConflict, "%s holds the identity of worker %s, not %s", worker.data, joined, cmp.Or(name, host)).
			WithHint("if this machine is that worker, add --name %s; if it is a copy, first run: %s", joined, m.resetAdvice())
	}
	return nil
}

// checkServer verifies that the cluster responds at a new address, before that address replaces one that works.
func (m *machine) checkServer(ctx context.Context, worker service, server, token string) error {
	client, err := m.workerClient(worker, server, token)
	if err != nil {
		return err
	}
	err = client.Probe(ctx)
	message := ""
	if err != nil {
		message, _ = cli.Describe(err)
	}
	_, answered := err.(*entropy.Error) //nolint:errorlint // a failed connection or TLS handshake only wraps one
	switch code := entropy.ErrorCode(err); {
	case err == nil, answered && code == entropy.CodeForbidden: // the server answered, although workers may not use this route
		return nil
	case code == entropy.CodeUnauthorized && worker.has(identity.MembershipFile): // the worker itself will report that its key was revoked
		return nil
	case code == entropy.CodeUnauthorized:
		return entropy.Errorf(code, "%s", message).WithHint(newLineAdvice)
	case code == entropy.CodeUnavailable:
		return entropy.Errorf(code, "%s", message).WithHint("check that it runs and that no firewall blocks the port, or use another address of its machine")
	}
	return err
}

// configureWorker saves the server and the name in the worker's settings.
func (m *machine) configureWorker(ctx context.Context, worker service, server, name string) error {
	if slices.ContainsFunc(worker.command.Args, func(arg string) bool { return strings.HasPrefix(arg, "--server") || strings.HasPrefix(arg, "--join") }) &&
		worker.command.Flag("server") != server {
		return m.overridden(worker, "the server's address")
	}
	if !slices.Contains(strings.Split(worker.command.Env["ENTROPY_SERVER"], ","), server) { // keep an existing list, which also has the standby
		if err := m.setVariable(worker.Name, "ENTROPY_SERVER", server); err != nil {
			return err
		}
	}
	if worker.has(identity.MembershipFile) {
		return nil
	}
	host, _ := os.Hostname() // the worker reports a missing host name
	if old, err := fabric.DefaultWorkerName(worker.data); err == nil && string(old) != cmp.Or(name, worker.command.Flag("name"), host) {
		if err := m.systemctl(ctx, "stop", worker.Name); err != nil {
			return err
		}
		if _, err := identity.Forget(worker.data); err != nil { // a rejected join may have left a key with the old name
			return err
		}
	}
	if name == "" {
		return nil
	}
	return m.setFlag(worker, "name", name)
}
