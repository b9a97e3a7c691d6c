package analysiscmd

import (
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
)

// unmeasuredRows describes the rows that are valid as the flags describe them, but whose detected outcome or duration is not.
type unmeasuredRows struct {
	rules *ingest.Normalizer // reads only the named columns; nil if such rows are invalid
	count int
	first string // the line and the error of the first
}

// allowUnmeasured prepares an import with --time for such rows. The first rule of config is that of the file's columns.
func (f *eventFile) allowUnmeasured(config ingest.Config) (err error) {
	if f.o.sends && f.o.columns.time != "" && f.detectsMeasures() {
		config.Rules = slices.Concat([]ingest.Rule{f.o.columns.rule(f.source())}, config.Rules[1:])
		f.unmeasured.rules, err = f.o.normalizer(config)
	}
	return err
}

// readsUnmeasured reports whether a record is valid without the detected columns.
func (f *eventFile) readsUnmeasured(rec records.Record) bool {
	if f.unmeasured.rules == nil {
		return false
	}
	_, _, err := f.unmeasured.rules.Normalize(rec.Data, f.now)
	return err == nil
}

// normalizeUnmeasured maps and counts a record that the detected columns made invalid for the given reason.
func (f *eventFile) normalizeUnmeasured(e *records.Event, why error) (analysis.Observation, bool, error) {
	u := &f.unmeasured
	if u.count++; u.count == 1 {
		u.first = fmt.Sprintf("line %d: %v", e.Line, why)
	}
	return u.rules.NormalizeNext(e.Data, e.Equal, f.now)
}

func (f *eventFile) warnUnmeasured() {
	if u := &f.unmeasured; u.count > 0 {
		f.a.Notef("%s: rows read without the detected outcome, duration and value: %d, such as %s", f.name, u.count, cli.Printable(u.first))
	}
}
