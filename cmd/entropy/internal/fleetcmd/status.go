package fleetcmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/jobcmd"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

func statusCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "status [JOB]",
		Short: "Show the status of the cluster, or of a job",
		Long:  "Show the status of the cluster and what needs attention. With JOB, show that job, as entropy job does.",
		Args:  cli.Argument(0, 1, "JOB"),
	}
	return a.Command(c, func(ctx context.Context, args []string) error {
		if len(args) == 1 {
			return jobcmd.ShowJob(ctx, a, args[0])
		}
		client, err := a.Connect()
		if err != nil {
			return err
		}
		s, err := client.Status(ctx)
		if err != nil {
			return err
		}
		report := statusReport{s, attention(ctx, client, &s)}
		return a.One(report, func() error { return drawStatus(a, &s, &report.Attention) })
	})
}

// statusReport is the output of status.
type statusReport struct {
	entropy.Status
	Attention service.Attention `json:"attention"`
}

func drawStatus(a *cli.App, s *entropy.Status, needs *service.Attention) error {
	t := new(cli.Table)
	t.Row("Version", cli.Dash(s.Version))
	t.Row("Cluster", cli.Dash(s.ClusterID))
	t.Row("Position", entropy.Position{Epoch: s.Epoch, Seq: s.Seq}.String())
	t.Row("Up", cli.Age(&s.StartedAt, a.Now()))
	t.Row("Jobs", JobCounts(s.Jobs))
	t.Row("Workers", cli.Counts(s.Workers))
	if row := remedyRows[s.Remedies]; row != "" {
		t.Row("Remedies", row)
	}
	t.Row("Disk", diskRow(s.Disk))
	if s.FileStore != nil {
		t.Row("File store", diskRow(s.FileStore))
	}
	for _, x := range s.Savings {
		t.Row("Can free", human.Size(x.Bytes)+" with: "+cli.Printable(x.Command))
	}
	if len(s.ActorHistory) > 0 {
		t.Row("Actor history", actorHistoryRow(s.ActorHistory))
	}
	t.Row("Backup", backupRow(s.Backup, a.Now()))
	if s.Failover != nil {
		t.Row("Failover", cli.FailoverText(s.Failover))
		if s.Failover.Warning != "" {
			t.Row("Warning", cli.Printable(s.Failover.Warning))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Settings)) {
		t.Row("Setting", cli.Printable(name+": "+s.Settings[name]))
	}
	t.Row("Bus", busRow(s.Bus, a.Now()))
	for _, r := range s.Relays {
		t.Row("Outbox", relayRow(&r))
	}
	t.Row("Dead letters", fmt.Sprintf("%d (entropy dlq ls), %d from external sources (entropy ledger dead ls)", s.DeadLetters, s.DeadItems))
	t.Row("Since start", cli.Counts(s.Counters))
	if s.ReadOnly {
		t.Row("Read-only", "yes: the disk is full, so changes are rejected until space is freed")
	}
	if err := t.Write(a.Stdout); err != nil {
		return err
	}
	for _, line := range attentionLines(needs, len(needs.Concerns)) {
		a.Printf("%s\n", line)
	}
	return nil
}

var remedyRows = map[string]string{
	service.RemediesOn:      "on",
	entropy.RemediesSuggest: "only suggested (entropy suggestions); to apply them automatically: entropy policy set --remedies on",
	service.RemediesOff:     "off: the analyzer or the rules are disabled, or the rule file has no remedies",
}

// diskRow formats the disk's free space and its trend.
func diskRow(d *service.DiskStatus) string {
	if d == nil {
		return "-"
	}
	line := human.Size(d.Free) + " of " + human.Size(d.Total) + " free"
	if d.PerDay > 0 {
		line += ", " + "shrinking by " + human.Size(d.PerDay) + " per day"
	}
	if d.FullAt != nil {
		line += ", full on " + d.FullAt.Format(time.DateOnly)
	}
	return line
}

// actorHistoryRow suggests a retention rule for the kind of actors with the largest history, given the sizes by kind.
func actorHistoryRow(sizes map[string]int64) string {
	largest, total := "", int64(0)
	for _, kind := range slices.Sorted(maps.Keys(sizes)) {
		if total += sizes[kind]; sizes[kind] > sizes[largest] {
			largest = kind
		}
	}
	return fmt.Sprintf("about %s with no retention rule; to keep the states and 7 days of history: entropy retention set --label %s=%s --jobs 7d",
		human.Size(total), jobs.LabelKind, cli.Printable(largest))
}

// backupRow formats the age and state of the last backup.
func backupRow(b *service.BackupStatus, now time.Time) string {
	switch {
	case b == nil:
		return "none yet (entropy backup --to LOCATION)"
	case b.At == nil && b.Problem == "":
		return "none by this control plane yet, to " + cli.Printable(b.Place)
	case b.At == nil:
		return "no successful backup to " + cli.Printable(b.Place)
	}
	state := "verified"
	if b.VerifiedAt == nil {
		state = "not verified"
	}
	row := fmt.Sprintf("%s ago, %s, %s, to %s", cli.Age(b.At, now), state, human.Size(b.Bytes), cli.Printable(b.Place))
	if b.Interval == 0 {
		row += "; no further backup is scheduled"
	}
	return row
}

// busRow formats the state of the NATS bus.
func busRow(b *service.BusStatus, now time.Time) string {
	if b == nil {
		return "none"
	}
	kind, state := "external", "connected"
	if b.Embedded {
		kind = "embedded"
	}
	if !b.Connected {
		state = "NOT connected"
	}
	line := fmt.Sprintf("%s, %s for %s at %s", kind, state, cli.Age(&b.Since, now), cli.Dash(cli.Printable(b.Address)))
	if b.MaxBytes > 0 && (len(b.Streams) > 0 || b.Problem == "") {
		line += fmt.Sprintf(", %s of %s stored", human.Size(int64(b.Bytes)), human.Size(b.MaxBytes))
	}
	for _, s := range b.Streams {
		if s.Rebuilding {
			line += ", " + s.Name + " is being rebuilt"
		}
	}
	return line
}

// relayRow formats how far a destination of the journal's events, such as the NATS bus, lags behind the journal.
func relayRow(r *service.RelayStatus) string {
	line := r.Sink + ": up to date"
	if r.Lag > 0 {
		line = fmt.Sprintf("%s: %d events behind, for %.1f s", r.Sink, r.Lag, r.LagSeconds)
	}
	if r.Problem != "" {
		line += ": " + cli.Printable(r.Problem)
	}
	return line
}

// JobCounts formats the nonzero job counts by state, in lifecycle order.
func JobCounts(counts map[entropy.State]int64) string {
	var parts []string
	for _, state := range entropy.States {
		if n := counts[state]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, state))
		}
	}
	return cli.Dash(strings.Join(parts, ", "))
}
