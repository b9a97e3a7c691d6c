package analysiscmd

import (
	"bytes"
	"context"
	"encoding/json"
	"hash/fnv"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
)

// A row's ID is a hash of its bytes, so it changes with any column. The code in this file gives such a row its earlier ID
// back: a row is an earlier event if the analyzer cannot tell them apart, and no other row of its file is that event.

// matchedAtOnce is the number of rows that are compared with the ledger together. Simultaneous rows are never split.
const matchedAtOnce = 20_000

// isTable reports whether the file is mapped by its columns, rather than by rules, which can set their own IDs.
func (f *eventFile) isTable() bool { return !f.raw && f.look.columns.time != "" }

// hashID shortens an event's ID for [eventFile.ids].
func hashID(id string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(id))
	return h.Sum64()
}

// has reports whether a row of the sorted table has the given ID.
func (f *eventFile) has(id string) bool {
	_, found := slices.BinarySearch(f.ids, hashID(id))
	return found
}

// matchChanged returns the events of sorted files in time order, with each changed row turned into its earlier event.
func (b *batch) matchChanged(ctx context.Context, files []*eventFile) records.Events {
	if slices.ContainsFunc(files, func(f *eventFile) bool { return !f.isTable() }) {
		return inTimeOrder(files)
	}
	return func(yield func(*records.Event, error) bool) {
		var rows []*records.Event
		flush := func() bool {
			if err := b.matchRows(ctx, files, rows); err != nil {
				yield(nil, err)
				return false
			}
			return !slices.ContainsFunc(rows, func(e *records.Event) bool { return !yield(e, nil) })
		}
		for e, err := range inTimeOrder(files) {
			if err != nil {
				yield(nil, err)
				return
			}
			if n := len(rows); n >= matchedAtOnce && (e.Wrong != "" || !e.At.Equal(rows[n-1].At)) {
				if !flush() {
					return
				}
				rows = rows[:0]
			}
			rows = append(rows, e)
		}
		flush()
	}
}

// matchRows compares sorted rows with the stored events of their period, and with the rows of the files before theirs.
func (b *batch) matchRows(ctx context.Context, files []*eventFile, rows []*records.Event) error {
	if i := slices.IndexFunc(rows, func(e *records.Event) bool { return e.Wrong != "" }); i >= 0 {
		rows = rows[:i] // invalid records come last
	}
	if len(rows) == 0 {
		return nil
	}
	known, err := b.readStored(ctx, files, rows)
	if err != nil || len(known.ids) == 0 && len(files) == 1 {
		return err
	}
	for _, e := range rows {
		if known.ids[e.ID] {
			continue
		}
		_, seen := analyzed(e.Data)
		was, found := known.claim(seen, files[e.Input])
		switch {
		case !found:
			known.add(seen, version{e.ID, e.Data})
		case b.session.replace != "": // the new columns overwrite the stored ones
			e.ID, e.Data = was.id, bytes.ReplaceAll(e.Data, []byte(e.ID), []byte(was.id))
		default: // sending the event again makes this import one of its suppliers
			e.ID, e.Data = was.id, was.body
		}
		b.total.Changed += boolToInt(found)
	}
	return nil
}

// readStored reads the stored events of the files' sources that have the time of one of the sorted rows.
func (b *batch) readStored(ctx context.Context, files []*eventFile, rows []*records.Event) (*knownEvents, error) {
	filter := entropy.LedgerFilter{From: rows[0].At.Truncate(time.Second), To: rows[len(rows)-1].At.Add(time.Second), Limit: entropy.MaxIngest}
	for _, f := range files {
		if prefix := f.source() + "."; !slices.Contains(filter.Types, prefix) {
			filter.Types = append(filter.Types, prefix)
		}
	}
	known := &knownEvents{ids: map[string]bool{}, alike: map[analyzer.Observation][]version{}, tried: map[claimant]int{}}
	for {
		page, err := cli.Patiently(ctx, b.a, func() (entropy.LedgerPage, error) { return b.in.Ledger(ctx, filter) })
		if err != nil {
			return nil, err
		}
		for i := range page.Entries {
			id, seen := analyzed(page.Entries[i].Event)
			if _, found := slices.BinarySearchFunc(rows, seen.At, func(e *records.Event, at time.Time) int { return e.At.Compare(at) }); found {
				known.add(seen, version{id, page.Entries[i].Event})
			}
		}
		if filter.After = page.Next; len(page.Entries) < filter.Limit {
			return known, nil
		}
	}
}

// analyzed returns an envelope's ID, and all that the analyzer reads of it.
func analyzed(envelope []byte) (id string, seen analyzer.Observation) {
	var v entropy.Event
	_ = json.Unmarshal(envelope, &v) // it has been normalized
	seen, _ = analyzer.FromEvent(&v)
	seen.At = v.TS.UTC()
	return v.ID, seen
}

// knownEvents holds the events that a changed row may be.
type knownEvents struct {
	ids   map[string]bool
	alike map[analyzer.Observation][]version
	tried map[claimant]int // how many of the alike events a file has used up
}

// version is an event as it was first imported.
type version struct {
	id   string
	body json.RawMessage
}

type claimant struct {
	seen analyzer.Observation
	file *eventFile
}

func (k *knownEvents) add(seen analyzer.Observation, v version) {
	k.ids[v.id], k.alike[seen] = true, append(k.alike[seen], v)
}

// claim returns an event with the given analyzed values that f neither repeats unchanged nor has claimed before.
func (k *knownEvents) claim(seen analyzer.Observation, f *eventFile) (version, bool) {
	c := claimant{seen, f}
	for _, v := range k.alike[seen][k.tried[c]:] {
		if k.tried[c]++; !f.has(v.id) {
			return v, true
		}
	}
	return version{}, false
}
