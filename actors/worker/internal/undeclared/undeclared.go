// Package undeclared handles the files that a job leaves in its working directory without declaring them as artifacts.
package undeclared

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/jobcopy"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const listFile = "/changes" // in the workspace

// SaveList lists a job's changes to its project, and reports whether it may have any. Call it before the workspace is
// unmounted. After an error there is no list, so [LoadList] fails. It fills in start.Entries, Built and Workspaces.
func SaveList(d workspace.Dir, plan *workspace.Plan, as *runas.Account, start *changes.Start) (bool, error) {
	dir, err := filepath.EvalSymlinks(d.Path())
	if err != nil {
		return true, err
	}
	start.Workspaces = filepath.Dir(dir) + "/"
	dir = filepath.Join(dir, filepath.Base(d.Scratch()))
	given, err := givenEntries(plan)
	if err != nil {
		return true, err
	}
	var list changes.List
	if start.Entries = given; plan.Setup != nil && plan.Setup.Packages {
		start.Built = plan.Setup.Environment.Source()
	}
	if err := as.Do(func() error { list = changes.Scan(dir, start); return nil }); err != nil {
		return true, err
	}
	if len(list.Entries) == 0 && list.Problem == "" && !start.Continued {
		return false, nil
	}
	if plan.MountWorkdir {
		if err := retain(d, plan, dir, list.Entries); err != nil {
			return true, err
		}
	}
	return true, writeList(d, &list)
}

// Discard saves an empty list for a --here job, which then passes on only what it inherited.
func Discard(d workspace.Dir) error { return writeList(d, &changes.List{Continued: true}) }

func writeList(d workspace.Dir, list *changes.List) error {
	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return os.WriteFile(d.Path()+listFile, text, 0o600)
}

// Inherited returns the changes of earlier jobs and attempts that a job started with.
func Inherited(d workspace.Dir) (*shipped.State, error) {
	start, err := jobcopy.Start.Read(d.Path())
	if err != nil || start == nil {
		return new(shipped.State), err
	}
	if start.Tree == nil {
		return &start.State, nil
	}
	text, _ := tree.CutTimes(start.Tree)
	m, err := tree.Parse(text)
	if err != nil {
		return nil, err
	}
	return &start.State, start.Locate(m)
}

// retain copies the content of the listed files out of the layers. That changes the modification time of a file that was
// only renamed or linked, so it updates the entries.
func retain(d workspace.Dir, plan *workspace.Plan, dir string, entries []tree.Entry) error {
	var files []spool.File
	for _, e := range entries {
		if e.Kind == tree.File {
			files = append(files, spool.File{Root: dir, Name: e.Path})
		}
	}
	if err := d.Retain(plan, files); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for i, e := range entries {
		if info, err := root.Lstat(e.Path); err == nil && e.Kind == tree.File { // the upload reports a missing file
			entries[i].Modified = info.ModTime().UnixNano()
		}
	}
	return nil
}

// givenEntries returns what the layers put into the working directory. The project's files have modification times.
func givenEntries(plan *workspace.Plan) (map[string]*tree.Entry, error) {
	given := map[string]*tree.Entry{}
	for _, layer := range slices.Backward(plan.Layers()) {
		m, err := layer.Manifest()
		if err != nil {
			return nil, err
		}
		for i := range m.Entries {
			e := &m.Entries[i]
			if given[e.Path] = e; layer != plan.Project {
				continue
			}
			if info, err := os.Lstat(layer.Files() + "/" + e.Path); err == nil {
				e.Modified = info.ModTime().UnixNano()
			}
		}
	}
	return given, nil
}

// LoadList reads the list that [SaveList] wrote.
func LoadList(d workspace.Dir) (list changes.List, _ error) {
	text, err := os.ReadFile(d.Path() + listFile)
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	if err != nil {
		return list, fmt.Errorf("the worker could not list the job's changes: %w", err)
	}
	return list, nil
}

// maxVisited bounds the entries below the top of a working directory that [Note] examines.
const maxVisited = 2000

// Note names what a job without a project leaves behind, or returns "". That includes inputs that it changed after the
// given time. To keep short jobs fast, it enters only the directories that have an input or an artifact.
func Note(d workspace.Dir, spec *entropy.JobSpec, kept []entropy.Artifact, began time.Time) string {
	work, err := os.OpenRoot(d.Scratch())
	if err != nil {
		return ""
	}
	defer work.Close()
	s := &leftovers{work: work, began: began, kept: map[string]bool{}, budget: maxVisited}
	if spec.HasInputs() {
		if s.inputs, err = os.OpenRoot(d.Inputs()); err != nil {
			return ""
		}
		defer s.inputs.Close()
	}
	for _, a := range kept {
		for name := a.Name; name != "." && !s.kept[name]; name = path.Dir(name) {
			s.kept[name] = true
		}
	}
	if s.search(".", jobs.MaxJobArtifacts); len(s.names) == 0 {
		return ""
	}
	slices.Sort(s.names)
	return human.Ellipsis(changes.LeftBehind+human.Some(s.names, 5)+"; to keep files, use --here or --artifact", jobs.MaxMessage)
}

// leftovers is a search for the files that a job leaves behind.
type leftovers struct {
	work   *os.Root
	inputs *os.Root // the job's unchanged inputs; nil if it has none
	began  time.Time
	kept   map[string]bool // the artifacts and their directories
	budget int
	names  []string
}

// search examines up to limit entries of a directory. After an error, it finds fewer files.
func (s *leftovers) search(dir string, limit int) {
	f, err := s.work.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return
	}
	list, _ := f.ReadDir(limit)
	if f.Close(); dir != "." {
		s.budget -= len(list)
	}
	for _, e := range list {
		name := path.Join(dir, e.Name())
		if e.Name()[0] == '.' || e.Name() == "__pycache__" || !jobs.LocalPath(name) {
			continue
		}
		var input fs.FileInfo
		if s.inputs != nil {
			input, _ = s.inputs.Lstat(name)
		}
		switch known := s.kept[name] || input != nil; {
		case known && e.IsDir() && s.budget > 0:
			s.search(name, s.budget)
		case !known, !s.kept[name] && e.Type().IsRegular() && s.changed(name, input):
			s.names = append(s.names, name)
		}
	}
}

// changed reports whether the job wrote to its copy of an input.
func (s *leftovers) changed(name string, input fs.FileInfo) bool {
	info, err := s.work.Lstat(name)
	return err == nil && input.Mode().IsRegular() &&
		(info.Size() != input.Size() || info.ModTime().After(s.began) && !info.ModTime().Equal(input.ModTime()))
}
