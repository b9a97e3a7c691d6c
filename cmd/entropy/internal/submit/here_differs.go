package submit

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/differs"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
)

// differences says how the copy for a --here job differs from the user's directory.
type differences struct {
	differs.Copy // Files.Describe sets the project

	common     []string
	command    []string // as submitted
	forCommand []string
}

// differencesOf compares a listing with its directory.
func differencesOf(s *snapshot.Snapshot) *differences {
	dir, _ := filepath.EvalSymlinks(s.Dir) // the listing has resolved it too
	return &differences{Dir: WorkerPath(dir), common: s.Differences}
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

// checkArguments refuses a command whose program or ../ path the copy lacks. It records other such files, which may be outputs.
func (h *hereJob) checkArguments(project Files) error {
	for i, word := range h.spec.Command {
		if _, value, ok := strings.Cut(word, "="); ok {
			word = value
		}
		file := resolvePath(h.cwd, word)
		name := PathBelow(h.Local, file)
		switch info, err := os.Stat(file); {
		case err != nil || !info.Mode().IsRegular() && name != "" || i == 0 && !strings.Contains(word, "/"):
		case h.spec.Setup != nil && (PathBelow(h.spec.Setup.Path, file) != "" || strings.Contains("/"+name, "/node_modules/")):
		case name == "" && filepath.IsAbs(word), name != "" && project.has(name):
		case slices.ContainsFunc(h.flags.input, func(input string) bool { return PathBelow(input, file) != "" }):
		case name == "":
			return Outside(word, "to ship a directory above this one, add --project DIR")
		case i == 0 && len(h.spec.After) == 0:
			return cli.Usagef("the job needs %s, which is not shipped; %s", word, h.howToShip(project, name))
		default:
			h.differf("%s is not shipped (%s)", word, h.howToShip(project, name))
		}
	}
	return nil
}

func (h *hereJob) howToShip(project Files, name string) string {
	lines := project[0].dir.LinesToShip(name)
	if len(lines) == 0 {
		return "check .entropyignore"
	}
	return `to ship it, run: printf '%s\n' '' ` + cli.ShellWords(lines) + " >> " + seenFrom(h.start, ".entropyignore")
}
