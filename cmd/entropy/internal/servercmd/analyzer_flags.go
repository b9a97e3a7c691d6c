//go:build linux && cgo

package servercmd

import (
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
)

// analyzerFlags holds the control plane's anomaly detection flags.
type analyzerFlags struct {
	off                   bool
	zone, memory, predict string
}

func (f *analyzerFlags) register(s *pflag.FlagSet) {
	s.BoolVar(&f.off, "no-analyzer", false, "disable anomaly detection (docs/analysis/anomaly-detection.md)")
	s.StringVar(&f.zone, "analyzer-zone", "", "time `ZONE` for learning weekly patterns, as in Europe/Berlin (default UTC)")
	s.StringVar(&f.memory, "analyzer-memory", "", "approximate memory limit for learned models, as a `SIZE` (default 512Mi)")
	s.StringVar(&f.predict, "predict", string(live.PredictSome),
		"which predictions to record as events: none, some (the first confident one per case, at most 60 per minute) or all")
}

// config converts the flags to a validated analyzer configuration.
func (f *analyzerFlags) config() (fabric.AnalyzerConfig, error) {
	c := fabric.AnalyzerConfig{Off: f.off, Zone: f.zone, Predict: live.Predict(f.predict)}
	if f.memory != "" {
		n, err := jobs.ParseAmount(f.memory)
		if err != nil {
			return c, cli.Usagef("--analyzer-memory: %v", entropy.AsError(err).Message).WithHint("write a number of bytes such as 256Mi or 1Gi")
		}
		c.Memory = int64(n / entropy.Unit)
		if c.Memory == 0 {
			c.Memory = 1 // make Validate reject it; 0 would select the default
		}
	}
	if err := c.Validate(); err != nil {
		e := entropy.AsError(err)
		return c, cli.Usagef("%s", e.Message).WithHint("%s", e.Hint)
	}
	return c, nil
}
