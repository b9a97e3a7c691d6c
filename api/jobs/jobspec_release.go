package jobs

import (
	"path"
	"slices"
	"strings"
)

// hasOldFileRules reports whether the worker runs release 0.1.0, which puts inputs only into ENTROPY_INPUT_DIR and
// interprets artifact patterns with [path.Match]. Every release reports its architecture, but only later ones report
// [LabelSecrets].
func (w *Worker) hasOldFileRules() bool {
	return w.Labels["arch"] != "" && w.Labels[LabelSecrets] == ""
}

// needsNewFileRules reports whether the job's inputs or artifact patterns may not work on a worker of release 0.1.0;
// see hasOldFileRules.
func (s *JobSpec) needsNewFileRules() bool {
	return s.expectsInputsInPlace() || slices.ContainsFunc(s.Inputs, func(in Input) bool { return in.Dir }) ||
		slices.ContainsFunc(s.Artifacts, func(glob string) bool {
			return strings.Contains(glob, "**") || strings.Contains(glob, "{") || strings.Contains(glob, "[!") || path.Clean(glob) != glob
		})
}

// expectsInputsInPlace reports whether the job may look for inputs in its working directory. A command that mentions
// ENTROPY_INPUT_DIR is assumed to read its inputs from there instead. The exception is a command that starts a script
// from ENTROPY_INPUT_DIR and has further inputs, because the script may look for those anywhere.
func (s *JobSpec) expectsInputsInPlace() bool {
	if len(s.Inputs) == 0 || s.Cwd != "" || s.Handler != "" {
		return false
	}
	return !slices.ContainsFunc(s.Command, func(arg string) bool {
		startsScript := strings.Contains(arg, "$ENTROPY_INPUT_DIR/$0")
		return strings.Contains(arg, "ENTROPY_INPUT_DIR") && (!startsScript || len(s.Inputs) == 1)
	})
}
