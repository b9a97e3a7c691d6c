package analysiscmd

import (
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/records"
)

// learn lets an analyzer take in a file of events in the envelope, "-" for the
// standard input, in the order of the file. It returns the analyzer
// and the time of the newest event. A line that is no event is an error that
// names it; what teaches nothing is counted on stderr.
func learn(a *cli.App, file string, cfg analyzer.Config) (*analyzer.Analyzer, time.Time, error) {
	an := analyzer.New(cfg)
	var newest time.Time
	line, learned, other := 0, 0, 0
	take := func(r *records.Record) error {
		line++
		var e entropy.Event
		err := json.Unmarshal(r.Data, &e)
		if r.Wrong != "" {
			err = errors.New(r.Wrong)
		}
		if err != nil {
			return cli.Usagef("%s, line %d: %v", file, r.Line, err).WithHint("each line is one event in the envelope, as entropy generate writes them; docs/analysis/importing-events.md says how events of other shapes become it")
		}
		o, ok := analyzer.FromEvent(&e)
		if !ok || e.TS.IsZero() {
			other++
			return nil
		}
		learned++
		if r := an.Observe(o, a.Now()); !r.Skewed && o.At.After(newest) {
			newest = o.At
			an.Advance(newest)
		}
		return nil
	}
	r, done, err := openRecords(a, file, new(importing))
	if err != nil {
		return nil, newest, err
	}
	defer done()
	for {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil {
			err = take(&rec)
		}
		if err != nil {
			return nil, newest, fileError(file, err)
		}
	}
	h := an.Health()
	if n := uint64(other) + h.Skewed + h.Duplicates + h.Reordered; n > 0 {
		a.Notef("of %d events %d have no entity, type or time, %d are from the future, %d came twice, %d are older than what their case or series holds: they teach little or nothing",
			line, other, h.Skewed, h.Duplicates, h.Reordered)
	}
	if learned == 0 {
		return nil, newest, cli.Usagef("%s holds no event that the analyzer can learn from", file).WithHint("an event has entity_id, event_type and ts, and its type does not begin with %s", analyzer.OwnPrefix)
	}
	return an, newest, nil
}

// msWords writes milliseconds as people say them.
func msWords(ms float64) string {
	return detect.Words(time.Duration(ms * float64(time.Millisecond)))
}
