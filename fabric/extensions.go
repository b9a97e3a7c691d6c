package fabric

import (
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/internal/files/optional"
	"github.com/entropy-fabric/entropy/persistence/artifact"
)

// The actors fall back silently if the journal or the store lacks one of these optional interfaces.
// The assertions turn a changed signature into a compile error.
var (
	_ actors.TreeJournal        = journalPort{}
	_ actors.UploadStore        = (*artifact.Store)(nil)
	_ optional.BatchStager      = (*artifact.Store)(nil)
	_ optional.LogPutter        = (*artifact.Store)(nil)
	_ optional.CheckpointLinker = (*artifact.Store)(nil)
)
