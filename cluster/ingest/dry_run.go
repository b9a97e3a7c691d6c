package ingest

import (
	"encoding/json"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// dryRun reports how the rules read items. It returns no mapped field but the time, so that a caller cannot test
// guesses against the hashes of personal data.
func (in *Inbox) dryRun(items []json.RawMessage) []analysis.IngestResult {
	results := make([]analysis.IngestResult, len(items))
	for i, item := range items {
		switch o, kept, err := in.rules.Normalize(item, in.now()); {
		case err != nil:
			results[i] = analysis.IngestResult{Status: analysis.IngestDead, Reason: err.Error()}
		case !kept:
			results[i].Status = analysis.IngestDiscarded
		default:
			results[i] = analysis.IngestResult{Status: entropy.IngestAccepted, TS: o.Event.TS}
		}
	}
	return results
}
