package analysiscmd

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/analysis/openrows"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// openRowsImport updates the lists of open rows for the files of one command. A source's list goes with the last import that has
// one of its files, so that it follows all their events.
type openRowsImport struct {
	files []*eventFile
	began time.Time // when the first import began, by the control plane's clock
}

// send sends the lists that are complete once a batch has sent the events of some files.
func (o *openRowsImport) send(ctx context.Context, b *batch, group []*eventFile) error {
	for _, f := range group {
		f.sent = true
	}
	if o.began.IsZero() {
		o.began = b.session.StartedAt
	}
	for _, files := range bySource(o.files) {
		inGroup := slices.ContainsFunc(files, func(f *eventFile) bool { return slices.Contains(group, f) })
		if !inGroup || slices.ContainsFunc(files, func(f *eventFile) bool { return !f.sent }) {
			continue
		}
		if err := o.update(ctx, b, mergeFiles(files)); err != nil {
			return textfile.Name(b.file, err)
		}
	}
	return nil
}

// update applies an export to its source's list, and sends the result.
func (o *openRowsImport) update(ctx context.Context, b *batch, x sourceExport) error {
	f := x.newest()
	previous, readable := o.readEarlier(ctx, b.in, x)
	if !readable {
		f.a.Notef("%s: cannot read the ledger, so the open rows that are watched stay as they were", f.name)
		return nil
	}
	x.warnReopened()
	u := x.Apply(f.source(), &previous)
	if u.Old && f.unfinished.open > 0 {
		f.a.Notef("%s: its open rows are skipped, because the source has a newer export", f.name)
	}
	if !u.Changed && (previous.ID == "" || u.Old && b.session.Replaces == 0) {
		return nil
	}
	if !u.Changed && !b.session.Overwrite { // a repeated import supplies the same events
		u.List = previous
	}
	if err := b.sendList(ctx, x.events(&u.List)); err != nil {
		return err
	}
	b.total.Open += x.countListed(&u.List)
	if len(u.Omitted) > 0 {
		f.a.Notef("%s: open rows that are no longer watched, because this export omits them: %d, such as %s",
			f.name, len(u.Omitted), cli.Printable(u.Omitted[0].Case))
	}
	return nil
}

// readEarlier returns the source's newest list, and adds the rows that earlier imports have ended to x. It reports whether it could.
func (o *openRowsImport) readEarlier(ctx context.Context, in cli.Client, x sourceExport) (list openrows.List, ok bool) {
	f := x.newest()
	if !slices.ContainsFunc(x.files, (*eventFile).sourceExists) {
		return list, true
	}
	var lists openrows.Collector
	for _, from := range []time.Time{x.Last.AddDate(0, 0, -3), {}} { // the newest list is seldom much older than the export
		filter := entropy.LedgerFilter{Types: []string{openrows.Type}, CorrelationID: openrows.Correlation(f.source()), From: from, Limit: listsPerPage}
		if lists.Newest.ID == "" && !readLedger(ctx, in, filter, math.MaxInt, func(e *entropy.Event, _ time.Time) { lists.Add(e) }) {
			return list, false
		}
	}
	from, needed := x.Since(&lists.Newest)
	return lists.Newest, !needed || readLedger(ctx, in, f.stored(from, time.Time{}), math.MaxInt, func(e *entropy.Event, received time.Time) {
		if o.began.IsZero() || received.Before(o.began.Truncate(time.Microsecond)) {
			x.AddStored(openrows.Row{ID: e.ID, Entity: e.EntityID, Start: startOf(e)}, e.TS)
		}
	})
}

// listsPerPage keeps a page of the ledger, or a request, within a few megabytes.
const listsPerPage = 16

// warnReopened prints a warning if an earlier export had an end time for an open row, as before a receipt was reversed.
func (x sourceExport) warnReopened() {
	f := x.newest()
	var lines []int
	for id, at := range f.unfinished.lines {
		if x.Reopened(id) {
			lines = append(lines, at...)
		}
	}
	if len(lines) > 0 {
		f.a.Notef("%s: rows that have lost their end time: %d, such as line %d; they still count as ended, until you import a new time with --replace matching",
			f.name, len(lines), slices.Min(lines))
	}
}

// sendList adds the events of a list to the import. They are no records of its files, so they are not counted.
func (b *batch) sendList(ctx context.Context, events []json.RawMessage) error {
	for items := range slices.Chunk(events, listsPerPage) {
		var results []analysis.IngestResult
		if err := b.p.Do(ctx, func() (err error) {
			results, err = b.in.IngestFile(ctx, analysis.IngestRequest{Items: items, File: b.file, Import: b.session.ID})
			return err
		}); err != nil {
			return err
		}
		for i := range results {
			if r := &results[i]; r.Status != entropy.IngestAccepted && r.Status != analysis.IngestDuplicate {
				return errors.New("the control plane did not store the list of open rows: " + string(r.Status) + " " + r.Reason)
			}
		}
	}
	return nil
}
