package analysiscmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

const importLong = `Import events from files into the ledger.

A file can be CSV with a header row (any separator), JSON (lines, concatenated objects or
an array), an XES event log or a system log, and may be compressed. Events in Entropy's
envelope format are imported as they are. Other records need a mapping: the control plane's
rules, flags that name the columns, a rules file, or a built-in rule set.

  entropy import --look orders.csv
  entropy import --time date --step status --case order_id orders.csv
  journalctl -o json | entropy import --normalize journald -

Records from a pipe that stays open are sent within a second, and on SIGINT or SIGTERM.

--look imports nothing. It shows the detected format, the first events as they would be
imported, and a rule that you can save and edit.

Repeating an import is safe: events that were already imported are skipped. Identical lines
within one file count as separate events. Invalid records are kept as dead letters with their
line numbers (see entropy ledger dead), and the exit code is then 1. If all records at the
start of a file are invalid, the rest is not sent. For the rules and limits, see
docs/analysis/importing-events.md.`

func importCommand(a *cli.App) *cobra.Command {
	var o importOptions
	var look bool
	c := &cobra.Command{Use: "import FILE… | -", Short: "Import events from CSV, JSON and log files", Long: importLong,
		Example: "  entropy import orders.csv\n  entropy import --look orders.csv", Args: cli.Argument(1, 1000, "FILE")}
	f := c.Flags()
	f.StringVar(&o.format, "format", "", "input `FORMAT`: csv, json, jsonl, xes or syslog (default: detected)")
	f.StringVar(&o.encoding, "encoding", "", "character `ENCODING`, such as windows-1252 (default: UTF-8, or UTF-16 if detected)")
	f.StringVar(&o.separator, "separator", "", "`CHARACTER` between the cells of a table, or tab (default: detected)")
	f.StringVar(&o.rules, "normalize", "", "map records with the rules in this YAML `FILE`, or with a built-in set: "+strings.Join(ingest.ReadyNames(), ", "))
	f.StringVar(&o.columns.time, "time", "", "`FIELD` with the timestamp; combine two as in \"{date} {time}\"")
	f.StringVar(&o.columns.step, "step", "", "`FIELD` with the name of the step")
	f.StringVar(&o.columns.caseID, "case", "", "`FIELD` with the case ID, which the steps of one run share")
	f.StringVar(&o.columns.entity, "entity", "", "`FIELD` with the entity, such as a host or a supplier")
	f.StringToStringVar(&o.times, "times", nil,
		"how to parse ambiguous timestamps, as `KEY=VALUE`: first=day, first=month, zone=Europe/Berlin, unit=ms, format=%d.%m.%Y")
	f.BoolVar(&look, "look", false, "preview the file's format, fields and events without importing it")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if look {
			return lookAtFiles(a, &o, args)
		}
		return importFiles(ctx, a, &o, args)
	})
}

// importOptions holds the options for reading input files.
type importOptions struct {
	format, encoding, rules string
	columns                 columns
	times                   map[string]string
	separator               string
	suffix                  string // "-column" if the flags are named like --time-column; used in error messages

	follow func(io.Reader) *pipe // wraps input that may stay open, such as a pipe; if nil, that input is read like a file
}

func importFiles(ctx context.Context, a *cli.App, o *importOptions, args []string) error {
	in, err := a.Connect()
	if err != nil {
		return err
	}
	if err := checkDateOrder(a, o, args...); err != nil {
		return err
	}
	total := new(importCounts)
	for _, name := range args {
		if err := importFile(ctx, a, in, name, o, total); err != nil {
			return err
		}
	}
	if err := a.One(total, func() error { return a.Printf("%s\n", total) }); err != nil {
		return err
	}
	if total.Dead > 0 {
		for _, g := range total.groups {
			a.Notef("%d × %s", g.n, cli.Printable(g.first))
		}
		return entropy.Errorf(entropy.CodeInternal, "invalid records kept as dead letters: %d", total.Dead).
			WithHint("list them with: entropy ledger dead ls; after changing the control plane's rules, run: entropy ledger dead replay --all")
	}
	return nil
}

// importCounts counts the records of an import by outcome.
type importCounts struct {
	Accepted  int `json:"accepted"`
	Duplicate int `json:"duplicate"`
	Discarded int `json:"discarded"`
	Dead      int `json:"dead_lettered"`

	groups []reasonGroup // dead letters, grouped by reason
}

// reasonGroup counts the records that were rejected for the same kind of reason.
type reasonGroup struct {
	kind, first string
	n           int
}

const maxReasons = 10 // limit on the number of reason groups

// String summarizes the counts.
func (t *importCounts) String() string {
	return fmt.Sprintf("%d accepted, %d already imported, %d discarded by a rule, %d invalid", t.Accepted, t.Duplicate, t.Discarded, t.Dead)
}

func (t *importCounts) sum() int { return t.Accepted + t.Duplicate + t.Discarded + t.Dead }

func (t *importCounts) add(results []entropy.IngestResult, where func(i int) string) {
	for i, r := range results {
		switch r.Status {
		case entropy.IngestAccepted:
			t.Accepted++
		case entropy.IngestDuplicate:
			t.Duplicate++
		case entropy.IngestDiscarded:
			t.Discarded++
		case entropy.IngestDead:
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

// openRecords opens a file, or stdin for "-", with the options in o. The caller must call done.
func openRecords(a *cli.App, name string, o *importOptions) (r *records.Reader, done func(), err error) {
	in, done := a.Stdin, func() {}
	live := name == "-" && isPipe(in)
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, done, cli.Usagef("%v", err).WithHint("pass a readable file, or - for standard input")
		}
		in, done, live = f, func() { f.Close() }, isPipe(f)
		if info, err := f.Stat(); err == nil && !live {
			bar := a.NewProgress(1, info.Size())
			in, done = bar.Watch(f), func() { bar.Clear(); f.Close() }
		}
	}
	options := records.Options{Name: name, Format: o.format, Encoding: o.encoding, Separator: o.separator, Now: a.Now()}
	if live && o.follow != nil {
		p := o.follow(in)
		in, options.Quiet = p, p.quiet
	}
	if r, err = records.NewReader(in, options); err != nil {
		done()
		return nil, done, fileError(name, err)
	}
	return r, done, nil
}

// fileError prefixes err with the file name, and adds a hint to encoding errors.
func fileError(name string, err error) error {
	e := *entropy.AsError(textfile.Name(name, err))
	if strings.Contains(e.Message, "not UTF-8") {
		return e.WithHint("import it again with its encoding, such as --encoding windows-1252; lines that were already imported are skipped")
	}
	return &e
}

func importFile(ctx context.Context, a *cli.App, in entropy.IngestService, name string, o *importOptions, total *importCounts) error {
	rules, err := o.normalizer(name)
	if err != nil {
		return err
	}
	b := &batch{in: in, total: total, p: a.NewPatience(cli.SendPatience), rules: rules, a: a, file: filepath.Base(name), limit: firstBatch}
	later, cancel := outlast(ctx, pipeGrace)
	defer cancel()
	live := false
	o.follow = func(in io.Reader) *pipe {
		live = true
		return newPipe(ctx, in, func() error { return b.send(later) }, later.Done())
	}
	r, done, err := openRecords(a, name, o)
	if err != nil {
		return err
	}
	defer done()
	if about := r.About(); about != "" {
		a.Notef("%s: %s", name, about)
	}
	r.Interleave()
	if live { // a pipe cannot be reread, so send the records already read even after a signal
		return b.read(later, r, name, o)
	}
	return b.read(ctx, r, name, o)
}

// read sends all records of a file.
func (b *batch) read(ctx context.Context, r *records.Reader, name string, o *importOptions) error {
	total := b.total
	for {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil && r.Format == records.CSV && b.total.sum()+len(b.next.Items) == 0 && rec.Wrong == "" {
			err = o.columns.checkRow(rec.Data)
		}
		if err == nil {
			err = b.add(ctx, &rec)
		} else if sent := b.send(ctx); sent != nil {
			err = sent
		}
		if err != nil {
			e := *entropy.AsError(fileError(name, err))
			e.Message += ", after " + total.String()
			return &e
		}
	}
	if err := b.send(ctx); err != nil {
		return fmt.Errorf("%s, after %s: %w", name, total, err)
	}
	return nil
}

// batch buffers records and sends them when it is full.
type batch struct {
	a     *cli.App
	in    entropy.IngestService
	total *importCounts
	p     *cli.Patience
	rules *ingest.Normalizer // nil to use the control plane's rules
	file  string
	equal records.Equals
	next  entropy.IngestRequest
	size  int
	limit int // record limit for the next request
}

const (
	batchBytes = 1 << 20
	firstBatch = 100 // size of the first batch; if all of it is invalid, the import stops
)

func (b *batch) add(ctx context.Context, r *records.Record) error {
	equal := b.equal.Next(r.Data)
	if b.rules != nil && r.Wrong == "" {
		o, kept, err := b.rules.NormalizeNext(r.Data, equal, b.a.Now())
		switch {
		case err != nil:
			r.Wrong = err.Error()
		case !kept:
			b.total.Discarded++
			return nil
		default:
			r.Data = o.Body
		}
	}
	if n := len(r.Data); n > entropy.MaxObservation { // keep only the start of an oversized record
		r.Data, _ = json.Marshal(string(r.Data[:entropy.MaxObservation/8])) // a string can always be encoded
		r.Wrong = fmt.Sprintf("it has %d bytes, at most %d are allowed", n, entropy.MaxObservation)
	}
	b.next.Items, b.next.Lines, b.next.Equal = append(b.next.Items, r.Data), append(b.next.Lines, r.Line), append(b.next.Equal, equal)
	b.next.Wrong = append(b.next.Wrong, r.Wrong)
	b.size += len(r.Data)
	if len(b.next.Items) < b.limit && b.size < batchBytes {
		return nil
	}
	return b.send(ctx)
}

func (b *batch) send(ctx context.Context) error {
	if len(b.next.Items) == 0 {
		return nil
	}
	b.next.File = b.file
	if !slices.ContainsFunc(b.next.Wrong, func(w string) bool { return w != "" }) {
		b.next.Wrong = nil
	}
	var results []entropy.IngestResult
	err := b.p.Do(ctx, func() (err error) {
		results, err = b.in.IngestFile(ctx, b.next)
		return err
	})
	b.total.add(results, func(i int) string { return fmt.Sprintf("%s, line %d: ", b.file, b.next.Lines[i]) })
	none := !slices.ContainsFunc(results, func(r entropy.IngestResult) bool { return r.Status != entropy.IngestDead })
	if err == nil && b.limit == firstBatch && len(results) >= firstBatch && none {
		return entropy.Errorf(entropy.CodeInvalid, "the first %d records are all invalid: %s", len(results), results[0].Reason).
			WithHint("the rest was not sent; preview the file with: entropy import --look FILE; discard all dead letters with: entropy ledger dead drop --all")
	}
	b.next, b.size, b.limit = entropy.IngestRequest{Items: b.next.Items[:0],
		Lines: b.next.Lines[:0], Equal: b.next.Equal[:0], Wrong: b.next.Wrong[:0]}, 0, entropy.MaxIngest
	return err
}
