package servercmd

import (
	"context"
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// examineAnalyzer checks the analyzer's health. It returns nil if the analyzer is disabled.
func examineAnalyzer(ctx context.Context, service cli.Client) (out []finding) {
	const subject = "analyzer"
	st, err := service.Entropy(ctx, false)
	switch {
	case entropy.ErrorCode(err) == entropy.CodeNotFound, entropy.ErrorCode(err) == entropy.CodeForbidden: // disabled, or the caller lacks permission
		return nil
	case err != nil:
		return []finding{failure(subject, err)}
	case st.State == analysis.EntropyRebuilding:
		out = append(out, finding{subject, levelOK, fmt.Sprintf("replaying the ledger: row %d of %d", st.Row, st.LastRow), ""})
	default:
		out = append(out, finding{subject, levelOK, fmt.Sprintf("%d events in %d series, %d open anomalies", st.Health.Events, st.Health.Series, st.Health.Open), ""})
	}
	if st.Problem != "" {
		out = append(out, finding{subject, levelWarn, "cannot store its findings: " + st.Problem,
			"check the control plane's free disk space; the analyzer retries automatically"})
	}
	if n := st.Health.Evicted; n > 0 {
		out = append(out, finding{subject, levelWarn, fmt.Sprintf("memory limit reached: %d series were evicted", n),
			"raise --analyzer-memory, or filter out events that create an unbounded number of entities"})
	}
	if n := st.Health.CasesCut; n > 0 {
		out = append(out, finding{subject, levelWarn, fmt.Sprintf("too many open cases: %d were evicted, so their missing steps are not reported", n),
			"check that the events of one case share a correlation ID, and that each case has a last step"})
	}
	if n := st.Health.Skewed; n > 0 {
		out = append(out, finding{subject, levelWarn, "ignored " + human.Count(int(n), "event") + " with a time in the future",
			"check the sender's clock and time zone; for a file, repeat the import with --times zone=ZONE and --replace"})
	}
	for _, x := range st.Sources {
		if x.Silent {
			out = append(out, finding{"source " + x.System, levelWarn, "source " + x.System + " has been silent since " + cli.Stamp(&x.Heard) +
				", far longer than usual", "check the system that sends its events; until it resumes, its events are not reported as late"})
		}
	}
	return out
}
