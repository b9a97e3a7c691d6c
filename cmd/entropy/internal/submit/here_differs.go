package submit

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/differs"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// maxGlanced is how many files are counted in an omitted directory if only its name is needed.
const maxGlanced = 100

// differences says how the copy for a --here job differs from the user's directory.
type differences struct {
	differs.Copy // Files.Describe sets the project

	common     []string
	command    []string // as submitted
	forCommand []string
}

// differencesOf compares a listing with its directory. The command starts in its subdirectory start, which may be "".
// enclosing is a checkout around the directory that the user has not decided on, or "".
func differencesOf(s *snapshot.Snapshot, start, enclosing string) *differences {
	dir, _ := filepath.EvalSymlinks(s.Dir) // the listing has resolved it too
	d := &differences{Dir: WorkerPath(dir)}
	var paths, histories []string
	for _, o := range s.Omissions(maxGlanced, "") {
		switch covered := slices.ContainsFunc(o.Needs, func(above *snapshot.Omission) bool { return above.Files > 0 && !slices.Contains(above.Needs, o) }); {
		case o.Files == 0 || covered || o.Kind == snapshot.GloballyIgnored:
		case o.Kind == snapshot.IgnoredFiles:
			paths = append(paths, nameOf(o, start))
		default:
			histories = append(histories, nameOf(o, start))
		}
	}
	var lacking []string
	if len(paths) > 0 {
		lacking = append(lacking, "the ignored "+human.Some(paths, 5))
	}
	if len(histories) > 0 {
		lacking = append(lacking, human.Some(histories, 3))
	}
	if enclosing != "" {
		lacking = append(lacking, "the rest of the Git checkout "+enclosing)
	}
	if len(lacking) > 0 {
		d.common = append(d.common, "it lacks "+strings.Join(lacking, ", and ")+" (to choose what is shipped, see: entropy run --help)")
	}
	d.common = append(d.common, s.Differences...)
	return d
}

// nameOf describes an omission to a user in the project's subdirectory start.
func nameOf(o *snapshot.Omission, start string) string {
	name := o.Name(func(name string) string { return seenFrom(start, name) })
	switch {
	case o.Kind != snapshot.GitHistory && o.Kind != snapshot.LinkedHistory:
		return name
	case o.Path == ".git":
		return "the Git history"
	}
	return "the Git history of " + seenFrom(start, path.Dir(o.Path))
}

// seenFrom converts a path in the project to one that is relative to its subdirectory start. It keeps a final slash.
func seenFrom(start, name string) string {
	relative, err := filepath.Rel(filepath.FromSlash(cmp.Or(start, ".")), filepath.FromSlash(name))
	if err != nil {
		return name
	}
	if strings.HasSuffix(name, "/") {
		relative += "/"
	}
	return filepath.ToSlash(relative)
}

// save records the differences for the commands that wait for the job, and makes this command end with them.
func (d *differences) save(a *cli.App) {
	var list differs.List
	list.Add(slices.Concat(d.forCommand, d.common)...)
	err := d.Save(nil, d.common)
	if len(d.command) > 0 {
		err = cmp.Or(err, d.Save(d.command, d.forCommand))
	}
	if err != nil {
		a.Notef("%s", list.Warning())
		return
	}
	list.Warn(a)
}

// differf records a difference that concerns the job's command.
func (h *hereJob) differf(format string, args ...any) {
	h.differences.forCommand = append(h.differences.forCommand, fmt.Sprintf(format, args...))
}

// checkArguments records the local files that the command names, but that the copy lacks.
func (h *hereJob) checkArguments() error {
	for i, word := range h.spec.Command {
		if _, value, ok := strings.Cut(word, "="); ok {
			word = value
		}
		file := resolvePath(h.cwd, word)
		name := PathBelow(h.Local, file)
		switch info, err := os.Stat(file); {
		case err != nil || !info.Mode().IsRegular() || i == 0 && !strings.Contains(word, "/"):
		case h.spec.Setup != nil && (PathBelow(h.spec.Setup.Path, file) != "" || strings.Contains("/"+name, "/node_modules/")):
		case name == "" && filepath.IsAbs(word), name != "" && h.project.has(name):
		case slices.ContainsFunc(h.flags.input, func(input string) bool { return PathBelow(input, file) != "" }):
		case name == "":
			h.differf("%s is outside the directory, so it is not shipped (to ship a directory above this one, add --project DIR)", word)
		case i == 0 && len(h.spec.After) == 0:
			return cli.Usagef("the job needs %s, which is not shipped; %s", word, h.howToShip(name))
		default:
			h.differf("%s is not shipped (%s)", word, h.howToShip(name))
		}
	}
	return nil
}

func (h *hereJob) howToShip(name string) string {
	lines := h.project[0].dir.LinesToShip(name)
	if len(lines) == 0 {
		return "check .entropyignore"
	}
	return `to ship it, run: printf '%s\n' '' ` + cli.ShellWords(lines) + " >> " + seenFrom(h.start, ".entropyignore")
}
