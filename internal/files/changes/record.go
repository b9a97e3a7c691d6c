package changes

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// record remembers which version of each path was last fetched into a directory. It is an append-only file in the user's
// cache, with lines of the form "VERSION MILLISECONDS OWNER FROM FAILED PATH", which batch fetches and the Python client
// share. Without it, a fetch takes earlier results for the user's edits, and keeps them.
type record struct {
	file   string
	latest map[string]fetched
	added  []byte
}

type fetched struct {
	version string
	ended   int64         // when the attempt that wrote it ended, in Unix milliseconds
	owner   string        // job-NUMBER or slurm-NUMBER, after the job that wrote it
	from    entropy.JobID // the job whose changes it was fetched from; "" for a batch job
	failed  bool          // the job that wrote it did not succeed
}

// readRecord loads the record of a directory, whose path must be absolute and free of links.
func readRecord(dir string) *record {
	r := &record{latest: map[string]fetched{}}
	if cache, err := os.UserCacheDir(); err == nil {
		r.file = filepath.Join(cache, "entropy", "changes", tree.Sum([]byte(dir)))
	}
	text, _ := os.ReadFile(r.file) // save reports an unusable file
	for line := range strings.SplitSeq(string(text), "\n") {
		if fields := strings.SplitN(line, " ", 6); len(fields) == 6 {
			if ended, err := strconv.ParseInt(fields[1], 10, 64); err == nil {
				r.latest[fields[5]] = fetched{fields[0], ended, fields[2], entropy.JobID(fields[3]), fields[4] == "true"}
			}
		}
	}
	return r
}

// Fetched returns the paths of the results that were fetched into dir, and the names of the folders with files that were set aside.
func Fetched(dir string) (results []string, folders map[string]bool) {
	dir, _ = filepath.Abs(dir) // listing the project reports an unusable directory
	dir, _ = filepath.EvalSymlinks(dir)
	folders = map[string]bool{}
	ignores, _ := fs.Glob(os.DirFS(dir), "*-*.files/.gitignore") // the pattern is valid
	for _, name := range ignores {
		if text, _ := os.ReadFile(filepath.Join(dir, name)); string(text) == ignoreAll && folderOf(name) != "" {
			folders[filepath.Dir(name)] = true
		}
	}
	latest := readRecord(dir).latest
	maps.DeleteFunc(latest, func(name string, _ fetched) bool { return !IsResult(name) })
	return slices.Sorted(maps.Keys(latest)), folders
}

// IsResult reports whether a later job may need a fetched file: it is not in a cache, nor Slurm's default output file.
func IsResult(name string) bool {
	output, _ := path.Match("slurm-*.out", name) // the pattern is valid
	return !output && !shipped.IsCache(name)
}

func (r *record) add(name string, f fetched) {
	if old := r.latest[name]; old.version != f.version || old.ended < f.ended {
		r.latest[name], r.added = f, fmt.Appendf(r.added, "%s %d %s %s %t %s\n", f.version, f.ended, f.owner, f.from, f.failed, name)
	}
}

func (r *record) save() error {
	if len(r.added) == 0 {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(r.file), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(r.file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(r.added)
	return cmp.Or(err, f.Close())
}
