package jobdir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// PreventLosses checks a job that ran in a copy of the submitter's directory. It looks for files that the job
// wrote but that would not be saved, such as those outside the copy. It fails the job if they cannot be delivered to
// the paths where the user expects them.
func (d *Copy) PreventLosses(c *jobs.Completion) {
	if d == nil {
		return
	}
	if d.rescueStrays(c); d.As.UID == 0 { // only the worker's account can write outside the workspace
		d.reportFarStrays(c)
	}
	d.reportOldPaths(c)
}

// FailIfIncomplete fails a job whose changes could not all be listed, for the given reason.
func (d *Copy) FailIfIncomplete(c *jobs.Completion, problem string) {
	if d != nil && problem != "" {
		failIfContinuing(c, "its directory cannot be saved: "+problem)
	}
}

// strays returns the files that the job wrote in its workspace but outside its copy of the submitter's directory.
func (d *Copy) strays() (names []string) {
	list, err := jobfs.List(d.Workspace.Path()) // after another error, collecting the files fails too
	if errors.Is(err, jobfs.ErrTooMany) {
		return []string{"*"}
	}
	for _, e := range list {
		name := e.Name()
		if name == workspace.Stdout || name == workspace.Stderr || slices.ContainsFunc(d.beside, func(old os.DirEntry) bool { return old.Name() == name }) ||
			e.IsDir() && os.Remove(filepath.Join(d.Workspace.Path(), name)) == nil { // an empty directory is no loss
			continue
		}
		names = append(names, name)
	}
	list, err = jobfs.List(d.Workspace.Inputs()) // after another error, the job could not write there either
	if errors.Is(err, jobfs.ErrTooMany) {
		names = append(names, filepath.Base(d.Workspace.Inputs()))
	}
	for _, e := range list {
		if d.hasNewFile(filepath.Join(d.Workspace.Inputs(), e.Name())) {
			names = append(names, filepath.Join(filepath.Base(d.Workspace.Inputs()), e.Name()))
		}
	}
	return names
}

// hasNewFile reports whether a file at or below a path was written since the job started, other than Python's byte code and the like.
func (d *Copy) hasNewFile(path string) (found bool) {
	_ = jobfs.WalkDir(path, func(name string, e fs.DirEntry, err error) error { // the function returns no error
		found = found || errors.Is(err, jobfs.ErrTooMany) // more than a job can be given
		if err == nil && !e.IsDir() && !shipped.IsCache(strings.TrimPrefix(name, filepath.Dir(path))) {
			info, err := e.Info()
			found = found || err == nil && info.ModTime().After(d.Placed)
		}
		return nil
	})
	return found
}

// rescueStrays fails a job that wrote files in its workspace but outside its copy of the submitter's directory. It
// moves those files into the copy, so that they are still saved.
func (d *Copy) rescueStrays(c *jobs.Completion) {
	strays := d.strays()
	if len(strays) == 0 {
		return
	}
	aside := d.Aside + "/outside"
	kept := "kept in " + aside
	for i, name := range strays {
		to := filepath.Join(d.Workspace.Scratch(), aside, name)
		if err := d.As.Do(func() error {
			return cmp.Or(os.MkdirAll(filepath.Dir(to), 0o777), move(filepath.Join(d.Workspace.Path(), name), to))
		}); err != nil {
			kept = "not kept: " + err.Error()
		}
		strays[i] = "../" + name
	}
	failForStrays(c, strays, kept)
}

// move renames a file or directory, or copies it if it is in a mounted input directory.
func move(from, to string) error {
	err := os.Rename(from, to)
	switch info, statErr := os.Lstat(from); {
	case !errors.Is(err, syscall.EXDEV) || statErr != nil:
	case info.IsDir():
		return os.CopyFS(to, os.DirFS(from))
	case info.Mode().IsRegular():
		return tree.CopyFile(from, to, uint32(info.Mode().Perm()))
	}
	return err
}

func failForStrays(c *jobs.Completion, strays []string, where string) {
	failIfContinuing(c, fmt.Sprintf("it wrote %s outside the shipped directory (%s); submit it from a directory that contains all its files",
		human.Some(strays, 3), where))
}

// maxScript is how many bytes of a job's script are searched for paths.
const maxScript = 16 << 20

func (d *Copy) script() []byte {
	f, err := jobfs.Open(filepath.Join(d.Workspace.Inputs(), filepath.Base(d.Script)))
	if err != nil {
		return nil // not every job has a script
	}
	defer f.Close()
	script, _ := io.ReadAll(io.LimitReader(f, maxScript)) // a part is still worth searching
	return script
}

// reportFarStrays reports new files in the parent directory of the workspaces. They may belong to another job, so it
// leaves them in place, and fails the job only if its script or arguments name them.
func (d *Copy) reportFarStrays(c *jobs.Completion) {
	dir, command := filepath.Dir(d.Workspace.Path()), d.Assignment.Spec.Command
	list, _ := jobfs.List(dir) // on error, the job could not write there either
	var strays []string
	for _, e := range list {
		isWorkspace := !childkey.Generated(fmt.Sprintf("%.36s", e.Name())).IsZero()
		if !isWorkspace && d.hasNewFile(filepath.Join(dir, e.Name())) {
			strays = append(strays, "../../"+e.Name())
		}
	}
	if len(strays) == 0 {
		return
	}
	text, where := string(d.script())+strings.Join(command, " "), fmt.Sprintf("left in %s on worker %s", dir, d.Worker)
	if slices.ContainsFunc(strays, func(name string) bool { return strings.Contains(text, name) }) {
		failForStrays(c, strays, where)
	} else {
		d.warnOfLoss(c, fmt.Sprintf("%s, outside the shipped directory, changed while the job ran and was not saved (%s)",
			human.Some(strays, 3), where))
	}
}

// warnOfLoss adds a warning to the job's result. It also stores the warning with the job's saved directory, so that
// jobs that continue from that directory show it too.
func (d *Copy) warnOfLoss(c *jobs.Completion, text string) {
	c.Notes = append(c.Notes, cut("warning: "+text))
	d.scan.Conflicts = append(d.scan.Conflicts, cut(text))
}
