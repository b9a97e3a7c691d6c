package servercmd

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/fleetcmd"
)

// finding is what the doctor says of one thing.
type finding struct {
	Subject string `json:"subject"`
	Level   string `json:"level"` // ok, warn, fail
	Finding string `json:"finding"`
	Advice  string `json:"advice,omitempty"` // the next command; "" when all is well
}

// The levels of a finding. Warn may wait; with fail something does not work now.
const (
	levelOK   = "ok"
	levelWarn = "warn"
	levelFail = "fail"
)

const doctorLong = `Look at this host's data directory and at the control plane, and say in a line each
what is well, what should be looked at, and what does not work, with the command
that comes next.

On a control plane's own host it looks at the data directory, its journal, the room
on its disk, and whether another control plane has taken over; of a worker there, by whose
account jobs run. Of the control plane,
wherever it is: that it answers and knows the credential, that its disk is not full,
that its clock is settled (until it is, no schedule, delay or deadline acts), that its
bus carries actions and facts, that workers are there, versions and this machine's clock. It changes nothing.
entropy net check looks further into the network, entropy verify into the journal.

Exit code 1: something failed.`

func doctorCommand(a *cli.App) *cobra.Command {
	var data string
	c := &cobra.Command{Use: "doctor", Short: "Say what is well, what is not, and what to do about it", Long: doctorLong, Args: cli.Argument(0, 0, "")}
	cli.DataVar(c.Flags(), &data, a.DataDir(), "data `DIR` of a control plane on this host (default: as for entropy control)")
	cli.HideDefault(c.Flags(), "data")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		all := []finding{{"program", levelOK, fmt.Sprintf("entropy %s (%s, %s/%s)", a.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH), ""}}
		all = append(all, examineData(ctx, data)...)
		all = append(all, examineJobs(data)...)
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

func findingsTable(all []finding) *cli.Table {
	t := new(cli.Table)
	t.Row("", "SUBJECT", "FINDING")
	for _, f := range all {
		t.Row(f.Level, f.Subject, cli.Printable(f.Finding))
		if f.Advice != "" {
			t.Row("", "", "-> "+cli.Printable(f.Advice))
		}
	}
	return t
}

// failure is the finding of an error, with its hint for advice.
func failure(subject string, err error) finding {
	message, hint := cli.Describe(err)
	return finding{subject, levelFail, message, cmp.Or(hint, "entropy --help")}
}

// examineServer asks the control plane. What it cannot answer fails once.
func examineServer(ctx context.Context, a *cli.App) []finding {
	const subject = "control plane"
	service, err := a.Connect()
	if err != nil {
		return []finding{failure(subject, err)}
	}
	status, err := service.Status(ctx)
	if err != nil {
		return []finding{failure(subject, err)}
	}
	out := []finding{{subject, levelOK, fmt.Sprintf("answers; version %s, at %s, up for %s", cli.Dash(status.Version), entropy.Position{Epoch: status.Epoch, Seq: status.Seq}, cli.Age(&status.StartedAt, a.Now())), ""}}
	out = append(out, examineStatus(&status)...)
	workers, err := service.Workers(ctx)
	if err != nil {
		return append(out, failure("workers", err))
	}
	out = append(out, examineWorkers(workers), versionFinding(a.Version, status.Version, workers))
	out = append(out, examineAnalyzer(ctx, service)...)
	out = append(out, examineAuthority(ctx, service, a.Now())...)
	asked := a.Now()
	if known, err := fleetcmd.MembersOf(ctx, service); err == nil {
		out = append(out, warnings(fleetcmd.CheckClock(known.Now, asked, a.Now().Sub(asked)))...)
	}
	return out
}

// examineStatus says what the control plane says of itself.
func examineStatus(s *entropy.Status) []finding {
	disk, clock := finding{"its journal", levelOK, "takes what comes", ""}, finding{"its clock", levelOK, "settled", ""}
	if s.ReadOnly {
		disk = finding{disk.Subject, levelFail, "read-only: the disk of the control plane is full, and nothing is accepted until it has room again",
			"free space on its host; it goes on by itself"}
	}
	if s.ClockUnsettled {
		clock = finding{clock.Subject, levelFail, "unsettled: no schedule, delay or deadline acts",
			"on its host: timedatectl status; once the clock is right and has been stable for 60 s, all goes on by itself"}
		for _, alarm := range s.Alarms {
			if strings.Contains(alarm, "clock") {
				clock.Finding = "unsettled: " + alarm
			}
		}
	}
	all := []finding{disk, clock, examineBus(s)}
	for _, alarm := range s.Alarms {
		if strings.HasPrefix(alarm, "ClickHouse") {
			all = append(all, finding{"ClickHouse", levelWarn, alarm, "start it, or correct --clickhouse; what waits is sent by itself, and docs/analysis/ledger.md says what it costs"})
		}
	}
	return all
}

// examineBus says whether NATS carries actions and facts.
func examineBus(s *entropy.Status) finding {
	const subject = "bus"
	b := s.Bus
	if b == nil {
		return finding{subject, levelOK, "none: actions come by the API alone", ""}
	}
	where, advice := "the NATS server at "+b.Address, "start it, or correct --nats and its credential"
	if b.Embedded {
		where, advice = "the embedded NATS server", "the control plane's log says more; is there room on its disk, and may DIR/nats be written? it is started again by itself"
	}
	for _, r := range s.Relays {
		if r.Sink == "bus" && b.Problem == "" && r.Problem != "" {
			return finding{subject, levelWarn, fmt.Sprintf("%s lacks %d facts: %s", where, r.Lag, r.Problem), advice}
		}
	}
	switch {
	case !b.Connected:
		return finding{subject, levelFail, "no action reaches an executor since " + b.Since.UTC().Format(time.RFC3339) + ": " + b.Problem, advice}
	case b.Problem != "":
		return finding{subject, levelFail, where + " carries nothing: " + b.Problem, advice}
	}
	return finding{subject, levelOK, where + " carries actions and facts", ""}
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
		return finding{"workers", levelWarn, "none takes work (" + text + ")", "entropy worker starts one; entropy workers says which are drained or in quarantine"}
	case n[string(entropy.WorkerLost)] > 0:
		return finding{"workers", levelWarn, text, "entropy workers names the lost ones; entropy net check says what keeps them away"}
	}
	return finding{"workers", levelOK, text, ""}
}

// versionFinding compares this program with the control plane and its workers.
func versionFinding(ours, theirs string, workers []entropy.WorkerInfo) finding {
	other := warnings(fleetcmd.CheckVersions(theirs, workers))
	switch {
	case theirs != ours:
		return finding{"versions", levelWarn, fmt.Sprintf("this program is %s, the control plane %s", ours, cli.Dash(theirs)), "install the newer of the two in both places"}
	case len(other) > 0:
		return finding{"versions", levelWarn, fmt.Sprintf("%d workers run another version than the control plane", len(other)), "entropy net check names them"}
	}
	return finding{"versions", levelOK, "all alike", ""}
}

// warnings are the findings of network checks.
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

// plural formats a count with its noun, as in "1 slot" or "4 slots".
func plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}
