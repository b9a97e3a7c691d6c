package journal

import (
	"context"
	"database/sql/driver"
	"fmt"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
)

// Usage returns the resource use of a period. It reads the period's jobs and the hourly totals of pruned ones, so
// accounting adds no cost to appends. [Journal.Cut] waits until Usage returns.
func (j *Journal) Usage(ctx context.Context, q entropy.UsageQuery) (entropy.UsageReport, error) {
	j.pruning.RLock()
	defer j.pruning.RUnlock()
	now := j.cfg.Now()
	report, err := accounting.NewReport(q, now)
	if err != nil {
		return entropy.UsageReport{}, err
	}
	// A job that ended before the period may still have used resources in it, through an attempt that kept running on
	// an unresponsive worker. Such a job has more than the four events of a plain run, hence "j.version > 4".
	which := fmt.Sprintf("(+j.finished_ms >= %d OR +j.finished_ms IS NULL OR j.version > 4) AND j.version > 1 AND j.created_ms <= %d",
		report.Since.UnixMilli(), report.Until.UnixMilli())
	if q.Tenant != "" {
		which += fmt.Sprintf(" AND j.tenant = CAST(x'%x' AS TEXT)", q.Tenant)
	}
	err = j.eachJob(ctx, "SELECT "+jobColumns+" FROM job j "+jobJoins+" WHERE "+which+" AND j.ordinal > ? ORDER BY j.ordinal LIMIT ?",
		func(job *entropy.Job) error { return j.charge(ctx, job, now, report.Add) })
	if err != nil {
		return entropy.UsageReport{}, err
	}
	err = j.with(ctx, func(c *conn) error {
		period := []driver.Value{report.Since.Unix(), report.Until.Unix()}
		return c.each(ctx, "SELECT * FROM pruned_usage WHERE hour BETWEEN ? AND ?", period, func(row []driver.Value) error {
			report.Add(scanUsage(row))
			return nil
		})
	})
	return report.Result(), err
}

func scanUsage(row []driver.Value) (k accounting.Key, t accounting.Totals) {
	for i := range t {
		t[i], _ = row[5+i].(float64) // a STRICT table guarantees the type
	}
	return accounting.Key{Hour: num(row[0]), Principal: str(row[1]), Tenant: str(row[2]), Queue: str(row[3]), Worker: str(row[4])}, t
}

// charge calls add with one job's resource use in each hour.
func (r *Reader) charge(ctx context.Context, j *entropy.Job, now time.Time, add func(accounting.Key, accounting.Totals)) error {
	var history accounting.History
	f := entropy.EventFilter{Entity: entropy.Entity(entropy.KindJob, string(j.ID)), Limit: maxEvents}
	for more := accounting.NeedsEvents(j); more; {
		page, err := r.Events(ctx, f)
		for i := 0; err == nil && i < len(page.Events); i++ {
			err = history.Add(page.Events[i])
		}
		if err != nil {
			return fmt.Errorf("read the attempts of job %s: %w", j.ID, err)
		}
		f.After, more = page.Next, len(page.Events) == f.Limit
	}
	accounting.Charge(j, &history, now, add)
	return nil
}

// usageOf returns the hourly resource use of the jobs that [Journal.Cut] is about to remove.
func (j *Journal) usageOf(ctx context.Context, gone []*cutEntity) (map[accounting.Key]accounting.Totals, error) {
	hours := make(map[accounting.Key]accounting.Totals)
	for _, l := range gone {
		if l.job == nil {
			continue
		}
		if err := j.charge(ctx, l.job, j.cfg.Now(), func(k accounting.Key, t accounting.Totals) { hours[k] = hours[k].Plus(t) }); err != nil {
			return nil, err
		}
	}
	return hours, nil
}

// addUsage adds totals to the pruned_usage row with key k.
func (w *writer) addUsage(k accounting.Key, t accounting.Totals) error {
	args := []driver.Value{k.Hour, k.Principal, k.Tenant, k.Queue, k.Worker}
	var sums []string
	for i, column := range accounting.Columns {
		args, sums = append(args, t[i]), append(sums, column+" = "+column+" + excluded."+column)
	}
	return w.exec("INSERT INTO pruned_usage VALUES (?"+strings.Repeat(",?", len(args)-1)+") ON CONFLICT DO UPDATE SET "+strings.Join(sums, ", "), args...)
}

// copyUsage copies the readable part of pruned_usage.
func (p *repair) copyUsage() error {
	if has, err := p.old.hasTable(p.ctx, "pruned_usage"); err != nil || !has {
		return err
	}
	err := p.old.each(p.ctx, "SELECT * FROM pruned_usage", nil, func(row []driver.Value) error { return p.w.addUsage(scanUsage(row)) })
	if isCorrupt(err) {
		p.Lost++
		return nil
	}
	return err
}
