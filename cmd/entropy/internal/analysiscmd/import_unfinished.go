package analysiscmd

import (
	"context"
	"encoding/json"
	"math"
	"time"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
)

// unfinishedRows describes the rows of a file that are skipped because they have no end time.
type unfinishedRows struct {
	count int
	lines map[string]int // by event ID, if the source has a key and earlier imports
	since time.Time      // the earliest start of those
}

func (f *eventFile) noteUnfinished(rec records.Record) {
	u, c := &f.unfinished, f.look.columns
	var row map[string]json.RawMessage
	if u.count++; c.key == "" || !f.sourceExists() || json.Unmarshal(rec.Data, &row) != nil {
		return
	}
	id, err := f.keyID(row)
	if err != nil {
		return
	}
	style := f.look.used("duration").style()
	start, _ := style.Parse(cellText(row[c.from])) // the zero time only widens the search
	if u.lines == nil {
		u.lines, u.since = map[string]int{}, start
	}
	if u.lines[id] = rec.Line; start.Before(u.since) {
		u.since = start
	}
}

// warnReopened prints a warning if an earlier export had an end time for a skipped row, as before a receipt was reversed.
func (f *eventFile) warnReopened(ctx context.Context, in cli.Client) {
	if len(f.unfinished.lines) == 0 {
		return
	}
	from := f.unfinished.since
	if !from.IsZero() {
		from = from.AddDate(0, 0, -1) // its time zone is unknown
	}
	var lines []int
	if !f.readStored(ctx, in, from, time.Time{}, math.MaxInt, func(e *records.Event) {
		if line := f.unfinished.lines[e.ID]; line > 0 {
			lines = append(lines, line)
		}
	}) {
		f.a.Notef("%s: cannot read the ledger to check the skipped rows; a row that had an end time in an earlier export still counts as ended", f.name)
	}
	if len(lines) > 0 {
		f.a.Notef("%s: rows that have lost their end time: %d, such as line %d; they still count as ended, until you import a new time with --replace matching",
			f.name, len(lines), lines[0])
	}
}
