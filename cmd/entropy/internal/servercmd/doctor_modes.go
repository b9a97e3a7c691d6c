package servercmd

import (
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/uidrange"
)

// examineModes warns if the workers differ in the accounts that they give to jobs.
func examineModes(workers []entropy.WorkerInfo) []finding {
	names := map[string][]string{}
	for i := range workers {
		if w := &workers[i]; w.State != jobs.WorkerLeft && w.Labels[uidrange.ModeLabel] != "" {
			names[w.Labels[uidrange.ModeLabel]] = append(names[w.Labels[uidrange.ModeLabel]], string(w.ID))
		}
	}
	if len(names) < 2 {
		return nil
	}
	var modes []string
	for _, mode := range slices.Sorted(maps.Keys(names)) {
		modes = append(modes, mode+" on "+human.Some(names[mode], 3))
	}
	return []finding{{"account modes", levelWarn, "the workers differ in --run-as, so a job's permissions depend on its worker: " + strings.Join(modes, "; "),
		"to run jobs as their users on a machine, repeat its entropy service install or join with --login-accounts; " +
			"for other modes, see docs/security/job-isolation.md"}}
}
