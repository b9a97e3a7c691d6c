package worker

import (
	"log/slog"
	"os"
	"path"
	"runtime"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/guards"
	"github.com/entropy-fabric/entropy/actors/worker/internal/homes"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/uidrange"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Values of [Config.RunAs], which selects the account that jobs run as. Any other value is an account name.
const (
	RunAsWorker    = "worker"    // the worker's account
	RunAsJob       = "job"       // a temporary account for each job
	RunAsSubmitter = "submitter" // the local account with the submitter's name; RunAsJob if there is none
	RunAsAuto      = "auto"      // RunAsJob, unless the worker cannot switch accounts or its data directory has been used with RunAsWorker

	RunAsUserAccount = "user-account" // a lasting account for each user and tenant, whose UID the control plane allots

	RunAsLoginAccount = "login-account" // the submitter's own login; RunAsUserAccount if there is none
)

// accounts selects the account that each job runs as.
type accounts struct {
	who    string // never RunAsAuto
	groups []int  // additional supplementary groups
	named  runas.Account
	uids   uidrange.Range
	homes  *homes.Store // nil unless commands may get lasting accounts
	logins *logins
}

// errNotRoot returns the error for a worker that cannot switch to the configured account.
func errNotRoot(who string) error {
	if runtime.GOOS != "linux" {
		return entropy.Errorf(entropy.CodeInvalid, "this operating system cannot run jobs under another account (%s)", who).
			WithHint("omit --run-as, and run the worker under a dedicated account")
	}
	return entropy.Errorf(entropy.CodeInvalid, "the worker must run as root to run jobs under another account (%s)", who).
		WithHint("start it as root, or without --run-as")
}

// newAccounts parses Config.RunAs: a RunAs constant or an account name, optionally followed by a colon and a
// comma-separated list of groups.
func newAccounts(value, dataDir string) (*accounts, error) {
	who, list, _ := strings.Cut(value, ":")
	a := &accounts{who: who, logins: newLogins(dataDir)}
	for name := range strings.SplitSeq(list, ",") {
		if name == "" {
			continue
		}
		id, err := runas.LookupGroup(name)
		if err != nil || id == 0 {
			return nil, entropy.Errorf(entropy.CodeInvalid, "jobs cannot use the group %q", name).
				WithHint("specify an existing group other than root's, such as --run-as job:video")
		}
		a.groups = append(a.groups, id)
	}
	switch who {
	case "", RunAsWorker:
		a.who = RunAsWorker
		return a, nil
	case RunAsAuto:
		return a, nil
	case RunAsJob, RunAsSubmitter, RunAsUserAccount, RunAsLoginAccount:
		if !runas.CanChange() {
			return nil, errNotRoot(who)
		}
		_, _, err := runas.Range()
		return a, err
	}
	var err error
	switch a.named, err = runas.Lookup(who); {
	case err != nil:
		return nil, entropy.Errorf(entropy.CodeInvalid, "cannot run jobs under the account %q: %v", who, err).
			WithHint("use login-account, user-account, job, submitter, worker or an account name")
	case a.named.UID == os.Geteuid():
		a.who = RunAsWorker
	case a.named.UID == 0:
		return nil, errNotRoot(who)
	case !runas.CanChange():
		return nil, errNotRoot(who)
	}
	return a, nil
}

// of returns the account that a job runs as.
func (a *accounts) of(job *jobs.Assignment) runas.Account {
	switch a.who {
	case RunAsWorker:
		return runas.Account{}
	case RunAsSubmitter:
		if p := a.submitterAccount(job.Submitter); p.UID != 0 {
			return p.With(a.groups)
		}
	case RunAsUserAccount, RunAsLoginAccount:
		if p := a.loginOf(job); p.UID != 0 {
			return p.With(a.groups)
		}
		// The range keeps out root and local users even before admit has run.
		if a.homes != nil && job.Account != nil && a.uids.Contains(job.Account.UID) {
			return a.homes.Account(*job.Account).With(a.groups)
		}
	case RunAsJob:
	default:
		return a.named.With(a.groups)
	}
	return runas.Account{Own: true, Groups: a.groups}
}

// loginOf returns the login that a job runs as with RunAsLoginAccount, or the zero Account. An account whose shell
// refuses logins is none, and neither is another user's lasting account.
func (a *accounts) loginOf(job *jobs.Assignment) runas.Account {
	if a.who != RunAsLoginAccount {
		return runas.Account{}
	}
	p := a.submitterAccount(job.Submitter)
	if shell := path.Base(p.Shell); shell == "nologin" || shell == "false" || a.uids.Contains(p.UID) {
		return runas.Account{}
	}
	return p
}

// whyNotLogin explains which account a job has, for a message about its permissions.
func (a *accounts) whyNotLogin(job *jobs.Assignment) string {
	name, owned := rights.User(job.Submitter)
	switch as := a.of(job); {
	case a.who != RunAsLoginAccount && a.who != RunAsSubmitter:
		return "see the worker's --run-as: with login-account, jobs run as their users"
	case !owned:
		return "jobs run as their users there, but no user owns this one; log in with a user's token"
	case as.Own || as.Allotted || as.UID == 0:
		return "jobs run as their users there, but the host has no login named " + name
	}
	return "the job runs as " + name + " there"
}

// submitterAccount returns a submitter's local account, or the zero Account if there is none. It never maps a control
// plane user to a system account.
func (a *accounts) submitterAccount(submitter string) runas.Account {
	return a.logins.of(submitter).Account
}

// equivalentTo returns an account with the same permissions as the one that the job will run as.
func (a *accounts) equivalentTo(job *jobs.Assignment) runas.Account {
	as := a.of(job)
	if as.Own {
		_, last, err := runas.Range()
		if err != nil {
			return as
		}
		as.Own, as.UID, as.GID = false, last, last
	}
	return as
}

// accountOf returns the account for a starting job, including the groups needed to access its GPUs.
func (n *Node) accountOf(a *jobs.Assignment) runas.Account {
	as := n.accounts.of(a)
	if as.Worker() || a.Spec.Handler != "" {
		return runas.Account{}
	}
	found := n.gpus.seen()
	return as.With(found.Groups(a.GPUs, n.showsGPUs(found)))
}

// openGuards resolves the automatic settings for job accounts and resource limits. If jobs run under other
// accounts, it creates a jobs directory that they can access.
func (n *Node) openGuards() error {
	fresh := guards.Guards{Limits: true}
	if n.accounts.who == RunAsAuto && runas.CanChange() {
		if _, _, err := runas.Range(); err == nil {
			fresh.RunAs = RunAsJob
		}
	}
	g, err := guards.Open(n.conf.DataDir, fresh)
	if err != nil {
		return err
	}
	if n.conf.Limits.Auto {
		n.conf.Limits.On = g.Limits
	}
	if n.accounts.who == RunAsAuto {
		if n.accounts.who = RunAsWorker; g.RunAs != "" && runas.CanChange() {
			n.accounts.who = g.RunAs
		}
	}
	if n.guards = g; !n.conf.Exec {
		return nil
	}
	g = n.followData(g)
	if n.accounts.who != RunAsWorker && g.Jobs == "" {
		if g.Jobs, err = workspace.MakeShared(n.conf.DataDir); err != nil {
			return err
		}
	}
	previous := g.Now
	if g.Now = n.accounts.who; g != n.guards {
		if err := g.Save(n.conf.DataDir); err != nil {
			return err
		}
	}
	n.guards = g
	switch {
	case n.accounts.who != RunAsWorker:
		n.log.Info("jobs do not run by the worker's account", slog.String("run_as", n.accounts.who), slog.String("directory", g.Jobs))
	case os.Geteuid() == 0:
		n.log.Warn("jobs run as root and can read everything on this host; use --run-as job to give each job its own account")
	}
	return n.openHomes(previous)
}
