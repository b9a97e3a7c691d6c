package worker

import (
	"cmp"
	"log/slog"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/homes"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/format/uidrange"
)

// This file implements the lasting accounts of RunAsUserAccount and RunAsLoginAccount.

const (
	// maxReportedAccounts keeps a registration within the control plane's size limit.
	maxReportedAccounts = 2000

	useJobAccounts = "use --run-as job (for the service, RUN_AS=job in /etc/entropy/worker.env)"
)

func hasLastingAccounts(mode string) bool {
	return mode == RunAsUserAccount || mode == RunAsLoginAccount
}

// setRange parses Config.UIDRange. It returns an error if jobs need those UIDs, and this host lacks them.
func (a *accounts) setRange(text string) (err error) {
	if a.uids, err = uidrange.Parse(text); err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "%v", err)
	}
	if hasLastingAccounts(a.who) && !uidrange.Mapped(a.uids) {
		return entropy.Errorf(entropy.CodeInvalid, "this container lacks the UIDs %s for users' accounts (see /proc/self/uid_map)", a.uids).
			WithHint("%s, or give every worker and entropy policy set a range that it has, such as --uid-range 40000-59999", useJobAccounts)
	}
	return nil
}

// openHomes opens the users' home directories, if jobs use them. The argument is the mode of the worker's previous start.
func (n *Node) openHomes(previous string) (err error) {
	dir := n.guards.Homes()
	if hasLastingAccounts(n.accounts.who) {
		n.log.Info("users have lasting accounts", slog.String("homes", dir), slog.String("uids", n.accounts.uids.String()))
		n.accounts.homes, err = homes.Open(homes.Config{Dir: dir, UIDs: n.accounts.uids, Limit: n.conf.HomeSize, Logger: n.log})
	} else if hasLastingAccounts(previous) {
		n.log.Warn("--run-as no longer gives lasting accounts, so jobs cannot use their earlier files; the home directories are kept", slog.String("homes", dir))
	}
	return err
}

// admit returns an error if a command cannot have its account here, or if it is unknown which that is. The error is
// transient, so the job waits for another worker or for the administrator.
func (a *accounts) admit(job *jobs.Assignment, worker entropy.WorkerID) error {
	if job.Spec.Handler != "" {
		return nil
	}
	if a.who == RunAsLoginAccount || a.who == RunAsSubmitter {
		if err := a.logins.of(job.Submitter).err; err != nil {
			return entropy.Errorf(entropy.CodeUnavailable, "%s%sits user's login cannot be looked up: %v", worker, reasons.AccountRefused, err)
		}
	}
	if a.homes == nil || a.loginOf(job).UID != 0 {
		return nil
	}
	if job.Account == nil {
		return entropy.Errorf(entropy.CodeUnavailable, "%s%sthe control plane allotted none: %s", worker, reasons.AccountRefused,
			cmp.Or(job.AccountError, "it gave no reason"))
	}
	if err := a.homes.Admit(*job.Account); err != nil {
		return entropy.Errorf(entropy.CodeUnavailable, "%s%s%v", worker, reasons.AccountRefused, err)
	}
	return nil
}

// useHome notes that a job is about to start, and returns any news about its home directory.
func (a *accounts) useHome(job *jobs.Assignment) string {
	if a.homes == nil || job.Account == nil {
		return ""
	}
	return a.homes.Use(*job.Account)
}

// describe sets the labels with which the worker reports its mode and asks for accounts, and returns the accounts for its
// registration.
func (a *accounts) describe(labels map[string]string, runsCommands bool) []jobs.Account {
	if delete(labels, uidrange.ModeLabel); runsCommands {
		labels[uidrange.ModeLabel] = a.who
	}
	if delete(labels, uidrange.Label); a.homes == nil {
		return nil
	}
	labels[uidrange.Label] = a.uids.String()
	list := a.homes.Recorded()
	return list[:min(len(list), maxReportedAccounts)]
}
