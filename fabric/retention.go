package fabric

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/retention"
)

// ArchiveDir is the subdirectory of a data directory that holds the events pruned from the journal.
const ArchiveDir = retention.ArchiveDir

// FilesGoneBefore returns the latest end time among the jobs in dir whose files were pruned, or zero if there are none.
// Retention rules can remove a job's files while they keep its record.
func FilesGoneBefore(dir string) (time.Time, error) { return retention.FilesGoneBefore(dir) }

// Prune starts removing expired data in the background; [Control.Pruned] reports the result. A dry run returns what
// a prune would remove.
func (c *Control) Prune(ctx context.Context, r service.PruneRequest) (service.PruneReport, error) {
	return c.retention.Prune(ctx, r)
}

// Pruned returns the report of the last prune, or a report that says a prune is in progress.
func (c *Control) Pruned() service.PruneReport { return c.retention.Pruned() }
