package analysiscmd

import (
	"context"
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy"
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
	filter := entropy.LedgerFilter{Types: []string{f.source() + "."}, Limit: entropy.MaxIngest}
	if since := f.unfinished.since; !since.IsZero() {
		filter.From = since.AddDate(0, 0, -1) // its time zone is unknown
	}
	var lines []int
	for more := len(f.unfinished.lines) > 0; more; {
		page, err := in.Ledger(ctx, filter)
		if err != nil {
			break // a token may be allowed to import, but not to read
		}
		for i := range page.Entries {
			var e struct{ ID string }
			if json.Unmarshal(page.Entries[i].Event, &e) == nil && f.unfinished.lines[e.ID] > 0 {
				lines = append(lines, f.unfinished.lines[e.ID])
			}
		}
		filter.After, more = page.Next, len(page.Entries) == filter.Limit
	}
	if len(lines) > 0 {
		f.a.Notef("%s: rows that have lost their end time: %d, such as line %d; they still count as ended, until you import a new time with --replace matching",
			f.name, len(lines), lines[0])
	}
}
