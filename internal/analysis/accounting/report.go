package accounting

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/rights"
)

const defaultPeriod = 30 * 24 * time.Hour

var groupings = map[string]func(Key) string{
	"user":   func(k Key) string { name, _ := rights.User(k.Principal); return name },
	"tenant": func(k Key) string { return k.Tenant },
	"queue":  func(k Key) string { return k.Queue },
	"worker": func(k Key) string { return k.Worker },
}

// Report sums the hourly usage totals that match a query.
type Report struct {
	service.UsageQuery // with defaults applied and times rounded
	groups             map[string]Totals
}

// NewReport returns an empty report, or CodeInvalid.
func NewReport(q service.UsageQuery, now time.Time) (*Report, error) {
	if q.By = cmp.Or(q.By, "user"); groupings[q.By] == nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "cannot group usage by %.40q", q.By).WithHint("use user, tenant, queue or worker")
	}
	if q.Until.IsZero() || q.Until.After(now) {
		q.Until = now
	} else {
		q.Until = q.Until.Truncate(time.Hour)
	}
	if q.Since.IsZero() {
		q.Since = q.Until.Add(-defaultPeriod)
	}
	if q.Since = q.Since.Truncate(time.Hour); !q.Since.Before(q.Until) {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the period is empty").WithHint("usage is counted in whole hours; choose an earlier start or a later end")
	}
	return &Report{q, make(map[string]Totals)}, nil
}

// Add adds one hour's totals to the report if they match the query.
func (r *Report) Add(k Key, t Totals) {
	if hour := time.Unix(k.Hour, 0); !hour.Before(r.Since) && hour.Before(r.Until) && (r.Tenant == "" || r.Tenant == k.Tenant) {
		name := groupings[r.By](k)
		r.groups[name] = r.groups[name].Plus(t)
	}
}

// Result returns the rows and their total.
func (r *Report) Result() service.UsageReport {
	out := service.UsageReport{By: r.By, Since: r.Since.UTC(), Until: r.Until.UTC(), Rows: []service.UsageRow{}}
	var total Totals
	for _, name := range slices.Sorted(maps.Keys(r.groups)) {
		out.Rows, total = append(out.Rows, r.groups[name].row(name)), total.Plus(r.groups[name])
	}
	out.Total = total.row("total")
	return out
}

func (t Totals) row(name string) service.UsageRow {
	round := func(x float64) float64 { return math.Round(x*1e9) / 1e9 } // rounding hides floating-point differences due to the order of addition
	hours := func(i int) float64 { return round(max(0, t[i]) / 3600) }
	r := service.UsageRow{Name: name, Attempts: int64(t[attempts]), WaitHours: hours(wait),
		CPUHours: hours(cpu), CPUMeasuredHours: hours(cpuMeasured), CPULostHours: hours(cpuLost),
		GPUHours: hours(gpu), GPUMeasuredHours: hours(gpuMeasured), GPULostHours: hours(gpuLost)}
	if t[cpuMeasured] > 0 {
		r.CPUUsedHours, r.CPUEfficiency = new(hours(cpuUsed)), new(round(t[cpuUsed]/t[cpuMeasured]))
	}
	if t[gpuMeasured] > 0 {
		r.GPUUsedHours, r.GPUEfficiency = new(hours(gpuUsed)), new(round(t[gpuUsed]/t[gpuMeasured]))
	}
	return r
}
