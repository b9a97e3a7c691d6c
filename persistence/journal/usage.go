package journal

import (
	"context"
	"database/sql/driver"
	"maps"
	"strings"

	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
)

// Usage returns the resource use of a period: the stored hourly totals, which outlive pruned jobs, and the time of the
// attempts that are still running.
func (j *Journal) Usage(ctx context.Context, q service.UsageQuery) (service.UsageReport, error) {
	now := j.cfg.Now()
	report, err := accounting.NewReport(q, now)
	if err != nil {
		return service.UsageReport{}, err
	}
	// NewReport has validated By. The report ignores the columns by which it does not group.
	sums := "SELECT hour, principal, tenant, queue, worker, sum(" + strings.Join(accounting.Columns[:], "), sum(") + ") FROM usage " +
		"WHERE hour >= ? AND hour <= ? AND ? IN ('', tenant) GROUP BY " + strings.Replace(report.By, "user", "principal", 1)
	err = j.snapshot(ctx, func(c *conn) error {
		if err := c.each(ctx, sums, []driver.Value{report.Since.Unix(), report.Until.Add(-1).Unix(), q.Tenant}, func(row []driver.Value) error {
			report.Add(scanUsage(row))
			return nil
		}); err != nil {
			return err
		}
		const leased = "SELECT " + jobColumns + " FROM lease l CROSS JOIN job j ON j.ordinal = l.ordinal " + jobJoins + " WHERE ? IN ('', j.tenant)"
		return c.each(ctx, leased, []driver.Value{q.Tenant}, func(row []driver.Value) error {
			s := scanJob(row)
			s.omitEnv = true
			job, err := s.load(ctx, c)
			if err == nil {
				accounting.Running(job, now, report.Add)
			}
			return err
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

// hourlyUsage holds amounts to add to the table usage.
type hourlyUsage map[accounting.Key]*accounting.Totals

func (u hourlyUsage) add(k accounting.Key, t accounting.Totals) {
	if sum := u[k]; sum != nil {
		*sum = sum.Plus(t)
	} else {
		u[k] = new(t)
	}
}

// addUsageSQL returns the statement that adds to one row of the table usage.
func addUsageSQL() string {
	var sums []string
	for _, column := range accounting.Columns {
		sums = append(sums, column+" = "+column+" + excluded."+column)
	}
	return "INSERT OR FAIL INTO usage VALUES (?,?,?,?,?" + strings.Repeat(",?", len(sums)) + ") ON CONFLICT DO UPDATE SET " + strings.Join(sums, ", ")
}

func (w *writer) addUsage(u hourlyUsage) error {
	for k, t := range u {
		args := append(make([]driver.Value, 0, 5+len(t)), k.Hour, k.Principal, k.Tenant, k.Queue, k.Worker)
		for _, amount := range t {
			args = append(args, amount)
		}
		if _, err := w.usage.exec(args...); err != nil {
			return err
		}
	}
	return nil
}

// copyUsage copies the readable hourly totals, and derives the others from the remaining jobs. An older format kept
// totals only for pruned jobs, so the next [Open] adds the remaining ones.
func (p *repair) copyUsage() error {
	for _, table := range []string{"usage", "pruned_usage"} {
		if has, err := p.old.hasTable(p.ctx, table); err != nil {
			return err
		} else if !has {
			continue
		}
		usage, err := p.readUsage(table)
		if isCorrupt(err) {
			p.Lost++
			if err = nil; table == "usage" {
				usage, err = p.completeUsage(usage)
			}
		}
		if err == nil {
			err = p.w.addUsage(usage)
		}
		if err != nil || table == "usage" {
			return err
		}
	}
	return p.w.setBackfillCursor(0)
}

// readUsage reads a table of totals. If it is corrupt, it returns the rows on both sides of the damage with the error.
func (p *repair) readUsage(table string) (usage hourlyUsage, err error) {
	usage = hourlyUsage{}
	for _, order := range []string{"ASC", "DESC"} {
		if err = p.old.each(p.ctx, "SELECT * FROM "+table+" ORDER BY hour "+order, nil, func(row []driver.Value) error {
			k, t := scanUsage(row)
			usage[k] = &t
			return nil
		}); !isCorrupt(err) {
			break
		}
	}
	return usage, err
}

// completeUsage returns the readable totals, and the remaining jobs' part of all others. It omits the jobs that an
// interrupted backfill has yet to count.
func (p *repair) completeUsage(readable hourlyUsage) (hourlyUsage, error) {
	all := hourlyUsage{}
	err := p.w.each(p.ctx, "SELECT ordinal FROM job WHERE ordinal <= ifnull(("+backfillCursor+"), ordinal)", nil, func(row []driver.Value) error {
		if j, err := all.addJob(p.ctx, p.w.conn, num(row[0])); j == nil {
			return err
		}
		return nil
	})
	maps.Copy(all, readable)
	return all, err
}
