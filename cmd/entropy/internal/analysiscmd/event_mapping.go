package analysiscmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/format/when"
)

const (
	sampleSize     = 10_000 // number of records used to infer column roles
	ruleSampleSize = 500    // number of records used to test rules
)

// detect chooses the rules that map the file's records to events. It infers columns from the earliest records, so that
// the order of the rows does not change the choice.
func (f *eventFile) detect(all recordSeq) error {
	if err := f.sample(all); err != nil {
		return err
	}
	if err := f.checkHeader(); err != nil {
		return err
	}
	head := f.look
	if err := f.choose(); err != nil || f.piped || head.columns.time == "" {
		return err
	}
	earliest, total := f.earliest(all)
	if earliest == nil {
		return nil
	}
	if err := f.sample(recordsOf(earliest)); err != nil {
		return err
	}
	f.look.Broken, f.look.first, f.look.total, f.look.names = head.Broken, head.first, total, head.names
	return f.choose()
}

func recordsOf(list []records.Record) recordSeq {
	return func(yield func(records.Record, error) bool) {
		for _, rec := range list {
			if !yield(rec, nil) {
				return
			}
		}
	}
}

// sample starts a new preview, with statistics on the fields of the first records.
func (f *eventFile) sample(all recordSeq) error {
	l := &preview{File: f.name, Fields: []field{}, Events: []json.RawMessage{}}
	f.look = l
	for rec, err := range all {
		if err != nil && l.Records == 0 {
			return err
		} else if err != nil {
			l.Broken = append(l.Broken, err.Error())
			break
		}
		var doc map[string]any
		l.sampleFull = l.Records == sampleSize
		l.Records = min(sampleSize, l.Records+1)
		switch {
		case rec.Wrong != "":
			l.broken(rec.Line, rec.Wrong)
		case json.Unmarshal(rec.Data, &doc) == nil && doc != nil:
			l.sample = append(l.sample, rec)[:min(ruleSampleSize, len(l.sample)+1)]
			l.addRecord("", doc, rec.Data)
		}
		if l.Records == sampleSize && (f.piped || !l.undecided()) {
			break
		}
	}
	for i := range l.Fields {
		l.Fields[i].dropPlaceholders()
		l.names = append(l.names, l.Fields[i].Name)
	}
	slices.Sort(l.names)
	l.Format, l.About, l.headless, l.total = f.format, f.about, f.headless, l.Records
	return nil
}

// broken notes an invalid record, unless the preview already lists enough.
func (l *preview) broken(line int, reason string) {
	if len(l.Broken) < 5 {
		l.Broken = append(l.Broken, "line "+strconv.Itoa(line)+": "+reason)
	}
}

// earliest returns a sample of the earliest valid records in time order, and the number of all records. The sample is
// nil if the first records are in that order already.
func (f *eventFile) earliest(all recordSeq) (sample []records.Record, total int) {
	var kept []*records.Event
	trim := func() {
		slices.SortFunc(kept, func(a, b *records.Event) int { return cmp.Or(records.Compare(a, b), bytes.Compare(a.Data, b.Data)) })
		kept = kept[:min(len(kept), sampleSize)]
	}
	ordered := true
	for rec, err := range all {
		if err != nil || ordered && total == sampleSize { // sort reports the error
			break
		}
		total++
		if o, ok, _ := f.normalize(rec.Data, 0); ok {
			e := &records.Event{Record: rec}
			place(e, &o.Event)
			ordered = ordered && (len(kept) == 0 || !e.At.Before(kept[len(kept)-1].At))
			if kept = append(kept, e); len(kept) == 2*sampleSize {
				trim()
			}
		}
	}
	if ordered {
		return nil, total
	}
	trim()
	for _, e := range kept {
		sample = append(sample, e.Record)
	}
	return sample, total
}

// choose sets the rules for the sample. Those of the flags come first; without any, the records are envelopes, or a
// built-in set reads them, or their columns are inferred.
func (f *eventFile) choose() error {
	l, o := f.look, f.o
	if o.columns != (columns{}) {
		return f.chooseColumns()
	}
	if err := f.use(*o.config); err != nil {
		return err
	}
	if o.rules != "" || len(l.sample) == 0 || 2*f.understood() > len(l.sample) {
		l.Rules, l.mapped = o.rules, true
		return l.checkOrder(f.rules, f.now)
	}
	envelopes := f.rules
	for _, ready := range ingest.ReadyNames() {
		if c, _ := ingest.Ready(ready); f.use(c) == nil && 2*f.understood() > len(l.sample) {
			l.Rules, l.mapped = ready, true
			return l.checkOrder(f.rules, f.now)
		}
	}
	f.rules = envelopes
	return f.chooseColumns()
}

// chooseColumns infers the columns that the flags left unset, and makes a rule of them.
func (f *eventFile) chooseColumns() error {
	l, o := f.look, f.o
	config := *o.config
	named := f.inherit(&config.Times)
	if given := o.columns; o.suffix == "" && given.time != "" && isColumn(given.entity) && isColumn(given.duration) {
		named.step, named.caseID = cmp.Or(named.step, noColumn), cmp.Or(named.caseID, noColumn) // the flags describe a whole series
	}
	c, unknown := l.guess(named), l.checkColumns(o.columns, o.suffix)
	switch {
	case c.time == "" && o.columns != (columns{}):
		return cmp.Or(unknown, error(cli.Usagef("%s: no timestamp field found", f.name).
			WithHint("name it with --time%s; list the fields with: entropy import --look FILE", o.suffix)))
	case c.time == "":
		return nil
	case o.suffix == "" && o.columns.time != "":
		l.keepNames(&c, o.columns)
	}
	var err error
	if c.key, err = f.chooseKey(); err != nil {
		return err
	}
	if named.time == "" {
		if err := l.checkTimes(c); err != nil {
			return err
		}
	}
	if x := l.used("case"); o.sends && isColumn(named.caseID) && x != nil && x.Values == x.filled && !isColumn(c.step) && isColumn(c.entity) {
		l.doubt("with --case, a %s that stops can be missed; import the source again with --key %s and without --case", c.entity, cmp.Or(c.key, c.caseID))
	}
	if l.inherited == "" && (o.suffix != "" || o.columns.time == "") {
		l.askRoles(named)
	}
	if l.askUnit(c); l.asks(unitFlag) && f.sourceExists() && o.suffix == "" && o.columns.time != "" && o.columns.measures == (measures{}) {
		c.unit, l.questions = when.Seconds, nil // a script that already feeds this source goes on with the unit of its stored events
	}
	config.Rules = append([]ingest.Rule{c.rule(f.source())}, config.Rules...)
	if l.first == "" && cmp.Or(o.times["first"], o.times["format"], config.Times.First, config.Times.Format) == "" {
		l.first = l.order()
	}
	config.Times.First = cmp.Or(config.Times.First, l.first)
	if err := f.use(config); err != nil {
		return err
	}
	l.columns, l.times, l.mapped = c, config.Times, true
	if err := f.allowUnmeasured(config); err != nil {
		return err
	}
	l.assumed = f.assumptions(config)
	if err := l.checkOrder(f.rules, f.now); err != nil || len(l.sample) == 0 || f.quiet != nil && f.format != records.CSV {
		return err // the later objects of an open pipe may have other fields
	}
	return cmp.Or(f.checkReadable(unknown), l.checkColumns(columns{measures: o.columns.measures}, o.suffix))
}

// checkReadable returns an error if the columns map no record of the sample. It prefers unknown, the error of a column flag.
func (f *eventFile) checkReadable(unknown error) error {
	finished := slices.DeleteFunc(slices.Clone(f.look.sample), f.look.columns.isUnfinished)
	if len(finished) == 0 || f.understood() > 0 || slices.ContainsFunc(finished, f.readsUnmeasured) {
		return nil
	}
	var err error
	for _, rec := range finished {
		if _, _, err = f.normalize(rec.Data, 0); !errors.Is(err, errNoTime) {
			break
		}
	}
	if err == nil {
		return nil
	}
	return cmp.Or(unknown, error(cli.Usagef("%s: %v", f.name, err).
		WithHint("describe the times with --times, or name other columns than %s", cli.Printable(f.look.columns.String()))))
}

// assumptions describes the defaults that settle how the sample's times are read with the rules c.
func (f *eventFile) assumptions(c ingest.Config) (all []string) {
	if f.o.setTimes(&c.Times) != nil {
		return nil
	}
	ambiguous := func(x field) bool {
		return x.Use == "time" && !x.dayFirst && !x.monthFirst && slices.ContainsFunc(x.Examples, dottedDate().MatchString)
	}
	if c.Times.First == "" && c.Times.Format == "" && slices.ContainsFunc(f.look.Fields, ambiguous) {
		all = append(all, "dates are read with the day first")
	}
	if c.Times.Zone != "" {
		return all
	}
	c.Times.Zone = "Asia/Tokyo" // any zone but UTC moves the times that have none
	elsewhere, err := ingest.New(c)
	if err == nil && slices.ContainsFunc(f.look.sample, func(rec records.Record) bool {
		here, _, err := f.rules.Normalize(rec.Data, f.now)
		there, _, _ := elsewhere.Normalize(rec.Data, f.now)
		at := here.Event.TS
		return err == nil && !at.Equal(there.Event.TS) && !at.Equal(at.Truncate(24*time.Hour)) // a plain date needs no zone
	}) {
		all = append(all, "times are read as UTC (see --times zone=ZONE)")
	}
	return all
}

// keepNames undoes the guesses that would name series. An import with --time takes those only from its flags, so that
// the same command always continues the same series.
func (l *preview) keepNames(c *columns, given columns) {
	for _, use := range []string{"step", "case", "entity"} {
		if f := l.used(use); f != nil && given.byUse()[use] == "" {
			f.Use = ""
			l.doubt("%s looks like the %s, but with --time only --%[2]s makes it that", f.Name, use)
		}
	}
	c.step, c.caseID, c.entity = given.step, given.caseID, given.entity
}

// use makes c, with the settings of --times, the file's rules.
func (f *eventFile) use(c ingest.Config) (err error) {
	f.rules, err = f.o.normalizer(c)
	return err
}

// understood returns how many records of the sample the rules convert to events.
func (f *eventFile) understood() (n int) {
	for _, rec := range f.look.sample {
		_, kept, err := f.normalize(rec.Data, 0)
		n += boolToInt(kept && err == nil)
	}
	return n
}

// noteMapping prints how the file is read.
func (f *eventFile) noteMapping() {
	l := f.look
	note := func(text string) { f.a.Notef("%s: %s", f.name, cli.Printable(text)) }
	if l.About != "" {
		note(l.About)
	}
	switch {
	case f.raw:
	case l.columns.time != "":
		text := l.columns.String()
		if l.first != "" {
			text += "; dates have the " + l.first + " first"
		}
		for _, assumption := range l.assumed {
			text += "; " + assumption
		}
		if note(text); l.inherited != "" {
			note(l.inherited)
		}
		if l.columns.key != "" {
			note("rows are identified by " + l.columns.key + "; other columns are stored only if they are analyzed")
		}
		if names := l.fieldNames(func(x *field) bool { return x.Use == "" && x.filled > 0 }); len(names) > 0 {
			note("not analyzed: " + cli.Shorten(strings.Join(names, ", "), 400))
		}
		for _, doubt := range l.Doubts {
			note(doubt + "; check the columns")
		}
	case l.Rules != f.o.rules:
		note("read with the built-in rules " + l.Rules)
	}
}
