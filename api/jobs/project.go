package jobs

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// Tree is a directory that is shipped with a job. A single hash identifies all of its files, directories and links.
// Package project creates and uploads trees.
type Tree struct {
	// Path is the name of an input directory in the job. For a project it is only shown to users.
	Path   string `json:"path,omitempty"`
	SHA256 string `json:"tree"`            // hash of the tree's manifest
	Files  int    `json:"files,omitempty"` // for display; quotas use the stored content
	Size   int64  `json:"size,omitempty"`  // bytes of all files, for display
	// Times is the hash of a blob with the modification times of a project's files, or "". It is
	// not part of a job's identity: specs that differ only in Times have the same hash.
	Times string `json:"times,omitempty"`
	// Git describes a project's Git checkout at the time of submission, as [TAG-]DISTANCE-gCOMMIT[-dirty], or is "".
	// Like Times, it is not part of a job's identity.
	Git string `json:"git_describe,omitempty"`
}

// Setup builds a job's software environment, once per worker and tenant.
type Setup struct {
	// Command is a shell command that installs into $ENTROPY_ENV_DIR, or the path of a requirements file, uv.lock,
	// pyproject.toml, setup.py, conda environment file, package.json or package-lock.json, for which workers have a recipe.
	Command string `json:"command"`
	// Files lists paths in the project or the inputs, in addition to those mentioned in Command. The command sees only
	// these files, and runs again when one of them changes. In a job with [Here], "pyproject.toml" or "setup.py" also adds
	// the directory's own package to a requirements or conda file.
	Files []string `json:"files,omitempty"`
	// Path is the absolute path of the submitter's own environment, or "". A job that runs in a copy of the submitter's
	// directory finds the built environment there too.
	Path string `json:"path,omitempty"`
}

// Limits of trees and setups.
const (
	MaxTreeEntries = 250_000 // files, directories and links of one tree
	MaxInputTrees  = 256
	MaxSetupFiles  = 256
	MaxSetupSize   = 16 << 10 // bytes of Setup.Command
)

// Trees returns the project, if there is one, and the input trees.
func (s *JobSpec) Trees() []Tree {
	if s.Project == nil {
		return s.InputTrees
	}
	return append([]Tree{*s.Project}, s.InputTrees...)
}

// timeless returns the spec without the modification times of its trees and its Git commit.
func (s *JobSpec) timeless() *JobSpec {
	if s.Project == nil && len(s.InputTrees) == 0 && s.Git == "" {
		return s
	}
	c := *s
	if c.Git = ""; c.Project != nil {
		c.Project = new(*c.Project)
		c.Project.Times, c.Project.Git = "", ""
	}
	c.InputTrees = slices.Clone(c.InputTrees)
	for i := range c.InputTrees {
		c.InputTrees[i].Times, c.InputTrees[i].Git = "", ""
	}
	return &c
}

// TakesResults reports whether the artifacts of other jobs are inputs of this one.
func (s *JobSpec) TakesResults() bool {
	return slices.ContainsFunc(s.After, func(d Dependency) bool { return d.Into != "" })
}

// HasInputs reports whether the job has anything in ENTROPY_INPUT_DIR.
func (s *JobSpec) HasInputs() bool { return s.CountInputs() > 0 }

// CountInputs returns the number of input files, input trees, and jobs whose results are inputs.
func (s *JobSpec) CountInputs() int {
	n := len(s.Inputs) + len(s.InputTrees)
	for i := range s.After {
		if s.After[i].Into != "" {
			n++
		}
	}
	return n
}

// NeedsTrees reports whether the job has a project, a setup, or directories among its inputs.
func (s *JobSpec) NeedsTrees() bool {
	return s.Project != nil || s.Setup != nil || len(s.InputTrees) > 0 || s.TakesResults()
}

// maxGit limits the length of [Tree.Git].
const maxGit = 256

func (s *JobSpec) validateTrees(bad plain.Report) {
	if len(s.Git) > maxGit || slices.ContainsFunc(s.Trees(), func(t Tree) bool { return len(t.Git) > maxGit }) {
		bad("git_describe is longer than %d bytes", maxGit)
	}
	if !s.NeedsTrees() {
		return
	}
	for _, t := range s.Trees() {
		if !core.ValidSHA256(t.SHA256) || t.Times != "" && !core.ValidSHA256(t.Times) ||
			t.Files < 0 || t.Size < 0 || len(t.Path) > 4096 || !utf8.ValidString(t.Path) {
			bad("tree %q has an invalid hash, path or size", plain.Cut(t.Path))
		}
	}
	switch {
	case s.Project != nil && s.Cwd != "":
		bad("project and cwd are mutually exclusive: the project is the job's working directory")
	case s.Project != nil && s.Handler != "":
		bad("project and handler are mutually exclusive; give the handler the directory as an input")
	case len(s.InputTrees) > MaxInputTrees:
		bad("the job has %d input directories, at most %d are allowed; put them into one directory", len(s.InputTrees), MaxInputTrees)
	}
	s.validateInputDirs(bad)
	s.validateSetup(bad)
}

// validateInputDirs checks that each input tree, and each job's results, has a directory of its own.
func (s *JobSpec) validateInputDirs(bad plain.Report) {
	taken := make(map[string]bool)
	for i := range s.Inputs {
		top, _, _ := strings.Cut(s.Inputs[i].Path, "/")
		taken[top] = true
	}
	claim := func(dir string) {
		switch fault := pathFault(dir); {
		case fault != "":
			bad("input directory %q %s", plain.Cut(dir), fault)
		case strings.Contains(dir, "/"):
			bad("input directory %q must be a name without a slash", plain.Cut(dir))
		case taken[dir]:
			bad("two inputs are named %q", plain.Cut(dir))
		}
		taken[dir] = true
	}
	for _, t := range s.InputTrees {
		claim(t.Path)
	}
	for _, d := range s.After {
		if d.Into != "" {
			claim(d.Into)
		}
	}
}

func (s *JobSpec) validateSetup(bad plain.Report) {
	switch u := s.Setup; {
	case u == nil:
		return
	case strings.TrimSpace(u.Command) == "":
		bad("setup needs a command, or a file such as requirements.txt")
	case len(u.Command) > MaxSetupSize || strings.IndexByte(u.Command, 0) >= 0 || !utf8.ValidString(u.Command):
		bad("the setup command must be UTF-8 text of at most %d bytes; put a longer one into a script", MaxSetupSize)
	case u.Path != "" && (u.Path[0] != '/' || !batchText(u.Path)):
		bad("setup.path %q must be an absolute path in UTF-8", plain.Cut(u.Path))
	case len(u.Files) > MaxSetupFiles:
		bad("setup lists %d files, at most %d are allowed; list their directory", len(u.Files), MaxSetupFiles)
	case s.Image != "" || s.Handler != "":
		bad("setup cannot be combined with an image or a handler, which bring their own software")
	}
	for _, f := range s.Setup.Files {
		if fault := pathFault(f); fault != "" {
			bad("setup file %q %s", plain.Cut(f), fault)
		}
	}
}

// JobResults lists the artifacts of other jobs that an assignment receives as inputs.
type JobResults struct {
	Inputs []Input `json:"inputs"`
	Trees  []Tree  `json:"trees,omitempty"` // further inputs: the directories that batch jobs saved
	// Directory tells the worker how to rebuild the job's copy of the submitter's directory.
	// The format is internal.
	Directory json.RawMessage `json:"directory,omitempty"`
}

// ParseInputFrom reads "[DIR=]JOB[:end]". Without DIR, Into is ".", and the caller chooses a directory.
func ParseInputFrom(s string) (Dependency, error) {
	d := Dependency{Into: "."}
	if dir, job, ok := strings.Cut(s, "="); ok {
		d.Into, s = strings.TrimSuffix(dir, "/"), job
		if !LocalPath(d.Into) || strings.Contains(d.Into, "/") {
			return d, core.Errorf(core.CodeInvalid, "invalid directory %.80q for results: it must be a name without a slash", dir)
		}
	}
	job, on, _ := strings.Cut(s, ":")
	if d.Job = core.JobID(job); on == OnEnd {
		d.On = on
	}
	if job == "" || on != "" && on != OnEnd && on != OnSuccess {
		return d, core.Errorf(core.CodeInvalid, "invalid source of results %.80q: write JOB, DIR=JOB or JOB:end", s)
	}
	return d, nil
}
