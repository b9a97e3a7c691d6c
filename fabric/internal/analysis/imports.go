package analysis

import (
	"context"

	"github.com/entropy-fabric/entropy"
	api "github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cluster/ingest"
)

// Intake returns the service for external events.
func (e *Engine) Intake() entropy.IngestService {
	return struct {
		*ingest.Inbox
		api.ImportService
	}{e.inbox, e.imports}
}

// relearn makes a change that removes events from the ledger, and has the analyzer forget them.
func (e *Engine) relearn(ctx context.Context, change func() error) error {
	if e.watch == nil {
		return change()
	}
	return e.watch.Relearn(ctx, change)
}
