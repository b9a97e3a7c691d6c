package jobs

import (
	"maps"
	"slices"
	"strconv"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// LabelLevel is the label in which a worker states the lower [core.Level] of its agent and its supervisor. A job that
// requires it runs on workers of that level or a higher one.
const LabelLevel = "entropy.level"

// LabelHandlersOnly is the label of workers that run Go handlers and no commands; its value is "yes".
const LabelHandlersOnly = "entropy.handlers-only"

// firstLevel is the level of release 0.6.0. A job that needs no more does not require [LabelLevel].
const firstLevel = 1

// TreeLevel is the first level whose workers save and restore the directory of a batch job as a tree, and that know [StdinPath]
// and Pool.OwnFiles.
const TreeLevel = 2

// level returns the lowest level of a worker that runs the job correctly. Return [core.Level] here, as a number, for a
// job that the previous release's worker would run wrongly. The journal stores the result in [Demand], so a higher
// level for jobs that may already be stored needs a migration.
func (s *JobSpec) level() int {
	if stdin, _ := s.SplitStdin(); stdin != nil || s.shipped() || s.Pool != nil && s.Pool.OwnFiles {
		return TreeLevel
	}
	return firstLevel
}

// featureLabels are the labels that workers had for their features up to release 0.6.0. Stored jobs and that release's
// clients name them, so requiring one has no effect.
var featureLabels = []string{"actors", "console", "nodes", "secrets", "signals", "trees", "entropy.batch", "entropy.here", "entropy.pools", "entropy.reuse"}

// validateRequire refuses a feature's label with a value that no worker ever had, which required would ignore.
func (s *JobSpec) validateRequire(bad plain.Report) {
	validateLabels(bad, "require", s.Require)
	for name, value := range s.Require {
		if value != "yes" && slices.Contains(featureLabels, name) {
			bad("require: the label %s is reserved; choose another name", name)
		}
	}
}

// required returns the labels that a worker must carry to run the job.
func (s *JobSpec) required() map[string]string {
	require := s.Require
	for name := range s.Require {
		if slices.Contains(featureLabels, name) {
			require = maps.Clone(require)
			delete(require, name)
		}
	}
	if level := s.level(); level > firstLevel {
		return overlay(require, map[string]string{LabelLevel: strconv.Itoa(level)})
	}
	return require
}

// Level returns the highest level of the jobs that the worker can run.
func (w *Worker) Level() int {
	if stated := w.Labels[LabelLevel]; stated != "" {
		level, _ := strconv.Atoi(stated) // 0 is too old
		return level
	}
	switch {
	case !w.labelsFeatures():
		return core.Level
	case w.Labels["entropy.reuse"] != "", w.Labels["entropy.time-limits"] != "" && !w.RunsCommands():
		return firstLevel
	}
	return 0
}

// TooOld reports whether the worker's release is too old for new jobs. It still finishes the ones that it has.
func (w *Worker) TooOld() bool { return w.Level() < core.OldestLevel }

// RunsCommands reports whether the worker runs commands, and not only Go handlers.
func (w *Worker) RunsCommands() bool {
	if w.labelsFeatures() {
		return w.Labels["console"] != "" || w.Labels["secrets"] == "" // release 0.1.0 has neither
	}
	return w.Labels[LabelHandlersOnly] == ""
}

// labelsFeatures reports whether the worker registered under release 0.6.0 or an earlier one, which had a label for each
// feature instead of a level. Every agent reports its architecture; a simulated worker does not.
func (w *Worker) labelsFeatures() bool { return w.Labels[LabelLevel] == "" && w.Labels["arch"] != "" }
