package submit

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/recipe"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// checkProject refuses contradictory flags about the project, and returns the setup.
func (f *Flags) checkProject() (*entropy.Setup, error) {
	switch {
	case f.ProjectDir == "" && f.given.Changed("project"):
		return nil, cli.Usagef("--project needs a directory, but it is empty; use . for the current directory")
	case f.ProjectDir == "" && !f.Here && len(f.links) > 0:
		return nil, cli.Usagef("--links requires --project or --here")
	case f.setup == "" && len(f.setupFiles) > 0:
		return nil, cli.Usagef("--setup-file requires --setup")
	case f.setup == "":
		return nil, nil //nolint:nilnil // no setup
	}
	setup := &entropy.Setup{Command: f.setup}
	for _, name := range f.setupFiles {
		setup.Files = append(setup.Files, path.Clean(filepath.ToSlash(name)))
	}
	return setup, nil
}

// A project that reaches either of these sizes gets a warning.
const (
	largeProjectBytes = 500 << 20
	largeProjectFiles = 50_000
)

// gatherProject lists and hashes a project, and describes it. It returns nil if dir is empty.
func gatherProject(ctx context.Context, a *cli.App, dir string, links []string, here bool) (Files, error) {
	if dir == "" {
		return nil, nil
	}
	o, err := projectOptions(a, dir, links, here)
	if err != nil {
		return nil, err
	}
	s, err := snapshot.Project(ctx, dir, o)
	if err == nil {
		err = s.Hash(ctx)
	}
	if err != nil {
		return nil, localError(ctx, "--project", dir, err)
	}
	describeProject(a, s)
	files := ProjectFiles(s)
	if here {
		files[0].differences = differencesOf(s)
	}
	return files, nil
}

// projectOptions adds the values of --links, and the files that were fetched into dir, to [ProjectOptions].
func projectOptions(a *cli.App, dir string, links []string, here bool) (snapshot.Options, error) {
	o := ProjectOptions(a, make(map[string]string))
	o.Fetched, o.Omit = changes.Fetched(dir)
	if o.Edited = changes.Edited(dir); here {
		o.Here, o.Links[""] = true, snapshot.Keep
	}
	for _, choice := range links {
		name := ""
		if at := strings.LastIndexByte(choice, '='); at >= 0 {
			name, choice = path.Clean(filepath.ToSlash(choice[:at])), choice[at+1:]
		}
		if o.Links[name] = choice; choice != snapshot.Ship && choice != snapshot.Keep {
			return o, cli.Usagef("invalid choice %.40q for links: use ship or keep", choice)
		}
	}
	return o, nil
}

// ProjectOptions returns the options for listing a project's files. If this command runs inside a batch job, the
// options exclude that job's output files, which differ between attempts.
func ProjectOptions(a *cli.App, links map[string]string) snapshot.Options {
	o := snapshot.Options{CacheDir: snapshot.DefaultCacheDir(), Links: links}
	if dir := a.Env("ENTROPY_BATCH"); dir != "" {
		for _, link := range slurm.OutputLinks(dir) {
			if info, err := os.Stat(link); err == nil {
				o.JobOutput = append(o.JobOutput, info)
			}
		}
	}
	return o
}

// ProjectFiles returns a hashed snapshot as a job's project.
func ProjectFiles(s *snapshot.Snapshot) Files {
	return Files{{local: s.Dir, dir: s, project: true}}
}

// describeProject tells the user what a project contains, and warns if it is large.
func describeProject(a *cli.App, s *snapshot.Snapshot) {
	a.Remarkf("project %s: %s", s.Dir, contentsOf(s))
	warnOfContents(a, s)
}

// contentsOf returns the size of a project, and the ignored files that it ships without a line in .entropyignore.
func contentsOf(s *snapshot.Snapshot) string {
	files, size := s.Totals()
	text := human.Count(files, "file") + ", " + human.Size(size)
	if names := s.IgnoredButShipped(); len(names) > 0 {
		text += ", including the ignored " + cli.Printable(human.Some(names, 3))
	}
	return text
}

// warnOfContents adds the notes of a project to its description, and warns if it is large.
func warnOfContents(a *cli.App, s *snapshot.Snapshot) {
	for _, note := range s.Notes {
		a.Remarkf("%s", note)
	}
	var files, size int64
	bytes, counts := make(map[string]int64), make(map[string]int64)
	for _, e := range s.Entries() {
		if top, _, _ := strings.Cut(e.Path, "/"); e.Kind == tree.File && !s.Approved(e.Path) {
			bytes[top], counts[top], size, files = bytes[top]+e.Size, counts[top]+1, size+e.Size, files+1
		}
	}
	if size < largeProjectBytes && files < largeProjectFiles {
		return
	}
	weight := bytes
	if size < largeProjectBytes {
		weight = counts
	}
	tops := slices.SortedFunc(maps.Keys(weight), func(x, y string) int { return cmp.Or(cmp.Compare(weight[y], weight[x]), cmp.Compare(x, y)) })
	tops = tops[:min(len(tops), 3)]
	for i, top := range tops {
		tops[i] = cli.Printable(top) + " (" + human.Count(counts[top], "file") + ", " + human.Size(bytes[top]) + ")"
	}
	a.Remarkf("the project is large, mostly because of %s; list what the job does not need in .entropyignore", strings.Join(tops, ", "))
}

// gatherAll returns a job's inputs and, unless placeHere does that, its project.
func (f *Flags) gatherAll(ctx context.Context, a *cli.App) (Files, error) {
	files, err := gatherInputs(ctx, f.input)
	if err != nil || f.Here {
		return files, err
	}
	project, err := gatherProject(ctx, a, f.ProjectDir, f.links, false)
	return append(files, project...), err
}

// inTree looks up a path of the job's directory in the project and the input trees, or returns nil. A path below a
// symbolic link resolves to that link.
func (files Files) inTree(name string) *inputFile {
	for i := range files {
		f := &files[i]
		below, ok := strings.CutPrefix(name, f.Path+"/")
		if f.project {
			below, ok = name, true
		}
		if f.dir == nil || !ok {
			continue
		}
		entries := f.dir.Entries()
		for k := range entries {
			if e := &entries[k]; e.Path == below || e.Kind == tree.Link && strings.HasPrefix(below, e.Path+"/") {
				return &inputFile{local: filepath.Join(f.local, filepath.FromSlash(below)), entry: e, Path: name}
			}
		}
	}
	return nil
}

// PathBelow returns the slash-separated path of file relative to dir, or "" if the file is not inside dir.
func PathBelow(dir, file string) string {
	absDir, dirErr := filepath.Abs(dir)
	absFile, fileErr := filepath.Abs(file)
	name, err := filepath.Rel(absDir, absFile)
	if dir == "" || file == "" || cmp.Or(dirErr, fileErr, err) != nil || !filepath.IsLocal(name) {
		return ""
	}
	return filepath.ToSlash(name)
}

// checkExcluded is called for a file that the job needs but that is missing from the upload. It returns an error if the
// file exists in the local project directory, which means that it was excluded, for example by .entropyignore.
func (files Files) checkExcluded(name string) error {
	i := slices.IndexFunc(files, func(f inputFile) bool { return f.project })
	if i < 0 || !jobs.LocalPath(path.Clean(name)) {
		return nil
	}
	if _, err := os.Lstat(filepath.Join(files[i].local, name)); err == nil {
		return cli.Usagef("the job needs %s, but the project does not ship it; "+
			"use a setup for an installed environment, or include the path with a line that starts with ! in .entropyignore", name)
	}
	return nil
}

// checkHidden applies when a copy of an old job gets a new project. Inputs take precedence over project files, so an
// input kept from the old job can hide a different version in the project. That is an error, unless the old job also
// had a project: the input was then meant as an override, so checkHidden only warns.
func (files Files) checkHidden(a *cli.App, spec, old *entropy.JobSpec) error {
	i := slices.IndexFunc(files, func(f inputFile) bool { return f.project })
	if i < 0 {
		return nil
	}
	given := func(name string) bool {
		return slices.ContainsFunc(files, func(f inputFile) bool { return f.Path == name })
	}
	var kept, hiding []string
	for _, in := range spec.Inputs {
		if in.Dir || given(in.Path) {
			continue
		}
		kept = append(kept, in.Path)
		if f := files[i : i+1].inTree(in.Path); f != nil && f.entry.Kind == tree.File && f.entry.SHA256 != in.SHA256 {
			hiding = append(hiding, in.Path)
		}
	}
	for _, t := range spec.InputTrees {
		if !given(t.Path) {
			kept = append(kept, t.Path+"/")
		}
	}
	switch {
	case len(hiding) > 0 && old.Project == nil:
		return cli.Usagef("the earlier input %s would hide the project's newer version; "+
			"replace it with --input (with clone or schedule update), or submit the job again with --project", cli.Printable(human.Some(hiding, 5)))
	case len(hiding) > 0:
		a.Notef("warning: the earlier input %s hides the project's version", cli.Printable(human.Some(hiding, 5)))
	case len(kept) > 0:
		a.Notef("the job keeps its earlier inputs, which take precedence over the project: %s", cli.Printable(human.Some(kept, 5)))
	}
	return nil
}

// placeSetup checks that the job has the files that its setup needs. Without a project, it adds them from dir as inputs.
func (files *Files) placeSetup(ctx context.Context, setup *entropy.Setup, dir string) error {
	if setup == nil {
		return nil
	}
	hasProject := slices.ContainsFunc(*files, func(f inputFile) bool { return f.project })
	r, err := recipe.For(setup, setupFiles{*files, dir, hasProject})
	if err != nil {
		return cli.Usagef("%s", entropy.AsError(err).Message)
	}
	for i, name := range append(r.Required, r.Optional...) {
		if files.has(name) {
			continue
		}
		required := i < len(r.Required)
		info, err := os.Stat(resolvePath(dir, name))
		if err == nil && !hasProject && !strings.Contains(name, "/") && (required || info.Mode().IsRegular()) {
			more, err := gatherInputs(ctx, []string{resolvePath(dir, name)})
			if *files = append(*files, more...); err != nil {
				return err
			}
		} else if required {
			return cmp.Or(files.checkExcluded(name), error(cli.Usagef("the setup needs %s, which is neither in the project nor an input", name)))
		}
	}
	return nil
}

// setupFiles provides the files that a job's setup may read: the job's own, and those that placeSetup can add from dir.
type setupFiles struct {
	files      Files
	dir        string
	hasProject bool
}

// Read implements [recipe.Files].
func (s setupFiles) Read(name string) ([]byte, bool) {
	local := resolvePath(s.dir, name)
	if f := s.files.find(name); f != nil {
		local = f.local
	} else if s.hasProject {
		return nil, false
	}
	if info, err := os.Stat(local); err != nil || !info.Mode().IsRegular() || info.Size() > recipe.MaxFile {
		return nil, false
	}
	content, err := os.ReadFile(local)
	return content, err == nil
}

// has reports whether the job has a file or directory of this name.
func (files Files) has(name string) bool {
	return files.find(name) != nil || slices.ContainsFunc(files, func(f inputFile) bool { return strings.HasPrefix(f.Path, name+"/") })
}

// defaultResults is the directory for the results of an unnamed --input-from job.
const defaultResults = "results"

// nameResultDirs sets the default directory of each --input-from dependency that has none. It refuses a job of --here that
// has nothing to pass on.
func nameResultDirs(ctx context.Context, a *cli.App, after []entropy.Dependency) error {
	for i := range after {
		d := &after[i]
		if d.Into == "" {
			continue
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		j, err := service.Job(ctx, d.Job)
		if err != nil && d.Into != "." { // the submission reports it
			continue
		} else if err != nil {
			return err
		}
		if j.Spec.Here != nil && len(j.Spec.Artifacts)+len(j.Artifacts) == 0 {
			return cli.Usagef("--input-from passes only artifacts, and job %s has no --artifact", cli.JobRef(j)).
				WithHint("for the files in its directory, use --here --after %s", cli.JobRef(j))
		}
		if d.Into != "." {
			continue
		}
		if d.Into = j.Spec.Name; !jobs.LocalPath(d.Into) || strings.Contains(d.Into, "/") {
			d.Into = defaultResults
		}
		where := d.Into + "/"
		if j.Array != nil {
			where += "INDEX/"
		}
		a.Remarkf("the job finds the results of job %s in %s", cli.JobRef(j), where)
	}
	return nil
}
