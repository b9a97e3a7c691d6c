package worker

import (
	"log/slog"
	"os"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/guards"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// By whose account jobs run, see [Config.RunAs]. Any other value is the name of an account.
const (
	RunAsWorker    = "worker"    // the worker's own
	RunAsJob       = "job"       // one that the job has for itself while it runs
	RunAsSubmitter = "submitter" // the one with the name of the person who submitted the job, if there is one; else as RunAsJob
	RunAsAuto      = "auto"      // RunAsJob if the worker may choose, and did not run jobs by its own account from this directory before
)

// accounts says by whose account each job runs at a worker.
type accounts struct {
	who    string // never RunAsAuto
	groups []int  // beside the account's own
	named  runas.Account

	mu     sync.Mutex
	people map[string]person
}

// person is what was last found out about somebody's account.
type person struct {
	runas.Account
	at time.Time
}

// accountTTL limits how long an account is cached, because group membership changes.
const accountTTL = time.Minute

// errNotRoot is why a worker cannot do what its owner wants.
func errNotRoot(who string) error {
	if runtime.GOOS != "linux" {
		return entropy.Errorf(entropy.CodeInvalid, "this operating system cannot run jobs under another account (%s)", who).
			WithHint("omit --run-as, and run the worker under a dedicated account")
	}
	return entropy.Errorf(entropy.CodeInvalid, "the worker must run as root to run jobs under another account (%s)", who).
		WithHint("start it as root, or without --run-as")
}

// newAccounts reads a value of Config.RunAs: one of the constants or a name, and groups
// after a colon.
func newAccounts(value string) (*accounts, error) {
	who, list, _ := strings.Cut(value, ":")
	a := &accounts{who: who, people: map[string]person{}}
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
	case RunAsJob, RunAsSubmitter:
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
			WithHint("use worker, job, submitter or an account name")
	case a.named.UID == os.Geteuid():
		a.who = RunAsWorker
	case a.named.UID == 0:
		return nil, errNotRoot(who)
	case !runas.CanChange():
		return nil, errNotRoot(who)
	}
	return a, nil
}

// of returns by whom a job runs.
func (a *accounts) of(job *entropy.Assignment) runas.Account {
	switch a.who {
	case RunAsWorker:
		return runas.Account{}
	case RunAsSubmitter:
		if p := a.person(job.Submitter); p.UID != 0 {
			return p.With(a.groups)
		}
	case RunAsJob:
	default:
		return a.named.With(a.groups)
	}
	return runas.Account{Own: true, Groups: a.groups}
}

// person returns the account of who submitted a job, or the zero Account if they have none
// here. A name at the control plane is never that of a system account.
func (a *accounts) person(submitter string) runas.Account {
	name, ok := rights.User(submitter)
	if !ok {
		return runas.Account{}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.people[name]
	if time.Since(p.at) < accountTTL {
		return p.Account
	}
	found, err := runas.Lookup(name)
	if err != nil || !found.IsPerson() {
		found = runas.Account{}
	}
	if len(a.people) > 1000 {
		clear(a.people)
	}
	a.people[name] = person{found, time.Now()}
	return found
}

// like returns an account with the rights of the one by which a job will run.
func (a *accounts) like(job *entropy.Assignment) runas.Account {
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

// accountOf returns by whom a job runs that starts now, with the groups that open its GPUs.
func (n *Node) accountOf(a *entropy.Assignment) runas.Account {
	as := n.accounts.of(a)
	if as.Worker() || a.Spec.Handler != "" {
		return runas.Account{}
	}
	found := n.gpus.seen()
	return as.With(found.Groups(a.GPUs, n.showsGPUs(found)))
}

// openGuards decides by whom jobs run, and makes sure that there is a place for them. It
// decides whether they have limits, too.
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
	if n.accounts.who != RunAsWorker && g.Jobs == "" {
		if g.Jobs, err = workspace.MakeShared(n.conf.DataDir); err != nil {
			return err
		}
	}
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
	return nil
}
