package supervisor

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// maxSearched limits how many entries lostFile examines. The path that it searches held the job's directory on another
// host or in an earlier run, but may be a large, unrelated directory on this host.
const maxSearched = 10_000

// watchOldPaths records the paths that the job's directory had on the submitter's host and in earlier runs, and whether
// each exists on this host. A job that has stored such an absolute path may recreate the directory and write results
// there, where they would not be saved. reportOldPaths checks for that after the run.
func (r *run) watchOldPaths() {
	b, start := r.item.Assignment.Spec.Batch, &r.copy.Start
	if origin := b.Variables[shipped.OriginVariable]; origin != "" {
		start.Copies = append(start.Copies, strings.Split(origin, "\n")...)
	}
	r.copy.absent = map[string]bool{}
	_ = r.item.As.Do(func() error { // if this fails, so does the job's start
		for _, dir := range append(slices.Clip(start.Copies), b.Dir.Path) {
			_, err := os.Lstat(dir)
			r.copy.absent[dir] = os.IsNotExist(err)
		}
		return nil
	})
}

// reportOldPaths fails a job that wrote files below a path that its directory had on the submitter's host or in an
// earlier run. Such files are not saved. If another program may have written them, it only warns.
func (r *run) reportOldPaths(c *entropy.Completion) {
	spec := &r.item.Assignment.Spec
	for _, dir := range slices.Sorted(maps.Keys(r.copy.absent)) {
		var file string
		_ = r.item.As.Do(func() error { file = r.lostFile(dir); return nil }) // on error, collecting the files fails too
		if file == "" {
			continue
		}
		text := fmt.Sprintf("%s on worker %s was written outside the job's copy and not saved; use relative paths, also in variables and files", file, r.item.Worker)
		if r.copy.absent[dir] && (dir != spec.Batch.Dir.Path || shipped.NamedBy(spec, r.batchScript(), dir) != "") {
			failIfContinuing(c, text)
		} else {
			r.warnOfLoss(c, text)
		}
	}
}

// lostFile returns a file that was written below dir while the job ran, or "" if it finds none. It skips a directory in
// which new files are expected anyway.
func (r *run) lostFile(dir string) (file string) {
	if !r.copy.absent[dir] && r.inUse(dir) {
		return ""
	}
	searched := 0
	_ = filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error { // the function returns no error
		if err == nil && d.Type().IsRegular() && !shipped.IsCache(strings.TrimPrefix(name, dir)) {
			if info, err := d.Info(); err == nil && system.FileOf(info).Changed.After(r.copy.Ready) {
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
func (r *run) inUse(dir string) bool {
	if marker := workspace.Enclosing(dir); marker != "" {
		_, err := os.Lstat(marker)
		return err == nil
	}
	b := r.item.Assignment.Spec.Batch
	if dir != b.Dir.Path {
		return false
	}
	host, _ := os.Hostname() // sbatch gets SLURM_SUBMIT_HOST the same way
	here, err := dirid.Of(dir)
	return err != nil || here.Network || dirid.Same(&b.Dir, &here) || b.Dir.Inode == 0 && host == b.Variables["SLURM_SUBMIT_HOST"] ||
		strings.HasPrefix(r.dir.Path(), dir+"/")
}
