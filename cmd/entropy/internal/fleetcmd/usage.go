package fleetcmd

import (
	"cmp"
	"context"
	"encoding/csv"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const usageLong = `Report the CPU and GPU hours that jobs reserved in a period, how much of them they used, how
many were lost to failures, and how long jobs waited. Pruned jobs are included. The period is
counted in whole hours. A user sees only their own tenant.`

func usageCommand(a *cli.App) *cobra.Command {
	var q service.UsageQuery
	var since, until string
	var asCSV bool
	c := &cobra.Command{Use: "usage", Short: "Report CPU and GPU hours by user, tenant, queue or worker", Long: usageLong, Args: cli.Argument(0, 0, ""),
		Example: "  entropy usage --by worker --since 7d\n  entropy usage --since 2026-01-01 --until 2026-02-01 --csv"}
	c.Flags().StringVar(&q.By, "by", "user", "group by `FIELD`: user, tenant, queue or worker")
	c.Flags().StringVar(&q.Tenant, "tenant", "", "count only the jobs of `TENANT`")
	c.Flags().StringVar(&since, "since", "", "start at `TIME`: a date and time, or a duration ago such as 7d (default: 30 days before the end)")
	c.Flags().StringVar(&until, "until", "", "end before `TIME` (default: now)")
	c.Flags().BoolVar(&asCSV, "csv", false, "write CSV")
	return a.ClientCommand(c, func(ctx context.Context, client cli.Client, _ []string) error {
		if asCSV && a.Global.Output != cli.OutputText {
			return cli.Usagef("--csv and --output are mutually exclusive")
		}
		if err := cmp.Or(cli.ReadPast("since", since, a.Now(), &q.Since), cli.ReadPast("until", until, a.Now(), &q.Until)); err != nil {
			return err
		}
		report, err := client.Usage(ctx, q)
		switch {
		case err != nil:
			return err
		case asCSV:
			return csv.NewWriter(a.Stdout).WriteAll(usageRecords(&report))
		}
		return a.One(report, func() error { return drawUsage(a, &report) })
	})
}

func drawUsage(a *cli.App, report *service.UsageReport) error {
	const layout = "2006-01-02 15:04 MST"
	a.Printf("From %s to %s\n\n", report.Since.Local().Format(layout), report.Until.Local().Format(layout))
	t := new(cli.Table)
	t.Row(strings.ToUpper(report.By), "ATTEMPTS", "MEAN WAIT", "CPU HOURS", "USED", "LOST", "GPU HOURS", "USED", "LOST")
	for _, r := range append(report.Rows, report.Total) {
		wait := "-"
		if r.Attempts > 0 {
			wait = time.Duration(r.WaitHours / float64(r.Attempts) * float64(time.Hour)).Round(time.Second).String()
		}
		t.Row(cli.Dash(r.Name), strconv.FormatInt(r.Attempts, 10), wait,
			hoursCell(r.CPUHours), efficiencyCell(r.CPUEfficiency, r.CPUMeasuredHours, r.CPUHours), hoursCell(r.CPULostHours),
			hoursCell(r.GPUHours), efficiencyCell(r.GPUEfficiency, r.GPUMeasuredHours, r.GPUHours), hoursCell(r.GPULostHours))
	}
	return t.Write(a.Stdout)
}

func hoursCell(hours float64) string {
	if hours > 0 && hours < 0.005 {
		return "<0.01"
	}
	return fmt.Sprintf("%.2f", hours)
}

// efficiencyCell formats an efficiency as a percentage. It adds the measured hours if they are less than 99% of the reserved hours.
func efficiencyCell(efficiency *float64, measured, reserved float64) string {
	switch {
	case reserved == 0:
		return "-"
	case efficiency == nil:
		return "unknown"
	case measured < 0.99*reserved:
		return fmt.Sprintf("%.0f%% of %s", 100**efficiency, hoursCell(measured))
	}
	return fmt.Sprintf("%.0f%%", 100**efficiency)
}

// usageRecords returns a header and the rows. An unknown figure is empty.
func usageRecords(report *service.UsageReport) [][]string {
	records := [][]string{{report.By, "attempts", "wait_hours", "cpu_hours", "cpu_measured_hours", "cpu_used_hours", "cpu_efficiency", "cpu_lost_hours",
		"gpu_hours", "gpu_measured_hours", "gpu_used_hours", "gpu_efficiency", "gpu_lost_hours"}}
	for _, r := range report.Rows {
		record := []string{r.Name, strconv.FormatInt(r.Attempts, 10)}
		for _, figure := range []*float64{&r.WaitHours, &r.CPUHours, &r.CPUMeasuredHours, r.CPUUsedHours, r.CPUEfficiency, &r.CPULostHours,
			&r.GPUHours, &r.GPUMeasuredHours, r.GPUUsedHours, r.GPUEfficiency, &r.GPULostHours} {
			cell := ""
			if figure != nil {
				cell = strconv.FormatFloat(*figure, 'f', -1, 64)
			}
			record = append(record, cell)
		}
		records = append(records, record)
	}
	return records
}
