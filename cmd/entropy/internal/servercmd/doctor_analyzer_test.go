package servercmd

import (
	"context"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// analyzerStatus is a control plane that only reports the status of its analyzer.
type analyzerStatus struct {
	cli.Client
	status entropy.EntropyStatus
	err    error
}

func (f *analyzerStatus) Entropy(context.Context, bool) (entropy.EntropyStatus, error) {
	return f.status, f.err
}

// proves I-4: doctor reports the state of the anomaly analyzer: running normally, replaying stored events, unable to
// store findings, evicting series, or no longer hearing from an event source.
func TestDoctorOfTheAnalyzer(t *testing.T) {
	for want, change := range map[string]func(*entropy.EntropyStatus){
		"84 series":                 func(*entropy.EntropyStatus) {},
		"replaying the ledger":      func(s *entropy.EntropyStatus) { s.State, s.LastRow = analysis.EntropyRebuilding, 9 },
		"cannot store its findings": func(s *entropy.EntropyStatus) { s.Problem = "there is no room" },
		"3 series were evicted":     func(s *entropy.EntropyStatus) { s.Health.Evicted = 3 },
		"cases: 7 were evicted":     func(s *entropy.EntropyStatus) { s.Health.CasesCut = 7 },
		"depot has been silent":     func(s *entropy.EntropyStatus) { s.Sources = []analysis.EntropySource{{System: "depot", Silent: true}} },
	} {
		f := &analyzerStatus{status: entropy.EntropyStatus{State: entropy.EntropyLive, Health: analysis.EntropyHealth{Events: 62033, Series: 84}}}
		change(&f.status)
		var all []string
		for _, x := range examineAnalyzer(t.Context(), f) {
			all = append(all, x.Level+" "+x.Finding+" "+x.Advice)
		}
		if said := strings.Join(all, "; "); !strings.Contains(said, want) {
			t.Errorf("there is no %q in %q", want, said)
		}
	}
	if got := examineAnalyzer(t.Context(), &analyzerStatus{err: entropy.Errorf(entropy.CodeNotFound, "no analyzer")}); got != nil {
		t.Errorf("without one: %+v", got)
	}
}
