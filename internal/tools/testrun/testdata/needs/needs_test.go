package needs

import (
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func TestPasses(t *testing.T) {}

func TestNeedsProgram(t *testing.T) { testenv.Program(t, "no-such-program") }
