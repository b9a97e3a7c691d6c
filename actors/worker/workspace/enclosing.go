package workspace

import (
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
)

// Enclosing finds the attempt, of any worker, whose workspace or temporary directory contains
// dir. It returns a path that is removed when that attempt ends, or "" for an ordinary directory.
func Enclosing(dir string) string {
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	for parent := filepath.Dir(dir); parent != dir; dir, parent = parent, filepath.Dir(parent) {
		kind, temps := filepath.Base(parent), newTemps(filepath.Dir(parent))
		switch {
		case kind != workDir && kind != tempDir, unix.Access((&Root{path: parent}).emptyInputs(), unix.F_OK) != nil:
		case kind == workDir && unix.Access(temps.dir, unix.F_OK) == nil: // Go handlers have no temporary directory
			return temps.of(entropy.AssignmentID(filepath.Base(dir))) // the workspace outlives the attempt until its result is delivered
		default:
			return dir
		}
	}
	return ""
}
