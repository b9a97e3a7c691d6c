package jobdir

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// maxSearched limits how many entries lostFile examines. The path that it searches held the job's directory on another
// host or in an earlier run, but may be a large, unrelated directory on this host.
const maxSearched = 10_000

// watchOldPaths records the paths that the job's directory had on the submitter's host and in earlier runs, and whether
// each exists on this host. A job that has stored such an absolute path may recreate the directory and write results
// there, where they would not be saved. reportOldPaths checks for that after the run.
func (d *Copy) watchOldPaths() {
	d.absent = map[string]bool{}
	_ = d.As.Do(func() error { // if this fails, so does the job's start
		for _, dir := range slices.Concat(d.start.Copies, d.OldPaths, []string{d.Dir.Path}) {
			_, err := os.Lstat(dir)
			d.absent[dir] = os.IsNotExist(err)
		}
		return nil
	})
}

// reportOldPaths fails a job that wrote files below a path that its directory had on the submitter's host or in an
// earlier run. Such files are not saved. If another program may have written them, it only warns.
func (d *Copy) reportOldPaths(c *jobs.Completion) {
	spec := &d.Assignment.Spec
	for _, dir := range slices.Sorted(maps.Keys(d.absent)) {
		var file string
		_ = d.As.Do(func() error { file = d.lostFile(dir); return nil }) // on error, collecting the files fails too
		if file == "" {
			continue
		}
		text := fmt.Sprintf("%s on worker %s was written outside the job's copy and not saved; use relative paths, also in variables and files", file, d.Worker)
		if d.absent[dir] && (dir != d.Dir.Path || shipped.NamedBy(spec, d.script(), dir) != "") {
			failIfContinuing(c, text)
		} else {
			d.warnOfLoss(c, text)
		}
	}
}

// lostFile returns a file that was written below dir while the job ran, or "" if it finds none. It skips a directory in
// which new files are expected anyway.
func (d *Copy) lostFile(dir string) (file string) {
	if !d.absent[dir] && d.inUse(dir) {
		return ""
	}
	searched := 0
	_ = jobfs.WalkDir(dir, func(name string, e fs.DirEntry, err error) error { // the function returns no error
		if err == nil && e.Type().IsRegular() && !shipped.IsCache(strings.TrimPrefix(name, dir)) {
			if info, err := e.Info(); err == nil && system.FileOf(info).Changed.After(d.ready) {
				file = name
			}
		}
		if searched++; file != "" || searched == maxSearched {
			return fs.SkipAll
		}
		return nil
	})
	return file
}

// inUse reports whether new files in a directory are expected: it is the submitter's own or a
// running job's, or it contains the worker's data.
func (d *Copy) inUse(dir string) bool {
	if marker := workspace.Enclosing(dir); marker != "" {
		_, err := os.Lstat(marker)
		return err == nil
	}
	if dir != d.Dir.Path {
		return false
	}
	host, _ := os.Hostname() // the submitter gets its name the same way
	here, err := dirid.Of(dir)
	return err != nil || here.Network || dirid.Same(&d.Dir, &here) || d.Dir.Inode == 0 && host == d.Host ||
		strings.HasPrefix(d.Workspace.Path(), dir+"/")
}
