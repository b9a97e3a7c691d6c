package analysiscmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// eventFile reads a file as events. The preview, the import and every local analysis use it, in the same steps: open
// the file, detect its mapping, and sort its events.
type eventFile struct {
	a     *cli.App
	o     *importOptions
	name  string
	size  int64 // 0 if unknown
	now   time.Time
	in    io.Reader
	owned []io.Closer
	quiet func() bool // see records.Options

	piped         bool // the input can be read only once
	headless      bool // it is a table without a header
	format, about string

	earlier []analysis.Import // the imports whose mapping the file may inherit, newest first

	look  *preview           // set by detect
	rules *ingest.Normalizer // set by detect
	raw   bool               // the control plane maps the records; the rules only find their order

	equal       records.Equals
	previous    records.Event
	discarded   int
	unfinished  unfinishedRows
	unmeasured  unmeasuredRows
	backward    backwardRows
	sorter      records.Sorter
	first, last time.Time // the span of the sorted events
	bytes       int64     // their size
	sent        bool      // its events were imported
	cut         error     // why the rest of the file could not be read
}

// recordSeq is a sequence of records. An error ends it.
type recordSeq = iter.Seq2[records.Record, error]

// openEvents opens a file, or standard input for "-". The caller must close it.
func openEvents(a *cli.App, o *importOptions, name string) (*eventFile, error) {
	if err := o.load(); err != nil {
		return nil, err
	}
	f := &eventFile{a: a, o: o, name: name, now: a.Now(), in: a.Stdin}
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return nil, cli.Usagef("%v", err).WithHint("pass a readable file, or - for standard input")
		}
		f.in, f.owned = file, []io.Closer{file}
		if info, err := file.Stat(); err == nil {
			f.size = info.Size()
		}
	}
	f.piped = isPipe(f.in)
	return f, nil
}

func (f *eventFile) close() {
	for _, c := range f.owned {
		c.Close()
	}
	f.sorter.Close()
}

func closeFiles(files []*eventFile) {
	for _, f := range files {
		f.close()
	}
}

// spool reads a pipe to its end, so that it can be treated as a file. It parses the records meanwhile, so that
// endless input that is no event log fails before it fills the disk.
func (f *eventFile) spool(ctx context.Context) error {
	if !f.piped {
		return nil
	}
	temp, err := records.Spool(f.in, func(in io.Reader) error {
		f.in = in
		for _, err := range f.records(ctx) {
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		f.in, f.owned, f.piped = temp, append(f.owned, temp), false
	}
	return err
}

// records returns the records in the order of the file. Unless the input is a pipe, they can be read again.
func (f *eventFile) records(ctx context.Context) recordSeq {
	return func(yield func(records.Record, error) bool) {
		in, done, err := f.fromStart()
		var r *records.Reader
		if err == nil {
			defer done()
			r, err = records.NewReader(in, records.Options{Name: f.name, Source: f.o.source,
				Format: f.o.format, Encoding: f.o.encoding, Separator: f.o.separator, Now: f.now, Quiet: f.quiet})
		}
		if err == nil {
			f.format, f.about, f.headless = r.Format, r.About(), r.Headless
		}
		for ; err == nil; err = context.Cause(ctx) {
			var rec records.Record
			if rec, err = r.Next(); errors.Is(err, io.EOF) || err == nil && !yield(rec, nil) {
				return
			} else if err != nil {
				break
			}
		}
		yield(records.Record{}, textfile.Name(f.name, err))
	}
}

// fromStart returns the input for one pass, with a progress bar, and a function that ends the pass.
func (f *eventFile) fromStart() (in io.Reader, done func(), err error) {
	if f.piped {
		return f.in, func() {}, nil
	}
	file := f.in.(rereadable)
	start, err1 := file.Seek(0, io.SeekCurrent)
	end, err2 := file.Seek(0, io.SeekEnd)
	_, err3 := file.Seek(start, io.SeekStart)
	bar := f.a.NewProgress(1, end-start)
	return bar.Watch(io.NewSectionReader(file, start, end-start)), bar.Clear, cmp.Or(err1, err2, err3)
}

// rereadable is input that is not a pipe.
type rereadable interface {
	io.Seeker
	io.ReaderAt
}

var errNoTime = errors.New("it has no time")

// normalize maps one record. The argument equal is the number of identical records before it.
func (f *eventFile) normalize(record []byte, equal int) (o analysis.Observation, kept bool, err error) {
	o, kept, err = f.rules.NormalizeNext(record, equal, f.now)
	if err != nil && f.o.exports {
		if exported, ok := readExported(record); ok {
			return exported, true, nil
		}
	}
	if errors.Is(err, ingest.ErrNoRule) && f.isTable() {
		err = fmt.Errorf("%w in %s", errNoTime, f.look.columns.time)
	}
	if kept && f.o.source != "" && o.Event.Source.System != f.o.source {
		err = setSource(&o, f.o.source)
	}
	return o, kept, err
}

// readExported reads a ledger row or one of Entropy's own events, neither of which can be imported.
func readExported(record []byte) (o analysis.Observation, ok bool) {
	var row struct{ Event json.RawMessage }
	if o.Body = record; json.Unmarshal(record, &row) == nil && len(row.Event) > 0 {
		o.Body = row.Event
	}
	ok = json.Unmarshal(o.Body, &o.Event) == nil && !o.Event.TS.IsZero() && o.Event.Type != "" && o.Event.EntityID != ""
	return o, ok
}

func setSource(o *analysis.Observation, system string) (err error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(o.Body, &fields); err != nil {
		return err
	}
	o.Event.Source.System = system
	if fields["source"], err = json.Marshal(o.Event.Source); err == nil {
		o.Body, err = json.Marshal(fields)
	}
	return err
}

// event converts the file's next record. It returns nil if a rule discards the record, or its step has not ended.
func (f *eventFile) event(rec records.Record) *records.Event {
	f.previous.Row++
	e := &records.Event{Record: rec, File: filepath.Base(f.name), Row: f.previous.Row, Equal: f.equal.Next(rec.Data)}
	if rec.Wrong != "" {
		return e
	}
	o, kept, err := f.normalize(rec.Data, e.Equal)
	if err != nil && f.readsUnmeasured(rec) {
		o, kept, err = f.normalizeUnmeasured(e, err)
	}
	c := &f.look.columns
	if !f.raw && (err != nil && c.isUnfinished(rec) || err == nil && c.isDatedByEnd() && isImpossibleEnd(o.Event.TS, f.now)) {
		f.noteUnfinished(rec)
		return nil
	}
	if err == nil && kept && c.key != "" {
		err = f.identify(&o, rec.Data)
	}
	switch {
	case err == nil && kept:
		if place(e, &o.Event); !f.raw {
			e.Data = o.Body
			f.noteBackward(&o.Event, rec.Line)
		}
		if !f.raw && c.isDatedByEnd() {
			f.noteEnded(&o.Event, rec)
		}
		f.previous = *e
	case f.raw: // the control plane may still read it, so it stays behind its predecessor
		e.At, e.Case = f.previous.At, f.previous.Case
	case err != nil:
		e.Wrong = err.Error()
	default:
		f.discarded++
		return nil
	}
	return e
}

// place sets the fields by which e is sorted.
func place(e *records.Event, v *entropy.Event) {
	e.ID, e.At, e.Case, e.Step = v.ID, v.TS.UTC(), cmp.Or(v.CorrelationID, v.EntityID), v.Step()
}

// sort reads the file into its sorter, with the memory of one in so many files. If the file breaks off, it sets f.cut.
func (f *eventFile) sort(ctx context.Context, files int) error {
	f.sorter.Memory = records.MaxSorted / files
	invalid := 0
	for rec, err := range f.records(ctx) {
		if f.cut = err; err != nil {
			break
		}
		e := f.event(rec)
		if e == nil {
			continue
		}
		if e.Wrong == errRepeatedKey.Error() {
			return cli.Usagef("%s, line %d: %v (%s)", f.name, e.Line, errRepeatedKey, f.look.columns.key).
				WithHint("name all the columns that identify a row, as in --key order,line, or remove the repeated row")
		}
		if !e.At.IsZero() && (f.first.IsZero() || e.At.Before(f.first)) {
			f.first = e.At
		}
		if f.bytes += int64(len(e.Data)); e.At.After(f.last) {
			f.last = e.At
		}
		if err := f.sorter.Add(e); err != nil {
			return err
		}
		if invalid += boolToInt(e.Wrong != ""); f.o.sends && invalid == firstBatch && e.Row == firstBatch {
			f.cut = textfile.Name(f.name, allInvalid(firstBatch, e.Wrong))
			break
		}
	}
	f.equal = records.Equals{}
	return context.Cause(ctx)
}

// inTimeOrder merges the events of sorted files.
func inTimeOrder(files []*eventFile) records.Events {
	all := make([]records.Events, len(files))
	for i, f := range files {
		all[i] = f.sorter.Sorted()
	}
	return records.Merge(all)
}
