package journal

import (
	"context"
	"maps"
	"slices"
)

// Weigh returns what [Journal.Cut] would remove, and removes nothing. It gives c.Files the
// jobs that would go, and takes out of c.Gone what would stay: see [Journal.Narrow].
func (j *Journal) Weigh(ctx context.Context, c Cut) (report CutReport, err error) {
	if report.Seq, err = j.cuttable(ctx, c.Upto); err != nil {
		return report, err
	}
	if _, err := j.narrow(ctx, c.Gone, report.Seq); err != nil {
		return report, err
	}
	report.Events = report.Seq - j.cut.Load()
	for some := range slices.Chunk(slices.Sorted(maps.Keys(c.Gone)), stepEvents) {
		var gone []*cutLife
		err := j.with(ctx, func(conn *conn) error {
			for _, no := range some {
				name, err := conn.text(ctx, "SELECT name FROM entity WHERE no=?", no)
				if err != nil {
					return err
				}
				l := &cutLife{no: no, name: name}
				s, err := storedJob(ctx, conn, no)
				if err == nil && s != nil { // else it is an action or an array
					l.job, err = s.load(ctx, conn)
				}
				if err != nil {
					return err
				}
				gone = append(gone, l)
			}
			return nil
		})
		if err == nil {
			err = c.files(gone)
		}
		if err != nil {
			return report, err
		}
		report.add(gone)
	}
	return report, nil
}
