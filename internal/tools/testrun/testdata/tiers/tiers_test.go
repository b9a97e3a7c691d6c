package tiers

import (
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func TestQuick(t *testing.T) { t.Logf("ran quick-%d", testenv.Count(1, 100)) }

func TestIntegration(t *testing.T) {
	testenv.Integration(t)
	t.Log("ran integration")
}

func TestRelease(t *testing.T) {
	testenv.Release(t, "slurm")
	t.Log("ran release")
}

func TestSoak(t *testing.T) {
	testenv.Soak(t)
	t.Log("ran soak")
}
