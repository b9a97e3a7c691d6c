package jobcmd

import (
	"slices"
	"testing"

	"github.com/spf13/pflag"
)

// proves that clone knows every flag of submit: each is in the table, or says
// nothing about the specification.
func TestCloneKnowsEveryFlag(t *testing.T) {
	other := []string{"id", "idempotency-key", "array", "each-line", "replace", "max-running", "hold", "links", "setup-file"}
	s := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(submitFlags).register(s)
	s.VisitAll(func(f *pflag.Flag) {
		if (specOf[f.Name] != nil) == slices.Contains(other, f.Name) {
			t.Errorf("--%s must be in specOf of clone.go, or among those that are no part of a specification", f.Name)
		}
	})
}
