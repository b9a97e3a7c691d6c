package races

import (
	"testing"

	"github.com/entropy-fabric/entropy/internal/tools/testrun/testdata/racy"
)

// The race is between the two tests, so it occurs only if they run in one process.

func TestFirst(t *testing.T) { racy.First() }

func TestSecond(t *testing.T) { racy.Second() }
