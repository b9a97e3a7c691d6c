package analysiscmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const importLong = `Import events from files into the ledger.

A file can be CSV (any separator, with or without a header), JSON (lines, concatenated objects or
an array), an XES event log or a system log, and may be compressed. Events in Entropy's
envelope format are imported as they are. Other records are mapped by your flags, or else by
the control plane's rules, or else as --look shows. The rows of a file can be in any order.
If the columns or the unit of a duration are not clear, nothing is imported, and the error
shows the command to complete.

  entropy import --look orders.csv
  entropy import --source shop orders.csv
  entropy import --time date --step status --case order_id orders.csv
  journalctl -o json | entropy import --normalize journald -

Records from a pipe that stays open are sent within a second, and on SIGINT or SIGTERM.

--look imports nothing. It shows the detected format, the first events as they would be
imported, and a rule that you can save and edit.

If rows can change between exports, give the source's first import --key with the columns that
identify a row, such as an order number. Each key then counts once. Add --replace matching to
accept corrections, such as a new date.

If the rows are dated by their end, one that has only a start is open. It raises an alarm
when it is overdue, until an export ends, cancels or omits it.

To correct a wrong import, repeat it with --replace and the ID from entropy ledger imports ls.

Repeating an import is safe: events that were already imported are skipped. Identical lines
within one file count as separate events. Invalid records are kept as dead letters with their
line numbers (see entropy ledger dead), and the exit code is then 1. If all records at the
start of a file are invalid, the rest is not sent. For the rules and limits, see
docs/analysis/importing-events.md.`

func importCommand(a *cli.App) *cobra.Command {
	o := importOptions{sends: true}
	var look bool
	var replace string
	c := &cobra.Command{Use: "import FILE… | -", Short: "Import events from CSV, JSON and log files", Long: importLong,
		Example: "  entropy import orders.csv\n  entropy import --look orders.csv", Args: cli.Argument(1, 1000, "FILE")}
	f := c.Flags()
	f.StringVar(&o.format, "format", "", "input `FORMAT`: csv, json, jsonl, xes or syslog (default: detected)")
	o.register(f, "")
	f.StringVar(&o.columns.key, "key", "", "`FIELDS` that identify a row, separated by commas (default: the source's earlier key, or the whole row)")
	f.StringVar(&replace, "replace", "", "replace the import with this `ID`; \"matching\" only overwrites the events that have the same IDs")
	f.BoolVar(&look, "look", false, "preview the file's format, fields and events without importing it")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if look {
			return lookAtFiles(ctx, a, &o, args)
		}
		return importFiles(ctx, a, &o, args, replace)
	})
}

func importFiles(ctx context.Context, a *cli.App, o *importOptions, args []string, replace string) error {
	in, err := a.Connect()
	if err != nil {
		return err
	}
	var files []*eventFile
	defer func() { closeFiles(files) }()
	for _, name := range args {
		f, err := openEvents(a, o, name)
		if err != nil {
			return err
		}
		files = append(files, f)
	}
	if err := prepareImports(ctx, a, in, files, replace); err != nil {
		return err
	}
	total, groups := new(importCounts), overlapping(files)
	if replace != "" && len(groups) > 1 {
		if groups = [][]*eventFile{files}; slices.ContainsFunc(files, func(f *eventFile) bool { return f.piped }) {
			return cli.Usagef("--replace takes either files or one pipe")
		}
	}
	open := &openRowsImport{files: files}
	for _, group := range groups {
		b := &batch{a: a, in: in, total: total, p: a.NewPatience(cli.SendPatience), limit: firstBatch, session: importSession{a: a, in: in, replace: replace}}
		if err := b.importGroup(ctx, group, open); err != nil {
			return err
		}
	}
	if err := a.One(total, func() error { return a.Printf("%s\n", total) }); err != nil {
		return err
	}
	if total.noteReasons(a); total.Dead > 0 && total.conflict == nil {
		return entropy.Errorf(entropy.CodeInternal, "invalid records kept as dead letters: %d", total.Dead).
			WithHint("list them with: entropy ledger dead ls; after changing the control plane's rules, run: entropy ledger dead replay --all")
	}
	return total.conflict
}

// importCounts counts the records of an import by outcome.
type importCounts struct {
	Accepted  int     `json:"accepted"`
	Duplicate int     `json:"duplicate"`
	Discarded int     `json:"discarded"`
	Dead      int     `json:"dead_lettered"`
	Different int     `json:"different,omitempty"` // records that differ from the stored event with their ID
	Imports   []int64 `json:"imports,omitempty"`

	Unfinished int `json:"unfinished,omitempty"` // records with a start but no end, which are not events
	Open       int `json:"open,omitempty"`       // those of them that are watched

	conflict error         // explains the first different record
	groups   []reasonGroup // dead letters, grouped by reason
}

// reasonGroup counts the records that were rejected for the same kind of reason.
type reasonGroup struct {
	kind, first string
	n           int
}

const maxReasons = 10 // limit on the number of reason groups

// String summarizes the counts.
func (t *importCounts) String() string {
	text := fmt.Sprintf("%d accepted, %d already imported, %d discarded by a rule, %d invalid", t.Accepted, t.Duplicate, t.Discarded, t.Dead)
	if t.Different > 0 {
		text += fmt.Sprintf(", %d different from the stored events", t.Different)
	}
	if t.Open > 0 {
		text += fmt.Sprintf(", %d still open", t.Open)
	}
	if n := t.Unfinished - t.Open; n > 0 {
		text += fmt.Sprintf(", %d skipped because they have no end time", n)
	}
	return text
}

// noteReasons prints why records were invalid.
func (t *importCounts) noteReasons(a *cli.App) {
	for _, g := range t.groups {
		a.Notef("%d × %s", g.n, cli.Printable(g.first))
	}
}

func (t *importCounts) add(results []analysis.IngestResult, where func(i int) string) {
	for i, r := range results {
		switch r.Status {
		case entropy.IngestAccepted:
			t.Accepted++
		case analysis.IngestDuplicate:
			if r.Differs != "" {
				t.Different++
			} else {
				t.Duplicate++
			}
		case analysis.IngestDiscarded:
			t.Discarded++
		case analysis.IngestDead:
			t.Dead++
			t.count(r.Reason, where(i))
		}
	}
}

// variableParts matches the variable parts of a rejection reason: quoted strings and numbers.
var variableParts = lazyregexp.New(`"[^"]*"?|0x\w+|\d[\d.,]*`)

func (t *importCounts) count(reason, where string) {
	kind := variableParts().ReplaceAllString(reason, "…")
	i := slices.IndexFunc(t.groups, func(g reasonGroup) bool { return g.kind == kind })
	switch {
	case i >= 0:
		t.groups[i].n++
	case len(t.groups) < maxReasons:
		t.groups = append(t.groups, reasonGroup{kind, where + reason, 1})
	default:
		t.groups[maxReasons-1].n++
	}
}

// prepareImports detects and sorts all files before any is sent, so that a wrong flag imports nothing. The largest comes first,
// because the others may inherit its mapping. Pipes stay unread.
func prepareImports(ctx context.Context, a *cli.App, in cli.Client, files []*eventFile, replace string) error {
	earlier, err := cli.Patiently(ctx, a, func() ([]analysis.Import, error) { return in.Imports(ctx, 0) })
	if err != nil {
		return err
	}
	earlier = slices.DeleteFunc(earlier, func(m analysis.Import) bool { return m.Events == 0 && m.Invalid > 0 || fmt.Sprint(m.ID) == replace })
	for _, f := range slices.SortedStableFunc(slices.Values(files), func(x, y *eventFile) int { return cmp.Compare(y.size, x.size) }) {
		if f.earlier = earlier; f.piped {
			continue
		}
		if err := f.detectFor(ctx, in, f.records(ctx)); err != nil {
			return err
		}
		if replace != "" && len(files) > 1 && f.look.columns.key != "" {
			return cli.Usagef("--replace cannot tell which file has the newest version of a row").
				WithHint("import the files one at a time, oldest first; use --replace matching for all but the first")
		}
		if err := f.sort(ctx, len(files)); err != nil {
			return err
		}
		earlier = append(earlier, analysis.Import{ImportSpec: f.spec()})
	}
	return nil
}

// overlapping orders files by their first events, and groups those that have the same columns and overlap in time.
// Pipes come last.
func overlapping(files []*eventFile) (groups [][]*eventFile) {
	slices.SortStableFunc(files, func(x, y *eventFile) int {
		return cmp.Or(boolToInt(x.piped)-boolToInt(y.piped), x.first.Compare(y.first))
	})
	for _, f := range files {
		overlaps := func(g *eventFile) bool {
			return !f.piped && f.first.Before(g.last) && slices.Equal(f.look.names, g.look.names)
		}
		if i := slices.IndexFunc(groups, func(group []*eventFile) bool { return slices.ContainsFunc(group, overlaps) }); i >= 0 {
			groups[i] = append(groups[i], f)
		} else {
			groups = append(groups, []*eventFile{f})
		}
	}
	return groups
}

// toleratedSkew is how far in the future an event may lie before the analyzer ignores it.
const toleratedSkew = 5 * time.Minute

// importGroup sends a pipe, or the merged events of sorted files, as one import.
func (b *batch) importGroup(ctx context.Context, files []*eventFile, open *openRowsImport) (err error) {
	a, total := b.a, b.total
	if files[0].piped {
		err = b.importPipe(ctx, files[0])
	} else if err = b.begin(ctx, files); err == nil {
		if b.session.replace == "" {
			b.overlap = readOverlap(ctx, b.in, files)
		}
		err = b.sendSorted(ctx, files)
	}
	if n := b.overlap.countChanged(); n > 0 && err == nil {
		a.Notef("%s: %d rows seem to have changed since an earlier export; each now counts twice, which can hide or end an alarm; "+
			"if so, undo this whole import with entropy ledger imports rm %d, then start the source again with --key", b.file, n, b.session.ID)
	}
	for _, f := range files {
		total.Discarded, err = total.Discarded+f.discarded, cmp.Or(err, f.cut)
		total.Unfinished += f.unfinished.count
		f.warnBackward()
		f.warnUnmeasured()
		f.warnUnread()
		if last := cmp.Or(f.last, f.previous.At); last.After(a.Now().Add(toleratedSkew)) {
			a.Notef("%s has times in the future, up to %s; those events are not analyzed; check the time column, and the zone (--times zone=ZONE)",
				f.name, cli.Stamp(&last))
		}
	}
	if err == nil { // a file that breaks off would seem to omit the rest of its rows
		err = open.send(ctx, b, files)
	}
	return b.session.end(ctx, total, err)
}

func (b *batch) sendSorted(ctx context.Context, files []*eventFile) error {
	var size int64
	for _, f := range files {
		size += f.bytes
	}
	bar := b.a.NewProgress(len(files), size)
	defer bar.Clear()
	for e, err := range inTimeOrder(files) {
		if err == nil {
			bar.Add(0, int64(len(e.Data)))
			b.overlap.note(e)
			err = b.add(ctx, e)
		}
		if err != nil {
			return textfile.Name(b.file, err)
		}
	}
	if err := b.send(ctx); err != nil {
		return textfile.Name(b.file, err)
	}
	return nil
}

// begin starts the import of files whose mapping has been detected.
func (b *batch) begin(ctx context.Context, files []*eventFile) error {
	for _, f := range files {
		f.noteMapping()
		f.suggestSource()
	}
	b.file = files[0].spec().File
	return b.session.begin(ctx, files)
}

// batch buffers records and sends them when it is full.
type batch struct {
	a     *cli.App
	in    cli.Client
	total *importCounts
	p     *retry.Patience
	file  string // the file that dead letters of the next request name
	next  analysis.IngestRequest
	size  int
	limit int // record limit for the next request

	session   importSession
	overlap   overlap
	unordered bool // a pipe's events were out of order, and the user was told
}

const (
	batchBytes = 1 << 20
	firstBatch = 100 // size of the first batch; if all of it is invalid, the import stops
)

func (b *batch) add(ctx context.Context, r *records.Event) error {
	if r.File != b.file && (r.ID == "" || len(r.Data) > analysis.MaxObservation) { // it may become a dead letter
		if err := b.send(ctx); err != nil {
			return err
		}
		b.file = r.File
	}
	if n := len(r.Data); n > analysis.MaxObservation { // keep only the start of an oversized record
		r.Data, _ = json.Marshal(string(r.Data[:analysis.MaxObservation/8])) // a string can always be encoded
		r.Wrong = fmt.Sprintf("it has %d bytes, at most %d are allowed", n, analysis.MaxObservation)
	}
	b.next.Items, b.next.Lines, b.next.Equal = append(b.next.Items, r.Data), append(b.next.Lines, r.Line), append(b.next.Equal, r.Equal)
	b.next.Wrong = append(b.next.Wrong, r.Wrong)
	b.size += len(r.Data)
	if len(b.next.Items) < b.limit && b.size < batchBytes {
		return nil
	}
	return b.send(ctx)
}

func allInvalid(n int, reason string) error {
	return entropy.Errorf(entropy.CodeInvalid, "the first %d records are all invalid: %s", n, reason).
		WithHint("the rest was not sent; preview the file with: entropy import --look FILE; discard all dead letters with: entropy ledger dead drop --all")
}

func (b *batch) send(ctx context.Context) error {
	if len(b.next.Items) == 0 {
		return nil
	}
	b.next.File, b.next.Import = b.file, b.session.ID
	if !slices.ContainsFunc(b.next.Wrong, func(w string) bool { return w != "" }) {
		b.next.Wrong = nil
	}
	var results []analysis.IngestResult
	err := b.p.Do(ctx, func() (err error) {
		results, err = b.in.IngestFile(ctx, b.next)
		return err
	})
	b.p.Limit = cli.WatchPatience // the control plane was reachable, and a pipe cannot be read again
	b.session.note(results, b.next.Lines)
	b.total.add(results, func(i int) string { return fmt.Sprintf("%s, line %d: ", b.file, b.next.Lines[i]) })
	none := !slices.ContainsFunc(results, func(r analysis.IngestResult) bool { return r.Status != analysis.IngestDead })
	if err == nil && b.limit == firstBatch && len(results) >= firstBatch && none {
		return allInvalid(len(results), results[0].Reason)
	}
	b.next, b.size, b.limit = analysis.IngestRequest{Items: b.next.Items[:0],
		Lines: b.next.Lines[:0], Equal: b.next.Equal[:0], Wrong: b.next.Wrong[:0]}, 0, entropy.MaxIngest
	return err
}
