package analysiscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
)

// offlineFlags holds the flags for analyzing local files instead of querying a control plane.
type offlineFlags struct {
	fileFlags

	files []string
	zone  string
	muted string // path of an iCalendar file
}

// fileFlags holds the flags for reading event files, and collects warnings that the files may have been misread.
type fileFlags struct {
	options importOptions
	doubts  []string
}

func (f *fileFlags) register(s *pflag.FlagSet, with string) {
	f.options.suffix, with = "-column", "with "+with+", "
	s.StringVar(&f.options.rules, "normalize", "", with+"map the fields with the rules in `FILE` (default: detected)")
	s.StringVar(&f.options.columns.time, "time-column", "", with+"`FIELD` with the timestamp; combine two as in \"{date} {time}\" (default: detected)")
	s.StringVar(&f.options.columns.step, "step-column", "", with+"`FIELD` with the name of the step, or none (default: detected)")
	s.StringVar(&f.options.columns.caseID, "case-column", "", with+"`FIELD` with the case ID, or none (default: detected)")
	s.StringVar(&f.options.columns.entity, "entity-column", "", with+"`FIELD` with the entity, or none (default: detected)")
	s.StringVar(&f.options.columns.outcome, "outcome-column", "", with+"`FIELD` that says whether a run succeeded, or none (default: detected)")
	s.StringVar(&f.options.columns.duration, "duration-column", "", with+
		"`FIELD` with the duration in seconds (milliseconds if its name ends in _ms), or a second timestamp, or none (default: detected)")
	s.StringVar(&f.options.columns.value, "value-column", "", with+"`FIELD` with a number to watch instead of the duration, or none (default: detected)")
	s.StringToStringVar(&f.options.times, "times", nil,
		with+"how to parse timestamps, as `KEY=VALUE`: first=day, first=month, zone=Europe/Berlin, unit=ms, format=%d.%m.%Y")
	s.StringVar(&f.options.separator, "separator", "", with+"`CHARACTER` between the cells of a table, or tab (default: detected)")
	s.StringVar(&f.options.encoding, "encoding", "", with+"character `ENCODING`, such as windows-1252 (default: detected)")
}

func (f *offlineFlags) register(s *pflag.FlagSet) {
	s.StringArrayVar(&f.files, "events", nil, "analyze `FILE` locally, without a control plane: CSV, JSON, XES or a system log (repeatable)")
	f.fileFlags.register(s, "--events")
	s.StringVar(&f.muted, "calendar", "", "with --events, mute anomalies during the maintenance windows and holidays in this iCalendar `FILE`")
	s.StringVar(&f.zone, "zone", "", "with --events, time `ZONE` of the weekly pattern and of the calendar's days, such as Europe/Berlin (default UTC)")
}

// service analyzes the files that the flags name, or else connects to the control plane.
func (f *offlineFlags) service(a *cli.App) (entropy.EntropyService, error) {
	if len(f.files) > 0 {
		return f.analyze(a)
	}
	return a.Connect()
}

// muteOffline makes a local analysis ignore anomalies during the events in the --calendar file.
func (f *offlineFlags) muteOffline(a *cli.App, service entropy.EntropyService) error {
	c, err := readCalendar(a, f.muted, f.zone)
	if err != nil {
		return err
	}
	for _, m := range c.Mutes {
		if _, err := service.(entropy.MuteService).Mute(context.Background(), m); err != nil {
			return err
		}
	}
	return nil
}

// inconclusiveError returns an error if the files may have been misread, and nil otherwise. Callers report this error
// instead of claiming that the files contain no anomalies.
func (f *fileFlags) inconclusiveError() error {
	if len(f.doubts) == 0 {
		return nil
	}
	return entropy.Errorf(entropy.CodeInternal, "the result is inconclusive: nothing was found, but %s", cli.Printable(strings.Join(f.doubts, "; "))).
		WithHint("name the columns with --time-column, --step-column, --case-column, --entity-column, --outcome-column, " +
			"--duration-column or --value-column (all but the first accept none), describe the dates with --times, or correct the skipped records")
}

// analyze runs a local analyzer over the events of all files, in time order.
func (f *offlineFlags) analyze(a *cli.App) (entropy.EntropyService, error) {
	zone, err := time.LoadLocation(cmp.Or(f.zone, "UTC"))
	if err != nil {
		return nil, cli.Usagef("invalid --zone %q: unknown time zone", f.zone).WithHint("use a name such as Europe/Berlin")
	}
	o := live.NewOffline(live.Config{Analyzer: analyzer.Config{Zone: zone}}, a.Now())
	if f.muted != "" {
		if err := f.muteOffline(a, o.Service()); err != nil {
			return nil, err
		}
	}
	var sorter records.Sorter
	drain := func() {
		for _, r := range sorter.Drain() {
			o.Take(r.Data)
		}
	}
	taken := 0
	for _, file := range f.files {
		n, err := f.eachEvent(a, file, func(e *entropy.Observation) {
			if sorter.Add(e.Event.TS, records.Record{Data: e.Body}) {
				drain()
			}
		})
		if err != nil {
			return nil, err
		}
		taken += n
	}
	if taken == 0 {
		return nil, cli.Usagef("%s contains no valid events", strings.Join(f.files, ", ")).
			WithHint("preview it with: entropy import --look FILE; then map its fields with --normalize")
	}
	drain()
	o.Finish()
	if st, err := o.Service().Entropy(context.Background(), false); err == nil && st.Health.Skewed > 0 {
		a.Notef("skipped %d events whose time is in the future", st.Health.Skewed)
		f.doubts = append(f.doubts, fmt.Sprintf("%d events are in the future", st.Health.Skewed))
	}
	return o.Service(), nil
}

// eachEvent calls take for each event in a file, and returns the number of events.
func eachEvent(a *cli.App, file, rulesFile string, take func(*entropy.Observation)) (taken int, err error) {
	return (&fileFlags{options: importOptions{rules: rulesFile}}).eachEvent(a, file, take)
}

// eachEvent calls take for each event in a file, and returns the number of events.
func (f *fileFlags) eachEvent(a *cli.App, file string, take func(*entropy.Observation)) (taken int, err error) {
	rules, err := f.rules(a, file)
	if err != nil {
		return 0, err
	}
	r, done, err := openRecords(a, file, &f.options)
	if err != nil {
		return 0, err
	}
	defer done()
	var equal records.Equals
	dead, first := 0, ""
	for {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return taken, fileError(file, err)
		}
		reason := rec.Wrong
		if reason == "" {
			event, kept, err := rules.NormalizeNext(rec.Data, equal.Next(rec.Data), a.Now())
			if err == nil && kept {
				take(&event)
				taken++
			}
			if err != nil {
				reason = err.Error()
			}
		}
		if reason != "" {
			if dead++; dead == 1 {
				first = reason
			}
		}
	}
	if dead > 0 {
		a.Notef("%s: skipped %d invalid records; the first: %s", file, dead, cli.Printable(first))
		f.doubts = append(f.doubts, fmt.Sprintf("%d of %d records were skipped", dead, dead+taken))
	}
	return taken, nil
}

// rules returns the import rules for a file: those from the flags, or else those that "entropy import --look" would
// choose. It prints any inferred column roles.
func (f *fileFlags) rules(a *cli.App, file string) (*ingest.Normalizer, error) {
	how := f.options
	if isColumn(how.columns.duration) && isColumn(how.columns.value) {
		return nil, cli.Usagef("--duration-column and --value-column cannot be analyzed together").WithHint("run the command once with each")
	}
	if _, err := (&importOptions{times: how.times}).normalizer(file); err != nil {
		return nil, err
	}
	if how.rules == "" && !readableOnce(file) {
		l, err := lookAt(a, &how, file)
		if err != nil {
			return nil, err
		}
		if l.columns != (columns{}) {
			f.noteGuess(a, l)
			c, err := ingest.Parse(file, []byte(l.Rules))
			if err != nil {
				return nil, err
			}
			return ingest.New(c)
		}
		if how.rules, how.columns = l.Rules, (columns{}); l.Rules != "" {
			a.Notef("%s: read with the built-in rules %s", file, l.Rules)
		}
	}
	if err := checkDateOrder(a, &how, file); err != nil {
		return nil, err
	}
	if n, err := how.normalizer(file); err != nil || n != nil {
		return n, err
	}
	return ingest.New(ingest.Config{})
}

func (f *fileFlags) noteGuess(a *cli.App, l *preview) {
	text := l.columns.String()
	if l.first != "" {
		text += "; dates have the " + l.first + " first"
	}
	if l.About != "" {
		text += "; " + l.About
	}
	a.Notef("%s: %s", l.File, cli.Printable(text))
	if names := l.unused(); len(names) > 0 {
		a.Notef("%s: not analyzed: %s", l.File, cli.Printable(cli.Shorten(strings.Join(names, ", "), 400)))
	}
	for _, doubt := range l.Doubts {
		a.Notef("%s: %s; check the columns", l.File, cli.Printable(doubt))
	}
	f.doubts = append(f.doubts, l.Doubts...)
}
