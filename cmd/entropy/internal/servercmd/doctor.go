package servercmd

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/fleetcmd"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// finding is the result of one doctor check.
type finding struct {
	Subject string `json:"subject"`
	Level   string `json:"level"` // ok, warn, fail
	Finding string `json:"finding"`
	Advice  string `json:"advice,omitempty"` // suggested fix, if any
}

// Finding levels. A warning is not urgent; a failure means that something is broken now.
const (
	levelOK   = "ok"
	levelWarn = "warn"
	levelFail = "fail"
)

const doctorLong = `Check the local data directory and the control plane. Each finding is marked ok, warn or
fail, and problems come with advice. The command changes nothing.

On the control plane's host it checks the data directory, the journal, free disk space, and
whether another control plane has taken over. If a worker runs there, it reports which
account runs the jobs.

From any host it checks that the control plane responds and accepts your token, that its
disk is not full, that its clock is stable (schedules, delays and deadlines wait until it
is), and that its message bus works. It also checks the workers, their versions and this
machine's clock, and reports jobs that no worker can run.

For more detail, use entropy net check (network) and entropy verify (journal).
The exit code is 1 if any check fails.`

func doctorCommand(a *cli.App) *cobra.Command {
	var data string
	c := &cobra.Command{Use: "doctor", Short: "Diagnose problems with the installation", Long: doctorLong, Args: cli.Argument(0, 0, "")}
	cli.DataVar(c.Flags(), &data, a.DataDir(), "data `DIR` of the local control plane (default: that of this host's service, or of entropy control)")
	cli.HideDefault(c.Flags(), "data")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		all := []finding{{"program", levelOK, fmt.Sprintf("entropy %s (%s, %s/%s)", a.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH), ""}}
		all = append(all, examineData(ctx, a, data)...)
		jobs := examineJobs(data)
		if len(jobs) == 0 && !c.Flags().Changed("data") {
			if dir, err := a.Finder().WorkerDir(); err != nil {
				jobs = []finding{failure("worker", err)}
			} else {
				jobs = examineJobs(dir)
			}
		}
		all = append(all, jobs...)
		askPrimaryOf(a, data)
		all = append(all, examineServer(ctx, a)...)
		if err := cli.List(a, all, findingsTable); err != nil {
			return err
		}
		for _, f := range all {
			if f.Level == levelFail {
				return cli.Outcome{Code: cli.ExitError}
			}
		}
		return nil
	})
}

// askPrimaryOf points the command at the control plane that the standby in dir follows, unless the user has chosen a
// server or a token.
func askPrimaryOf(a *cli.App, dir string) {
	login, _ := a.Finder().Login() // a damaged login chooses nothing
	chosen := cmp.Or(a.Global.Server, a.Global.TokenFile, a.Env("ENTROPY_SERVER"), a.Env("ENTROPY_TOKEN"), a.Env("ENTROPY_TOKEN_FILE"), login.Server)
	if primary := connect.PrimaryOf(dir); primary != "" && chosen == "" {
		a.Global.Server, a.Global.TokenFile = primary, filepath.Join(dir, connect.AdminTokenFile)
	}
}

// subjectTitles maps subjects to clearer names for text output. JSON output keeps the original subjects, which
// scripts depend on.
var subjectTitles = map[string]string{
	"its journal": "journal writes", "its clock": "server clock", "authority": "CA", "history": "failover", "jobs' account": "job account",
	"processors": "CPU", "other rights": "privileges", "what a job leaves": "stray processes",
}

func findingsTable(all []finding) *cli.Table {
	t := new(cli.Table)
	t.Row("", "SUBJECT", "FINDING")
	for _, f := range all {
		t.Row(f.Level, cmp.Or(subjectTitles[f.Subject], f.Subject), cli.Printable(f.Finding))
		if f.Advice != "" {
			t.Row("", "", "-> "+cli.Printable(f.Advice))
		}
	}
	return t
}

// failure converts err to a failed finding, using its hint as the advice.
func failure(subject string, err error) finding {
	message, hint := cli.Describe(err)
	return finding{subject, levelFail, message, cmp.Or(hint, "entropy --help")}
}

// examineServer runs the checks that query the control plane. If it is unreachable, there is a single failure.
func examineServer(ctx context.Context, a *cli.App) []finding {
	const subject = "control plane"
	service, err := a.Connect()
	if err != nil {
		return []finding{failure(subject, err)}
	}
	status, err := service.Status(ctx)
	if err != nil {
		return []finding{failure(subject, a.WithServiceAdvice(err))}
	}
	out := []finding{{subject, levelOK, fmt.Sprintf("reachable; version %s, position %s, up for %s",
		cli.Dash(status.Version), entropy.Position{Epoch: status.Epoch, Seq: status.Seq}, cli.Age(&status.StartedAt, a.Now())), ""}}
	out = append(out, examineStatus(&status)...)
	workers, err := service.Workers(ctx)
	if err != nil {
		return append(append(out, examineAlarms(&status, out)...), failure("workers", err))
	}
	out = append(out, cmp.Or(examineListen(&status), examineWorkers(workers)))
	out = append(out, versionFinding(a.Version, status.Version, workers))
	out = append(out, examineCopies(workers)...)
	out = append(out, examineModes(workers)...)
	out = append(out, examinePower(workers)...)
	out = append(out, examineAnalyzer(ctx, service)...)
	out = append(out, examineAlarms(&status, out)...)
	out = append(out, examineConcerns(ctx, service)...)
	out = append(out, examineAuthority(ctx, service, a.Now())...)
	asked := a.Now()
	if known, err := service.Members(ctx); err == nil {
		out = append(out, warnings(fleetcmd.CheckClock(known.Now, asked, a.Now().Sub(asked)))...)
	}
	return out
}

// examineStatus derives findings from the control plane's status.
func examineStatus(s *entropy.Status) []finding {
	disk, clock := finding{"its journal", levelOK, "accepting writes", ""}, finding{"its clock", levelOK, "settled", ""}
	if s.ReadOnly {
		disk = finding{disk.Subject, levelFail, "read-only: the control plane's disk is full, so it rejects all changes",
			"free disk space on the control plane's host; it resumes automatically"}
	}
	if s.ClockUnsettled {
		clock = finding{clock.Subject, levelFail, "unsettled: schedules, delays and deadlines are paused",
			"run timedatectl status on the control plane's host; everything resumes once the clock has been correct and stable for 60s"}
		for _, alarm := range s.AlarmDetails {
			if alarm.Kind == alarms.ClockUnsettled {
				clock.Finding = "unsettled: " + alarms.Line(alarm)
			}
		}
	}
	all := []finding{disk, clock, examineBus(s), examineBackup(s, time.Now())}
	if s.Failover != nil {
		all = append(all, examineFailover(s.Failover))
	}
	return all
}

// examineBus checks that NATS is delivering actions and events.
func examineBus(s *entropy.Status) finding {
	const subject = "bus"
	b := s.Bus
	if b == nil {
		return finding{subject, levelOK, "disabled: actions can be requested only through the API", ""}
	}
	where, advice := "the NATS server at "+b.Address, "start the NATS server, or fix --nats and its credentials"
	if b.Connected {
		advice = "check the NATS server's log, its free disk space and its JetStream limits"
	}
	if b.Embedded {
		where, advice = "the embedded NATS server",
			"check the control plane's log, its free disk space, and that nats/ in its data directory is writable; the server restarts automatically"
	}
	for _, r := range s.Relays {
		if r.Sink == "bus" && b.Problem == "" && r.Problem != "" {
			return finding{subject, levelWarn, fmt.Sprintf("%s is %d events behind: %s", where, r.Lag, r.Problem), advice}
		}
	}
	switch {
	case !b.Connected:
		return finding{subject, levelFail, "no action has reached an executor since " + b.Since.UTC().Format(time.RFC3339) + ": " + b.Problem, advice}
	case b.Problem != "":
		return finding{subject, levelFail, where + " is not delivering messages: " + b.Problem, advice}
	}
	return finding{subject, levelOK, where + " is delivering actions and events", ""}
}

// examineListen reports the workers that a missing --listen has cut off. It returns the zero value if there are none.
func examineListen(s *entropy.Status) finding {
	for _, a := range s.AlarmDetails {
		if a.Kind == alarms.LoopbackOnly {
			return finding{"workers", levelWarn, a.Text, a.Hint}
		}
	}
	return finding{}
}

func examineWorkers(workers []entropy.WorkerInfo) finding {
	n := map[string]int{}
	for i := range workers {
		w := &workers[i]
		n[string(w.State)]++
		if w.Schedulable() {
			n["ready"]++
		}
	}
	text := cli.Counts(n)
	switch {
	case n["ready"] == 0:
		return finding{"workers", levelWarn, "no worker is accepting jobs (" + text + ")",
			"start one with entropy worker, or look for unfit, drained and quarantined workers with entropy worker ls"}
	case n[string(jobs.WorkerLost)] > 0:
		return finding{"workers", levelWarn, text, "list the lost workers with entropy worker ls, and check the network with entropy net check"}
	}
	return finding{"workers", levelOK, text, ""}
}

// examineAlarms reports each alarm, except those that one of the earlier findings describes.
func examineAlarms(s *entropy.Status, earlier []finding) (out []finding) {
	for _, a := range s.AlarmDetails {
		t := alarms.TraitsOf(a.Kind)
		f := findingOf(t, a.Text, a.Hint)
		if !t.Standing || !slices.ContainsFunc(earlier, func(x finding) bool {
			return (x.Subject == t.Check || x.Subject == t.Check+" "+a.Subject) && (x.Level == f.Level || x.Level == levelFail)
		}) {
			out = append(out, f)
		}
	}
	return out
}

// examineConcerns reports the open problems that are no alarms of the status, such as jobs that no worker can run.
func examineConcerns(ctx context.Context, service cli.Client) (out []finding) {
	a, err := service.Attention(ctx)
	if err != nil {
		return []finding{findingOf(alarms.TraitsOf(alarms.Never), "not checked: "+entropy.AsError(err).Message, "")}
	}
	for i := range a.Concerns {
		if c := &a.Concerns[i]; alarms.TraitsOf(string(c.Kind)).Concern {
			out = append(out, findingOf(alarms.TraitsOf(string(c.Kind)), c.Title+": "+c.Detail, ""))
		}
	}
	return out
}

func findingOf(t alarms.Traits, text, hint string) finding {
	f := finding{t.Check, levelWarn, text, cmp.Or(hint, t.Advice)}
	if t.Fails {
		f.Level = levelFail
	}
	return f
}

// examineCopies reports each worker whose key is also in use on a second host.
func examineCopies(workers []entropy.WorkerInfo) (out []finding) {
	for i := range workers {
		w := &workers[i]
		for _, c := range w.Copies {
			out = append(out, finding{"identity", levelWarn, fmt.Sprintf("worker %s runs on %s, and a copy on %s was refused", w.ID, w.Host(), c), c.CopyAdvice()})
		}
	}
	return out
}

// versionFinding compares the versions of this client, the control plane and the workers.
func versionFinding(ours, theirs string, workers []entropy.WorkerInfo) finding {
	other := warnings(fleetcmd.CheckVersions(theirs, workers))
	switch {
	case theirs != ours:
		return finding{"versions", levelWarn,
			fmt.Sprintf("this client is version %s, but the control plane is %s", ours, cli.Dash(theirs)), "upgrade the older of the two"}
	case len(other) > 0:
		return finding{"versions", levelWarn, fmt.Sprintf("the control plane's version differs from that of %s",
			human.Count(len(other), "worker")), "list them with entropy net check"}
	}
	return finding{"versions", levelOK, "all the same", ""}
}

// warnings converts network checks to findings. Failed checks become warnings.
func warnings(checks []fleetcmd.Check) (out []finding) {
	for _, c := range checks {
		level := levelOK
		if !c.OK {
			level = levelWarn
		}
		out = append(out, finding{c.Subject, level, c.Finding, c.Advice})
	}
	return out
}

// examineFailover reports whether a standby could take over now.
func examineFailover(f *core.FailoverStatus) finding {
	if f.Ready && f.Warning != "" {
		return finding{"its failover", levelWarn, cli.FailoverText(f), cli.Printable(f.Warning)}
	}
	if f.Ready {
		return finding{"its failover", levelOK, cli.FailoverText(f), ""}
	}
	return finding{"its failover", levelFail, cli.FailoverText(f), "check the log of that host; see docs/operations/failover.md"}
}
