package analysiscmd

import (
	"bytes"
	"context"
	"encoding/json"
	"hash/fnv"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// A row's ID is a hash of its bytes, so it changes with any column. The code in this file gives such a row its earlier ID
// back: a row is an earlier event if they have the same key, such as an order number, and the same analyzed values.
// Without a key, a changed row cannot be told from a new one, so both are kept and the user is warned.

// keyNames matches the names of columns that identify a row, rather than something that it refers to, such as a product.
var keyNames = lazyregexp.New(
	`(?i)^(id|uuid|ref|reference|((purchase|sales)?[._ -]?order|po|delivery|shipment|invoice|ticket|transaction)[._ -]?(id|no|nr|num|number|#)?\.?)$`)

// keyColumns returns the columns that have the name of a key, and a different value in each row of each file's sample.
func keyColumns(files []*eventFile) (names []string) {
	for _, name := range files[0].look.names {
		lacks := func(f *eventFile) bool {
			return !slices.ContainsFunc(f.look.Fields, func(c field) bool { return c.Name == name && c.Values >= f.look.Records-len(f.look.Broken) })
		}
		if keyNames().MatchString(name) && !slices.ContainsFunc(files, lacks) {
			names = append(names, name)
		}
	}
	return names
}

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
		if flush() && b.lookalikes > 0 && b.session.replace == "" {
			b.a.Notef("%s: %s may repeat earlier events with other columns changed, and would then count twice, which can hide or end an alarm; "+
				"if so, run entropy ledger imports rm %d, and export a unique column named id, or only columns that do not change",
				files[0].name, human.Count(b.lookalikes, "row"), b.session.ID)
		}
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
		_, seen := known.identify(e.Data)
		was, found := version{}, false
		if seen.key != "" {
			was, found = known.claim(seen, files[e.Input])
		}
		switch {
		case !found:
			_, alike := known.claim(rowIdentity{Observation: seen.Observation}, files[e.Input])
			b.lookalikes += boolToInt(alike)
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
	known := &knownEvents{keys: keyColumns(files), caseID: files[0].look.columns.caseID,
		ids: map[string]bool{}, alike: map[rowIdentity][]version{}, tried: map[claimant]int{}}
	for {
		page, err := cli.Patiently(ctx, b.a, func() (entropy.LedgerPage, error) { return b.in.Ledger(ctx, filter) })
		if err != nil {
			return nil, err
		}
		for i := range page.Entries {
			id, seen := known.identify(page.Entries[i].Event)
			if _, found := slices.BinarySearchFunc(rows, seen.At, func(e *records.Event, at time.Time) int { return e.At.Compare(at) }); found {
				known.add(seen, version{id, page.Entries[i].Event})
			}
		}
		if filter.After = page.Next; len(page.Entries) < filter.Limit {
			return known, nil
		}
	}
}

// rowIdentity is what stays the same when a row changes in its other columns.
type rowIdentity struct {
	analyzer.Observation

	key string // empty if the row has none
}

// knownEvents holds the events that a changed row may be.
type knownEvents struct {
	keys   []string // see keyColumns
	caseID string   // the column that is stored as the case, and not as an attribute

	ids   map[string]bool
	alike map[rowIdentity][]version
	tried map[claimant]int // how many of the alike events a file has used up
}

// identify returns an envelope's ID and identity.
func (k *knownEvents) identify(envelope []byte) (id string, seen rowIdentity) {
	var v entropy.Event
	_ = json.Unmarshal(envelope, &v) // it has been normalized
	seen.Observation, _ = analyzer.FromEvent(&v)
	seen.At = v.TS.UTC()
	var attrs map[string]json.RawMessage
	_ = json.Unmarshal(v.Attrs, &attrs) // there may be none
	for _, name := range k.keys {
		value := strings.Trim(string(attrs[name]), `"`)
		if name == k.caseID {
			value = v.CorrelationID
		}
		if value == "" || value == "null" {
			return v.ID, rowIdentity{Observation: seen.Observation}
		}
		seen.key += value + "\x00"
	}
	return v.ID, seen
}

// version is an event as it was first imported.
type version struct {
	id   string
	body json.RawMessage
}

type claimant struct {
	seen rowIdentity
	file *eventFile
}

func (k *knownEvents) add(seen rowIdentity, v version) {
	k.ids[v.id], k.alike[seen] = true, append(k.alike[seen], v)
}

// claim returns an event with the given identity that f neither repeats unchanged nor has claimed before.
func (k *knownEvents) claim(seen rowIdentity, f *eventFile) (version, bool) {
	c := claimant{seen, f}
	for _, v := range k.alike[seen][k.tried[c]:] {
		if k.tried[c]++; !f.has(v.id) {
			return v, true
		}
	}
	return version{}, false
}
