package analysiscmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/textfile"
)

const importLong = `Take events from files into the ledger.

A file holds a table with the names of its columns (CSV, whatever its separator),
JSON (a line each, one behind the other, or in a list), an event log in XES, or a
system log; packed or not. What is in the fabric's envelope needs no rule. For the
rest either the control plane has rules, or this command is told what the columns
mean, or given a file of rules, or the name of a ready one:

  entropy import --look orders.csv
  entropy import --time date --step status --case order_id orders.csv
  journalctl -o json | entropy import --normalize journald -

--look takes nothing in: it shows what a file seems to be, the first events as they
would be taken, and the rule that says so, to keep and to change.

An import may be repeated: what is there already is told apart, and equal lines of
one file are events of their own. What is not understood is kept with its line, see
entropy ledger dead; then the exit code is 1. When nothing at the beginning of a file
is understood, the rest is not sent. docs/analysis/importing-events.md has the rules and the limits.`

func importCommand(a *cli.App) *cobra.Command {
	var o importing
	var look bool
	c := &cobra.Command{Use: "import FILE… | -", Short: "Take events from tables, JSON and logs", Long: importLong,
		Example: "  entropy import orders.csv\n  entropy import --look orders.csv", Args: cli.Argument(1, 1000, "FILE")}
	f := c.Flags()
	f.StringVar(&o.format, "format", "", "`FORMAT`: csv, json, jsonl, xes or syslog (default: as the file looks)")
	f.StringVar(&o.encoding, "encoding", "", "`NAME` of its encoding, as in windows-1252 (default: UTF-8, or UTF-16 where it is that)")
	f.StringVar(&o.rules, "normalize", "", "`FILE` of rules in YAML to use here, or a ready one: "+strings.Join(ingest.ReadyNames(), ", "))
	f.StringVar(&o.columns.time, "time", "", "the `FIELD` that says when; two as in \"{date} {time}\"")
	f.StringVar(&o.columns.step, "step", "", "the `FIELD` that says what happened")
	f.StringVar(&o.columns.of, "case", "", "the `FIELD` that steps of one run have in common")
	f.StringVar(&o.columns.entity, "entity", "", "the `FIELD` that says to whom or where, as a host or a supplier")
	f.StringToStringVar(&o.times, "times", nil, "how times are written, where that is not clear: `first=day`, first=month, zone=Europe/Berlin, unit=ms, format=%d.%m.%Y")
	f.BoolVar(&look, "look", false, "take nothing in: show what the file seems to be")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if look {
			return lookAtFiles(a, &o, args)
		}
		return importFiles(ctx, a, &o, args)
	})
}

// importing says how files are to be read.
type importing struct {
	format, encoding, rules string
	columns                 columns
	times                   map[string]string
}

func importFiles(ctx context.Context, a *cli.App, o *importing, args []string) error {
	in, err := ingestService(a)
	if err != nil {
		return err
	}
	total := new(imported)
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
		return entropy.Errorf(entropy.CodeInternal, "%d were not understood; they are kept", total.Dead).
			WithHint("entropy ledger dead ls has them; after a change of the rules: entropy ledger dead replay --all")
	}
	return nil
}

// ingestService connects to who takes events from outside.
func ingestService(a *cli.App) (entropy.IngestService, error) {
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	if in, ok := service.(entropy.IngestService); ok {
		return in, nil
	}
	return nil, entropy.Errorf(entropy.CodeNotFound, "this control plane takes no events from outside")
}

// imported counts what became of the items.
type imported struct {
	Accepted  int `json:"accepted"`
	Duplicate int `json:"duplicate"`
	Discarded int `json:"discarded"`
	Dead      int `json:"dead_lettered"`

	groups []reasonGroup // of the dead ones, by what is wrong
}

// reasonGroup is items with the same thing wrong.
type reasonGroup struct {
	kind, first string
	n           int
}

const maxReasons = 10 // kinds of what is wrong that are told apart

// String tells the counts in words.
func (t *imported) String() string {
	return fmt.Sprintf("%d accepted, %d known already, %d discarded by a rule, %d not understood", t.Accepted, t.Duplicate, t.Discarded, t.Dead)
}

func (t *imported) sum() int { return t.Accepted + t.Duplicate + t.Discarded + t.Dead }

func (t *imported) add(results []entropy.IngestResult, where func(i int) string) {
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

// particular is what differs between reasons of one kind.
var particular = regexp.MustCompile(`"[^"]*"?|0x\w+|\d[\d.,]*`)

func (t *imported) count(reason, where string) {
	kind := particular.ReplaceAllString(reason, "…")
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

// openRecords opens a file as it is to be read. The caller calls done.
func openRecords(a *cli.App, name string, o *importing) (r *records.Reader, done func(), err error) {
	in, done := a.Stdin, func() {}
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, done, cli.Usagef("%v", err).WithHint("name a readable file, or - for the standard input")
		}
		in, done = f, func() { f.Close() }
		if info, err := f.Stat(); err == nil {
			bar := a.NewProgress(1, info.Size())
			in, done = bar.Watch(f), func() { bar.Clear(); f.Close() }
		}
	}
	if r, err = records.NewReader(in, records.Options{Name: name, Format: o.format, Encoding: o.encoding, Now: a.Now()}); err != nil {
		done()
		return nil, done, fileError(name, err)
	}
	return r, done, nil
}

// fileError names the file before what is wrong with it, and the flag that helps.
func fileError(name string, err error) error {
	e := *entropy.AsError(textfile.Name(name, err))
	if strings.Contains(e.Message, "not UTF-8") {
		return e.WithHint("name its encoding, as in --encoding windows-1252; what was taken in before that line is told apart then")
	}
	return &e
}

func importFile(ctx context.Context, a *cli.App, in entropy.IngestService, name string, o *importing, total *imported) error {
	rules, err := o.normalizer(name)
	if err != nil {
		return err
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
	b := &batch{in: in, total: total, p: a.NewPatience(cli.SendPatience), rules: rules, a: a, file: filepath.Base(name), most: firstBatch}
	for {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil && r.Format == records.CSV && b.total.sum()+len(b.next.Items) == 0 && rec.Wrong == "" {
			err = o.columns.in(rec.Data)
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

// batch collects items and sends them when there are enough.
type batch struct {
	a     *cli.App
	in    entropy.IngestService
	total *imported
	p     *cli.Patience
	rules *ingest.Normalizer // nil: the control plane's
	file  string
	equal records.Equals
	next  entropy.IngestRequest
	size  int
	most  int // items of the next call
}

const (
	batchBytes = 1 << 20
	firstBatch = 100 // items that show whether a file is understood at all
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
	if n := len(r.Data); n > entropy.MaxObservation { // of what is too large the beginning is kept
		r.Data, _ = json.Marshal(string(r.Data[:entropy.MaxObservation/8])) // a string can always be encoded
		r.Wrong = fmt.Sprintf("it has %d bytes, at most %d are allowed", n, entropy.MaxObservation)
	}
	b.next.Items, b.next.Lines, b.next.Equal = append(b.next.Items, r.Data), append(b.next.Lines, r.Line), append(b.next.Equal, equal)
	b.next.Wrong = append(b.next.Wrong, r.Wrong)
	b.size += len(r.Data)
	if len(b.next.Items) < b.most && b.size < batchBytes {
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
	if err == nil && b.most == firstBatch && len(results) >= firstBatch && none {
		return entropy.Errorf(entropy.CodeInvalid, "nothing of its first %d records is understood: %s", len(results), results[0].Reason).
			WithHint("the rest was not sent. entropy import --look shows what the file seems to be; entropy ledger dead drop --all forgets these")
	}
	b.next, b.size, b.most = entropy.IngestRequest{Items: b.next.Items[:0], Lines: b.next.Lines[:0], Equal: b.next.Equal[:0], Wrong: b.next.Wrong[:0]}, 0, entropy.MaxIngest
	return err
}
