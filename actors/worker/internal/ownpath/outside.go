package ownpath

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/worker/internal/warm"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

const (
	maxSearched       = 10_000            // entries below one directory that are searched for changes
	listedPerSearched = 20                // how many times as many entries are listed to find changed directories
	aside             = "entropy-outside" // the subdirectory of the copy for files that the job wrote to its workspace
)

// reportOutside warns of files that changed next to the copy or in a lasting home.
func (v *View) reportOutside(c *jobs.Completion) {
	var dirs []string
	if v.shown && v.Spec.Batch == nil && v.Spec.Image == "" {
		if parent := filepath.Dir(v.dir); v.may(parent, writable) {
			dirs = append(dirs, parent)
		}
	}
	if v.InCopy && v.As.Allotted {
		dirs = append(dirs, v.As.Home)
	}
	if v.beside != nil {
		v.keepBeside(c)
		dirs = append(dirs, filepath.Dir(v.Workspace.Path()))
	}
	for _, dir := range dirs {
		if paths := v.changedIn(dir); len(paths) > 0 {
			v.warnf(c, "%s on worker %s, outside the job's directory, changed while the job ran and is not saved", human.Some(paths, 3), v.Worker)
		}
	}
}

// keepBeside renames new entries of the workspace into the copy. Only a job of the worker's own account can create them.
func (v *View) keepBeside(c *jobs.Completion) {
	entries, err := jobfs.List(v.Workspace.Path())
	var names []string
	for _, e := range entries {
		name := e.Name()
		from, to := filepath.Join(v.Workspace.Path(), name), filepath.Join(v.Workspace.Scratch(), aside)
		known := slices.ContainsFunc(v.beside, func(old fs.DirEntry) bool { return old.Name() == name })
		if known || name == workspace.Stdout || name == workspace.Stderr || e.IsDir() && os.Remove(from) == nil {
			continue
		}
		if _, taken := os.Lstat(to + "/" + name); taken == nil { // from an earlier run
			to = filepath.Join(to, filepath.Base(v.Workspace.Path()))
		}
		names, err = append(names, "../"+name), cmp.Or(err, os.MkdirAll(to, 0o755), os.Rename(from, to+"/"+name))
	}
	const lost = "files that it wrote outside its directory are lost: "
	switch {
	case err != nil && c.Outcome == jobs.OutcomeSucceeded:
		jobdir.Fail(c, lost+err.Error())
	case err != nil:
		v.warnf(c, lost+"%v", err)
	case len(names) > 0:
		v.warnf(c, "the job wrote %s outside its directory; that is kept in %s", human.Some(names, 3), aside)
	}
}

// changedIn returns the entries of a directory that changed while the job ran, except hidden ones and the worker's own.
func (v *View) changedIn(dir string) (paths []string) {
	_ = v.As.Do(func() error { // on error, the job could not write there either
		entries, err := jobfs.List(dir)
		for _, e := range entries {
			path, budget := filepath.Join(dir, e.Name()), max(maxSearched/len(entries), 10)
			isWorkspace := !childkey.Generated(fmt.Sprintf("%.36s", e.Name())).IsZero() || warm.IsInterpreter(entropy.AssignmentID(e.Name())) ||
				within(v.Workspace.Path(), path)
			if e.Name()[0] != '.' && !isWorkspace && path != v.dir && changedSince(path, v.Placed, budget) {
				paths = append(paths, path)
			}
		}
		return err
	})
	return paths
}

// changedSince reports whether a file at or below a path has changed. After budget entries it examines only directories,
// which is much faster, and finds new files but not rewritten ones.
func changedSince(path string, t time.Time, budget int) bool {
	visited, fileChanged, dirChanged := 0, false, false
	found := func() bool { return fileChanged || dirChanged && visited > budget }
	_ = jobfs.WalkDir(path, func(_ string, e fs.DirEntry, err error) error { // the function returns no error
		if visited++; err == nil && (e.IsDir() || e.Type().IsRegular() && visited <= budget) {
			if info, err := e.Info(); err == nil && system.FileOf(info).Changed.After(t) {
				fileChanged, dirChanged = !e.IsDir(), true
			}
		}
		if found() || visited > listedPerSearched*budget {
			return fs.SkipAll
		}
		return nil
	})
	return found()
}
