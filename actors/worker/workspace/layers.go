package workspace

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Layer is the directory of an unpacked tree in the worker's cache. "" means none.
type Layer string

// lowerDir is the subdirectory of a layer that corresponds to a job's whole workspace.
const lowerDir = "/workspace"

// Files returns the directory that has the tree's files.
func (l Layer) Files() string { return string(l) + lowerDir + "/" + scratchDir }

// ManifestFile returns the path of the tree's manifest.
func (l Layer) ManifestFile() string { return string(l) + "/manifest" }

// Manifest reads and parses the tree's manifest.
func (l Layer) Manifest() (*tree.Manifest, error) { return l.Some(nil) }

// Some is like Manifest, for some of the entries; see [tree.ParseSome].
func (l Layer) Some(wanted func(path string) bool) (*tree.Manifest, error) {
	text, err := os.ReadFile(l.ManifestFile())
	if err != nil {
		return nil, err
	}
	return tree.ParseSome(text, wanted)
}

// Plan lists the cache entries that a workspace uses. The agent saves it in the workspace, where the supervisor reads
// it. A saved plan protects its entries from eviction, even across a restart of the agent.
type Plan struct {
	Project Layer `json:"project,omitempty"`
	Inputs  Layer `json:"inputs,omitempty"`
	// InWorkdir means that the layers also appear in the working directory, with Inputs on top.
	InWorkdir bool `json:"in_workdir,omitempty"`
	// MountWorkdir and MountInputs select the directories that the supervisor must mount, or else fill. The agent has
	// already copied the files into the others.
	MountWorkdir bool `json:"mount_workdir,omitempty"`
	MountInputs  bool `json:"mount_inputs,omitempty"`

	Setup *SetupPlan `json:"setup,omitempty"`
}

// SetupPlan describes how to build a job's environment if it does not exist yet.
type SetupPlan struct {
	Environment Environment `json:"environment"`
	Script      string      `json:"script"`
	Paths       []string    `json:"paths,omitempty"` // the files and directories of the layers that the script can see
	// Packages means that the script installs packages of the project, and can therefore see all of the project's files.
	Packages bool `json:"packages,omitempty"`
	// Dependencies is a hash that is equal for environments that differ only in the project's own packages, or "".
	Dependencies string `json:"dependencies,omitempty"`
	// Base is the environment to whose dependencies this one links, or "".
	Base Environment `json:"base,omitempty"`
	// Problem explains why no worker can build the environment. If it is set, the job fails permanently.
	Problem string `json:"problem,omitempty"`
}

const planFile = "plan"

// SavePlan saves the plan of a workspace.
func (d Dir) SavePlan(p *Plan) error {
	text, err := json.Marshal(p)
	if err == nil {
		err = os.WriteFile(d.path+"/"+planFile+".new", text, 0o600)
	}
	if err != nil {
		return err
	}
	return os.Rename(d.path+"/"+planFile+".new", d.path+"/"+planFile)
}

// Plan returns the saved plan, or an empty one.
func (d Dir) Plan() (p Plan, err error) {
	text, err := os.ReadFile(d.path + "/" + planFile)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(text) == 0 { // empty after a power cut
		return p, nil
	}
	if err != nil {
		return p, err
	}
	return p, json.Unmarshal(text, &p)
}

// InUse returns the paths of the layers and environments that workspaces refer to. The receiver may be nil.
func (r *Root) InUse() (map[string]bool, error) {
	if r == nil {
		return map[string]bool{}, nil
	}
	list, err := os.ReadDir(r.path)
	if err != nil {
		return nil, err
	}
	used := make(map[string]bool)
	for _, e := range list {
		if !e.IsDir() {
			continue
		}
		p, err := Dir{path: filepath.Join(r.path, e.Name())}.Plan()
		if err != nil {
			return nil, err
		}
		if used[string(p.Project)], used[string(p.Inputs)] = true, true; p.Setup != nil {
			used[string(p.Setup.Environment)], used[string(p.Setup.Base)] = true, true
		}
	}
	return used, nil
}

// Layers returns the plan's layers, the topmost first.
func (p *Plan) Layers() (layers []Layer) {
	for _, l := range []Layer{p.Inputs, p.Project} {
		if l != "" {
			layers = append(layers, l)
		}
	}
	return layers
}

// Given returns the files that the layers put into the working directory.
func (p *Plan) Given() (files []entropy.Input, err error) {
	for _, l := range p.Layers() {
		m, err := l.Manifest()
		if err != nil {
			return nil, err
		}
		files = append(m.Inputs(), files...) // for duplicate paths, the later entry wins
	}
	return files, nil
}

// Stamp returns a time on the file system's clock that separates old files from new ones: no existing file of the
// workspace is newer, and every file written after the call is newer. It waits for that clock to tick. The workspace
// must have a saved plan.
func (d Dir) Stamp() (first time.Time, err error) {
	name := d.path + "/" + planFile
	for range 2000 { // the coarsest clocks tick every two seconds
		if err := unix.Utimes(name, nil); err != nil {
			return first, err
		}
		info, err := os.Stat(name)
		switch {
		case err != nil:
			return first, err
		case first.IsZero():
			first = info.ModTime()
		case info.ModTime().After(first):
			return first, nil
		default:
			time.Sleep(time.Millisecond)
		}
	}
	return first, nil
}

// Fill copies the layers into the working directory, the input directory, or both.
func (d Dir) Fill(ctx context.Context, p *Plan, workdir, inputs bool) error {
	for _, l := range p.Layers() {
		if inputs = inputs && l == p.Inputs; !workdir && !inputs {
			continue
		}
		m, err := l.Manifest()
		if err == nil && workdir {
			err = tree.Copy(ctx, m.Entries, l.Files(), d.Scratch(), 0o600, l == p.Project)
		}
		if err == nil && inputs {
			err = tree.Copy(ctx, m.Entries, l.Files(), d.Inputs(), 0o400, false)
		}
		if err != nil {
			return fmt.Errorf("copy the job's files: %w", err)
		}
	}
	return nil
}

// RemoveAll removes a directory and everything in it, including read-only directories.
func RemoveAll(path string) error { return removeAll(path) }
