package analysiscmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/analysis/openrows"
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
	open    []json.RawMessage // the events that list the files' open rows; set by eachEvent
}

func (f *fileFlags) register(s *pflag.FlagSet, with string) {
	f.options.suffix = "-column"
	f.options.register(s, "with "+with+", ")
}

func (f *offlineFlags) register(s *pflag.FlagSet) {
	s.StringArrayVar(&f.files, "events", nil, "analyze `FILE` locally, without a control plane: CSV, JSON, XES or a system log (repeatable)")
	f.fileFlags.register(s, "--events")
	s.StringVar(&f.muted, "calendar", "", "with --events, mute anomalies during the maintenance windows and holidays in this iCalendar `FILE`")
	s.StringVar(&f.zone, "zone", "", "with --events, time `ZONE` of the weekly pattern and of the calendar's days, such as Europe/Berlin (default UTC)")
}

// service analyzes the files that the flags name, or else connects to the control plane.
func (f *offlineFlags) service(ctx context.Context, a *cli.App) (entropy.EntropyService, error) {
	if len(f.files) > 0 {
		return f.analyze(ctx, a)
	}
	return a.Connect()
}

// muteOffline makes a local analysis ignore anomalies during the events in the --calendar file.
func (f *offlineFlags) muteOffline(ctx context.Context, a *cli.App, service entropy.EntropyService) error {
	c, err := readCalendar(a, f.muted, f.zone)
	if err != nil {
		return err
	}
	for _, m := range c.Mutes {
		if _, err := service.Mute(ctx, m); err != nil {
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
func (f *offlineFlags) analyze(ctx context.Context, a *cli.App) (entropy.EntropyService, error) {
	zone, err := time.LoadLocation(cmp.Or(f.zone, "UTC"))
	if err != nil {
		return nil, cli.Usagef("invalid --zone %q: unknown time zone", f.zone).WithHint("use a name such as Europe/Berlin")
	}
	o := live.NewOffline(live.Config{Analyzer: analyzer.Config{Zone: zone}}, a.Now())
	if f.muted != "" {
		if err := f.muteOffline(ctx, a, o.Service()); err != nil {
			return nil, err
		}
	}
	taken := 0
	if err := f.eachEvent(ctx, a, f.files, func(e *records.Event) error {
		taken++
		o.Take(e.Data)
		return nil
	}); err != nil {
		return nil, err
	}
	if taken == 0 {
		return nil, cli.Usagef("%s contains no valid events", strings.Join(f.files, ", ")).
			WithHint("preview it with: entropy import --look FILE; then name its time with --time-column and --times, or map its fields with --normalize")
	}
	for _, list := range f.open {
		o.Take(list)
	}
	o.Finish()
	if st, err := o.Service().Entropy(ctx, false); err == nil && st.Health.Skewed > 0 {
		a.Notef("skipped %d events whose time is in the future", st.Health.Skewed)
		f.doubts = append(f.doubts, fmt.Sprintf("%d events are in the future", st.Health.Skewed))
	}
	return o.Service(), nil
}

// eachEvent calls take for the events that an import of the files would store, in time order.
func (f *fileFlags) eachEvent(ctx context.Context, a *cli.App, names []string, take func(*records.Event) error) error {
	var files []*eventFile
	defer func() { closeFiles(files) }()
	for _, name := range names {
		file, err := openEvents(a, &f.options, name)
		if err != nil {
			return err
		}
		files = append(files, file)
		if err := f.prepare(ctx, file, len(names)); err != nil {
			return err
		}
	}
	for _, group := range bySource(files) {
		x := mergeFiles(group)
		if u := x.Apply(x.newest().source(), new(openrows.List)); u.Changed {
			f.open = append(f.open, x.events(&u.List)...)
		}
	}
	var seen seenIDs
	var first *records.Event
	all, invalid := 0, 0
	for e, err := range inTimeOrder(files) {
		switch err = cmp.Or(err, ctx.Err()); {
		case err != nil:
		case e.Wrong != "":
			first, invalid = cmp.Or(first, e), invalid+1
		case seen.add(e.ID):
			err = take(e)
		}
		if all++; err != nil {
			return err
		}
	}
	switch {
	case invalid == 0:
	case f.options.exports && (invalid == all || first.Data[0] != '{' && files[0].format == records.JSON):
		return cli.Usagef("%s, line %d: %s", first.File, first.Line, first.Wrong).WithHint("preview the file with: entropy import --look FILE")
	default:
		a.Notef("%s: skipped %d invalid records; the first, on line %d: %s", first.File, invalid, first.Line, cli.Printable(first.Wrong))
		f.doubts = append(f.doubts, fmt.Sprintf("%d of %d records were skipped", invalid, all))
	}
	return nil
}

// prepare detects and sorts one of so many files.
func (f *fileFlags) prepare(ctx context.Context, file *eventFile, files int) error {
	if err := file.spool(ctx); err != nil {
		return err
	}
	if err := file.detect(file.records(ctx)); err != nil {
		return err
	}
	if err := file.checkClear(); err != nil {
		return err
	}
	if file.noteMapping(); file.look.mapped {
		f.doubts = append(f.doubts, file.look.Doubts...)
	}
	if err := file.sort(ctx, files); err != nil {
		return err
	}
	if file.warnUnread(); file.unfinished.open > 0 {
		file.a.Notef("%s: rows that are still open: %d", file.name, file.unfinished.open)
	}
	return file.cut
}

// decoded adapts a function that takes envelopes to [fileFlags.eachEvent].
func decoded(take func(*entropy.Event)) func(*records.Event) error {
	return func(r *records.Event) error {
		var e entropy.Event
		if err := json.Unmarshal(r.Data, &e); err != nil {
			return cli.Usagef("%s, line %d: %v", r.File, r.Line, err)
		}
		take(&e)
		return nil
	}
}

// seenIDs finds repeated events, as the ledger does. It remembers at least the latest maxSeen.
type seenIDs struct{ recent, older map[string]bool }

const maxSeen = 1 << 18

// add reports whether id is new.
func (s *seenIDs) add(id string) bool {
	if s.recent[id] || s.older[id] {
		return false
	}
	if s.recent == nil || len(s.recent) == maxSeen {
		s.recent, s.older = map[string]bool{}, s.recent
	}
	s.recent[id] = id != ""
	return true
}
