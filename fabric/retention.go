package fabric

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric/internal/retention"
)

// ArchiveDir in a data directory holds the events that were cut from the journal.
const ArchiveDir = retention.ArchiveDir

// FilesGoneBefore returns the end time of the newest job in a data directory whose files were
// pruned ahead of the job, or zero if there is none.
func FilesGoneBefore(dir string) (time.Time, error) { return retention.FilesGoneBefore(dir) }

// Prune starts removing expired data in the background; [Control.Pruned] reports the result. A dry run returns what
// a prune would remove.
func (c *Control) Prune(ctx context.Context, r entropy.PruneRequest) (entropy.PruneReport, error) {
	return c.retention.Prune(ctx, r)
}

// Pruned returns the report of the last prune, or a report that says a prune is in progress.
func (c *Control) Pruned() entropy.PruneReport { return c.retention.Pruned() }
