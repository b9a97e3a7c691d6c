package fabric

import (
	"github.com/entropy-fabric/entropy/actors"
)

// The actors fall back silently if the journal lacks this optional interface.
var _ actors.TreeJournal = journalPort{}
