package analysiscmd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/records"
)

// offlineFlags name files that are analyzed in this process, in place of what a control
// plane has seen.
type offlineFlags struct {
	files []string
	rules string
	zone  string
	muted string // a calendar
}

func (f *offlineFlags) register(s *pflag.FlagSet) {
	s.StringArrayVar(&f.files, "events", nil, "analyze `FILE` locally, without a control plane: CSV, JSON, XES or a system log (repeatable)")
	s.StringVar(&f.rules, "normalize", "", "with --events, map the fields with the rules in `FILE` (default: detected)")
	s.StringVar(&f.muted, "calendar", "", "with --events, mute anomalies during the maintenance windows and holidays in this iCalendar `FILE`")
	s.StringVar(&f.zone, "zone", "", "with --events, time `ZONE` of the weekly pattern, such as Europe/Berlin (default UTC)")
}

// service analyzes the files that the flags name, or else connects to the control plane.
func (f *offlineFlags) service(a *cli.App) (entropy.EntropyService, error) {
	if len(f.files) > 0 {
		return f.analyze(a)
	}
	return entropyService(a)
}

// muteOffline mutes what a calendar says in an analysis in this process.
func (f *offlineFlags) muteOffline(service entropy.EntropyService) error {
	var all []entropy.EntropyMute
	if err := reading(f.muted, func(r io.Reader) (err error) {
		all, err = readCalendar(r, entropy.EntropyMute{})
		return err
	}); err != nil {
		return err
	}
	for _, m := range all {
		if _, err := service.(entropy.MuteService).Mute(context.Background(), m); err != nil {
			return err
		}
	}
	return nil
}

// analyze learns from the files that the flags name, all their events in order of time.
func (f *offlineFlags) analyze(a *cli.App) (entropy.EntropyService, error) {
	zone, err := time.LoadLocation(cmp.Or(f.zone, "UTC"))
	if err != nil {
		return nil, cli.Usagef("invalid --zone %q: unknown time zone", f.zone).WithHint("use a name such as Europe/Berlin")
	}
	o := live.NewOffline(live.Config{Analyzer: analyzer.Config{Zone: zone}}, a.Now())
	if f.muted != "" {
		if err := f.muteOffline(o.Service()); err != nil {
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
		n, err := eachEvent(a, file, f.rules, func(e *entropy.Observation) {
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
		return nil, cli.Usagef("%s contains no valid events", strings.Join(f.files, ", ")).WithHint("preview it with: entropy import --look FILE; then map its fields with --normalize")
	}
	drain()
	o.Finish()
	return o.Service(), nil
}

// eachEvent hands the events of a file to take, and returns how many there were.
func eachEvent(a *cli.App, file, rulesFile string, take func(*entropy.Observation)) (taken int, err error) {
	how := &importing{rules: rulesFile}
	rules, err := offlineRules(a, how, file)
	if err != nil {
		return 0, err
	}
	r, done, err := openRecords(a, file, how)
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
	}
	return taken, nil
}

// offlineRules returns the rules that say what the fields of a file mean: those given,
// else what entropy import --look finds.
func offlineRules(a *cli.App, how *importing, file string) (*ingest.Normalizer, error) {
	if how.rules == "" && file != "-" {
		l, err := lookAt(a, how, file)
		if err != nil {
			return nil, err
		}
		if strings.Contains(l.Rules, "\n") {
			c, err := ingest.Parse(file, []byte(l.Rules))
			if err != nil {
				return nil, err
			}
			return ingest.New(c)
		}
		how.rules = l.Rules
	}
	c, err := ReadImportRules(how.rules)
	if err != nil {
		return nil, err
	}
	return ingest.New(c)
}
