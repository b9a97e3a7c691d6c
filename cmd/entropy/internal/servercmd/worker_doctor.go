//go:build linux || darwin

package servercmd

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/actors/worker/device"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/host/systemd"
)

const workerDoctorLong = `Check which limits this machine's worker enforces on jobs: memory, CPU, processes, file
size, privileges, allowed commands, containers and GPUs. Each limit that is not enforced
comes with advice. It also reports whether cached inputs are mounted or copied.

The check starts a test process the same way as a job and has it exceed each limit. If no
worker is running, it tests a worker started from this shell, which may behave differently
from one started by systemd.

The exit code is 1 if the worker is suspended, is not connected to its control plane, or has
stopped although it has jobs or an enabled service, or if its supervisor does not respond.
A worker that hangs in another way appears as lost in entropy status.

Run it as the worker's user or as root. See docs/security/resource-limits.md.`

func workerDoctorCommand(a *cli.App) *cobra.Command {
	var data string
	c := &cobra.Command{Use: "doctor", Short: "Check which job limits this machine's worker enforces", Long: workerDoctorLong, Args: cli.Argument(0, 0, ""),
		Example: "  entropy worker doctor\n  sudo entropy worker doctor"}
	cli.DataVar(c.Flags(), &data, filepath.Join(a.DataDir(), "worker"), "the worker's data `DIR` (default: that of this host's service, or of entropy worker)")
	cli.HideDefault(c.Flags(), "data")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		x, err := fabric.ExamineWorker(ctx, data, nil)
		if err != nil {
			return err
		}
		all := slices.Concat(examineLimits(data, &x), examineGPUs(ctx, x.Rules), examineHost(data))
		if old := oldSupervisor(ctx, data, a.Version); old != "" {
			all = append(all, finding{"supervisor", levelWarn, old,
				"drain the worker, and resume it when its jobs have ended; an idle worker replaces its supervisor"})
		}
		all = append(all, examineNames(data, x.Trial.NameError)...)
		if !x.Running {
			if u, ok := systemd.Own(a.Env).UnitOf(data); ok {
				all[0].Advice = "start its service with: " + u.Manager.Advice("systemctl", "start", u.Name)
				if u.InUse() {
					all[0].Level = levelFail
					all[0].Advice = "read its log with " + u.Manager.Advice("journalctl", "-e -u", u.Name) + ", then " + all[0].Advice
					if mounts := u.Manager.AwaitedMounts(ctx); len(mounts) > 0 {
						all[0].Advice = "it waits for " + strings.Join(mounts, ", ") + "; if neither its data nor its jobs need that, run: " +
							u.Manager.Advice("systemctl", "start --job-mode=ignore-dependencies", u.Name)
					}
				}
			} else if hasSystemWorker(a) {
				all[0].Advice = "to check this host's service, run: sudo entropy worker doctor"
			}
		}
		if err := cli.List(a, all, findingsTable); err != nil || all[0].Level != levelFail {
			return err
		}
		return cli.Outcome{Code: cli.ExitError}
	})
}

// oldSupervisor describes a supervisor of another release that runs in a data directory, or returns "".
func oldSupervisor(ctx context.Context, data, version string) string {
	c, err := supervisor.Dial(ctx, filepath.Join(data, "worker-state"))
	if err != nil {
		return ""
	}
	defer c.Close()
	if h := c.Hello(); h.Version != version {
		return "its jobs run under the supervisor of release " + h.Version
	}
	return ""
}

// workerFinding reports whether the worker runs and is connected.
func workerFinding(data string, x *worker.Examination) finding {
	const subject, start = "worker", "start one with entropy worker, or select another with --data DIR"
	switch {
	case !x.Running && x.Rules != nil:
		return finding{subject, levelFail, "no worker is running in " + data + "; any jobs that it left continue, but are not reported", start}
	case !x.Running:
		return finding{subject, levelWarn, "no worker is running in " + data + "; these results apply to a worker started from this shell", start}
	case x.Rules == nil:
		return finding{subject, levelWarn, "running in " + data + ", but it has not reported its state yet", "try again in a few seconds, or read the worker's log"}
	case x.Rules.ContactError != "":
		return finding{subject, levelFail, "running in " + data + ", but not connected: " + x.Rules.ContactError,
			"check that the control plane runs and still has its data, and read the worker's log"}
	case x.Rules.Unfit != "":
		return finding{subject, levelWarn, "the worker in " + data + " is unfit and takes no jobs: " + x.Rules.Unfit, "fix that; it returns by itself"}
	}
	return finding{subject, levelOK, "running; data directory " + data, ""}
}

// examineLimits converts the results of a worker's self-test to findings.
func examineLimits(data string, x *worker.Examination) []finding {
	all := []finding{workerFinding(data, x), limitsFinding(x.Rules)}
	l, t := worker.Limits{On: true}, &x.Trial
	if x.Rules != nil {
		l = x.Rules.Limits
	}
	for _, c := range []struct {
		subject   string
		holds     bool
		does, can string // the message if the limit is enforced, and if it is not
	}{
		{"memory", t.Memory, "a job that exceeds its --mem is killed; other jobs are not affected",
			"--mem is not enforced, so a job can use all of the machine's memory"},
		{"processors", t.CPU, "a job gets its --cpus share when jobs compete for CPU", "--cpus is not enforced, so a job can starve other jobs of CPU"},
		{"processes", t.Processes, l.ProcessesWords(), "a job can start any number of processes"},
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
	all = append(all, filesFinding(l, t), rightsFinding(l, t), inputsFinding(t))
	if t.Loose {
		all = append(all,
			finding{"what a job leaves", levelWarn,
				"a process that leaves its job's process group may outlive the job, because this operating system cannot always trace it to the job",
				"run such jobs on Linux: add --require os=linux to entropy submit"})
	}
	if r := x.Rules; r != nil {
		all = append(all, commandsFinding(r), imagesFinding(r))
	}
	return all
}

// remedies holds the advice for each reason why cgroups are unavailable.
var remedies = map[supervisor.Lack]string{
	supervisor.LackSystem: "run jobs that need limits on Linux: add --require os=linux to entropy submit",
	supervisor.LackGroups: "boot with the kernel option systemd.unified_cgroup_hierarchy=1",
	supervisor.LackMixed:  "boot with the kernel option systemd.unified_cgroup_hierarchy=1",
	supervisor.LackMemory: "remove that option and reboot; on a Raspberry Pi, append cgroup_enable=memory to the line in /boot/firmware/cmdline.txt",
	supervisor.LackRights: "set Delegate=yes in the worker's systemd unit (see deploy/systemd), or without a unit run: " +
		"systemd-run --user --scope -p Delegate=yes entropy worker",
	supervisor.LackRoom: "set DelegateSubgroup=worker in the worker's systemd unit (needs systemd 254; see deploy/systemd)",
}

func limitsFinding(r *worker.Rules) finding {
	const subject = "limits"
	switch {
	case r == nil:
		return finding{subject, levelOK, "on, unless the worker is started with --limits off", ""}
	case !r.Limits.On:
		return finding{subject, levelWarn, "off: a job can use all of the machine's resources", "start the worker with --limits on"}
	}
	return finding{subject, levelOK, "on", ""}
}

func filesFinding(l worker.Limits, t *supervisor.Trial) finding {
	f := finding{"files", levelOK, "a job can write files of any size", ""}
	if l.On && l.FileSize > 0 {
		f.Finding = "a job can write files of at most " + human.Size(l.FileSize)
		switch {
		case !t.Found.FileSize:
			f = finding{f.Subject, levelWarn, "a job can write files of any size: the kernel did not enforce the limit", "see --max-file-size in entropy worker --help"}
		case !t.Found.Firm:
			f.Finding += ", but it can raise this limit itself unless the worker has CAP_SYS_RESOURCE"
		}
	}
	return f
}

func rightsFinding(l worker.Limits, t *supervisor.Trial) finding {
	const subject = "other rights"
	switch {
	case t.Tame || l.On && !l.Sudo && t.Found.Tame:
		return finding{subject, levelOK, "jobs cannot gain privileges through sudo or other setuid programs", ""}
	case l.On && l.Sudo:
		return finding{subject, levelOK, "jobs may use sudo and other setuid programs (--allow-sudo)", ""}
	}
	return finding{subject, levelWarn, "a job can use sudo and other setuid programs if its account is allowed to", ""}
}

// inputsFinding reports what a cached input costs each job, from the supervisor's test mount.
func inputsFinding(t *supervisor.Trial) finding {
	const subject, cost = "inputs", "each job copies its project once and its inputs twice, unless the file system has reflinks (XFS, Btrfs, APFS): "
	switch t.Mounts {
	case "shared":
		return finding{subject, levelOK, "large inputs and projects are mounted from the cache; a job with --checkpoint gets one copy", ""}
	case "private":
		return finding{subject, levelWarn, "actors and jobs in Docker copy their files, because the worker's mounts are private",
			"remove Protect* and Private* settings from the worker's systemd unit"}
	}
	return finding{subject, levelWarn, cost + t.MountError,
		"if inputs are large, run the worker as a system service on Linux 5.19 or later, with its data on ext4, XFS or Btrfs"}
}

func commandsFinding(r *worker.Rules) finding {
	if r.Allow == "" {
		return finding{"commands", levelOK, "no allowlist: a job can run anything that its account can",
			"restrict commands with --allow FILE (docs/security/allowlists.md)"}
	}
	if r.AllowProblem != "" {
		return finding{"commands", levelFail, "all commands are rejected: " + r.AllowProblem, "fix " + r.Allow}
	}
	return finding{"commands", levelOK, "restricted by the allowlist " + r.Allow, ""}
}

func imagesFinding(r *worker.Rules) finding {
	if r.RuntimeError != "" && r.RuntimeDown == "" {
		return finding{"images", levelWarn, r.RuntimeError, "fix that (docs/jobs/containers.md), or start the worker with --container-runtime none"}
	}
	if r.RuntimeDown != "" {
		return finding{"images", levelWarn, strings.TrimSuffix(r.RuntimeDown+" is not working: "+r.RuntimeError, ": "), alarms.RuntimeHint(r.RuntimeDown)}
	}
	if r.Containers == "" {
		return finding{"images", levelOK, "not supported: no working container runtime was found, or it is disabled", ""}
	}
	return finding{"images", levelOK, "run by " + r.Containers, ""}
}

// examineGPUs reports the GPUs of the worker, whose rules may be nil. It also queries the driver, which may have failed
// since the worker's last check.
func examineGPUs(ctx context.Context, r *worker.Rules) []finding {
	var names, problems []string
	if r != nil {
		for _, d := range r.Devices {
			if names = append(names, d.String()); d.Fault != "" {
				problems = append(problems, d.String()+": "+d.Fault)
			}
		}
		if len(problems) == 0 && r.GPUProblem != "" {
			problems = []string{r.GPUProblem}
		}
	}
	problem := strings.Join(problems, "; ")
	if problem == "" {
		problem = driverProblem(ctx)
	}
	switch {
	case problem != "":
		return []finding{{"GPUs", levelWarn, problem, "fix that; after a kernel update, the driver may need to be rebuilt (docs/jobs/gpus.md)"}}
	case r == nil:
		return nil
	case len(names) == 0:
		return []finding{{"GPUs", levelOK, "none", ""}}
	}
	return []finding{{"GPUs", levelOK, strings.Join(names, ", ") + "; a job is shown only the GPUs it requested, but access to the others is not blocked", ""}}
}

// driverProblem returns why the machine's GPUs cannot be listed, or "".
func driverProblem(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	answer := make(chan string, 1)
	go func() { // a program that hangs in the driver cannot be killed
		finder := device.Finder{Getenv: func(string) (string, bool) { return "", false }} // this shell's selection is not the worker's
		if found, err := finder.Find(ctx); err != nil {
			answer <- err.Error()
		} else {
			answer <- found.Doubt()
		}
	}()
	select {
	case problem := <-answer:
		return problem
	case <-ctx.Done():
		return "nvidia-smi does not answer"
	}
}
