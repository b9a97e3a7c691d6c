//go:build linux || darwin

package servercmd

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
)

const workerDoctorLong = `Say what holds the jobs of this machine's worker, in a line each: memory, processors,
processes, files, the rights of other users, what may run, containers, GPUs. What does
not hold them comes with what to do about it.

It starts a process in the way in which jobs are started, has it break each limit, and
says what came of it. Where no worker runs, it tries what would hold the jobs of one
that you start from here: that may differ from one that systemd starts.

Ask as the user of the worker, or as root. docs/security/resource-limits.md says more.`

func workerDoctorCommand(a *cli.App) *cobra.Command {
	var data string
	c := &cobra.Command{Use: "doctor", Short: "Say what holds the jobs of this machine's worker, and what does not", Long: workerDoctorLong, Args: cli.Argument(0, 0, ""),
		Example: "  entropy worker doctor\n  sudo entropy worker doctor --data /var/lib/entropy-worker"}
	cli.DataVar(c.Flags(), &data, filepath.Join(a.DataDir(), "worker"), "data `DIR` of the worker (default: as for entropy worker and entropy up)")
	cli.HideDefault(c.Flags(), "data")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		x, err := fabric.ExamineWorker(ctx, data, nil)
		if err != nil {
			return err
		}
		return cli.List(a, examineLimits(data, &x), findingsTable)
	})
}

// examineLimits says what an examination of a worker has found.
func examineLimits(data string, x *worker.Examination) []finding {
	first := finding{"worker", levelOK, "it runs; its data is in " + data, ""}
	if !x.Running {
		first = finding{"worker", levelWarn, "none runs on " + data + "; this would hold the jobs of one that you start from here", "entropy worker starts one; --data DIR names another"}
	}
	all := []finding{first, limitsFinding(x.Rules)}
	l, t := worker.Limits{On: true}, &x.Trial
	if x.Rules != nil {
		l = x.Rules.Limits
	}
	for _, c := range []struct {
		subject   string
		holds     bool
		does, can string // what it does where it holds, and what a job can do where it does not
	}{
		{"memory", t.Memory, "a job that takes more than its --mem is ended, and nobody else", "a job can take all the memory of the machine, whatever its --mem"},
		{"processors", t.CPU, "a job has what its --cpus says while others want them too", "a job can keep the processors from others, whatever its --cpus"},
		{"processes", t.Processes, l.ProcessesWords(), "a job can start as many as the machine has room for"},
	} {
		f := finding{c.subject, levelWarn, c.can, ""}
		switch {
		case !l.On:
		case c.holds:
			f.Level, f.Finding = levelOK, c.does
		default:
			f.Finding, f.Advice = c.can+": "+t.Why, remedies[t.Lack]
		}
		all = append(all, f)
	}
	all = append(all, filesFinding(l, t), rightsFinding(l, t))
	if t.Loose {
		all = append(all, finding{"what a job leaves", levelWarn, "a process that leaves its job's group may go on after the job: this system hands it to nobody, and does not always show whose it was", "have such jobs run on Linux: entropy submit --require os=linux"})
	}
	if r := x.Rules; r != nil {
		all = append(all, commandsFinding(r), imagesFinding(r), gpusFinding(r))
	}
	return all
}

// remedies say what to do about what control groups lack.
var remedies = map[supervisor.Lack]string{
	supervisor.LackSystem: "have jobs that need limits run on Linux: entropy submit --require os=linux",
	supervisor.LackGroups: "start the machine with the kernel's option systemd.unified_cgroup_hierarchy=1",
	supervisor.LackMixed:  "start the machine with the kernel's option systemd.unified_cgroup_hierarchy=1",
	supervisor.LackRights: "Delegate=yes in the worker's unit, as in deploy/systemd; without a unit: systemd-run --user --scope -p Delegate=yes entropy worker",
	supervisor.LackRoom:   "DelegateSubgroup=worker in the worker's unit (systemd 254), as in deploy/systemd",
}

func limitsFinding(r *worker.Rules) finding {
	const subject = "limits"
	switch {
	case r == nil:
		return finding{subject, levelOK, "on, unless you start it with --limits off", ""}
	case !r.Limits.On:
		return finding{subject, levelWarn, "off: a job may use all that the machine has", "start the worker with --limits on"}
	}
	return finding{subject, levelOK, "on", ""}
}

func filesFinding(l worker.Limits, t *supervisor.Trial) finding {
	f := finding{"files", levelOK, "a job can write files of any size", ""}
	if l.On && l.FileSize > 0 {
		f.Finding = "a job can write files of at most " + cli.Size(l.FileSize)
		switch {
		case !t.Found.FileSize:
			f = finding{f.Subject, levelWarn, "a job can write files of any size: the kernel did not hold the limit", "entropy worker --help says more of --max-file-size"}
		case !t.Found.Firm:
			f.Finding += ", unless it lifts that limit itself: only a worker with CAP_SYS_RESOURCE can forbid that"
		}
	}
	return f
}

func rightsFinding(l worker.Limits, t *supervisor.Trial) finding {
	const subject = "other rights"
	switch {
	case t.Tame || l.On && !l.Sudo && t.Found.Tame:
		return finding{subject, levelOK, "no program of a job gets those of another user, as by sudo", ""}
	case l.On && l.Sudo:
		return finding{subject, levelOK, "jobs may use sudo and its like: --allow-sudo", ""}
	}
	return finding{subject, levelWarn, "a job can use sudo and its like, if its account may", ""}
}

func commandsFinding(r *worker.Rules) finding {
	if r.Allow == "" {
		return finding{"commands", levelOK, "all that its account may run", "--allow FILE names those that jobs may (docs/security/allowlists.md)"}
	}
	if r.AllowProblem != "" {
		return finding{"commands", levelFail, "none: " + r.AllowProblem, "correct " + r.Allow}
	}
	return finding{"commands", levelOK, "those that " + r.Allow + " allows", ""}
}

func imagesFinding(r *worker.Rules) finding {
	if r.Containers == "" {
		return finding{"images", levelOK, "none: no container runtime works here, or it is switched off", ""}
	}
	return finding{"images", levelOK, r.Containers + " runs them", ""}
}

func gpusFinding(r *worker.Rules) finding {
	names := make([]string, 0, len(r.Devices))
	for _, d := range r.Devices {
		names = append(names, d.String())
	}
	if len(names) == 0 {
		return finding{"GPUs", levelOK, "none", ""}
	}
	return finding{"GPUs", levelOK, strings.Join(names, ", ") + "; a job is shown those that it asked for, and is not kept from the others", ""}
}
