package changes

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// record remembers which version of each path was last fetched into a directory. It is an append-only file in the user's
// cache, with lines of the form "VERSION MILLISECONDS OWNER FROM FAILED PATH".
// Without it, a fetch takes earlier results for the user's edits, and keeps them.
//
// The lines "submitted ID MILLISECONDS" and "settled ID" track the directory's jobs. The line "directory ID" tells
// a directory from an earlier one at the same path. The line "applied RESULT DATABASE LOG" has the hash of a SQLite database
// after its log is applied, and those of the two files.
type record struct {
	file    string
	latest  map[string]fetched
	aside   map[[2]string]fetched // versions that went to a job's folder, by their own path and version
	applied map[string][2]string  // the hashes of a database and its log, by that of their result
	added   []byte
	id      string // of the directory
	newID   bool   // the file lacks that ID

	jobs      []entropy.JobID         // in order of submission
	submitted map[entropy.JobID]int64 // in Unix milliseconds, by this host's clock
	settled   map[entropy.JobID]bool  // needs no reminder to fetch it
}

type fetched struct {
	version string
	ended   int64         // when the attempt that wrote it ended, in Unix milliseconds
	owner   string        // job-NUMBER or slurm-NUMBER, after the job that wrote it
	from    entropy.JobID // the job whose changes it was fetched from
	failed  bool          // the job that wrote it did not succeed
	stale   bool          // it was fetched into an earlier directory at the same path
}

// readRecord loads the record of a directory, whose path must be absolute and free of links.
func readRecord(dir string) *record {
	r := &record{latest: map[string]fetched{}, aside: map[[2]string]fetched{}, submitted: map[entropy.JobID]int64{}, settled: map[entropy.JobID]bool{},
		applied: map[string][2]string{}}
	if cache, err := os.UserCacheDir(); err == nil {
		r.file = filepath.Join(cache, "entropy", "changes", tree.Sum([]byte(dir)))
	}
	text, _ := os.ReadFile(r.file) // save reports an unusable file
	for line := range strings.SplitSeq(string(text), "\n") {
		r.apply(line)
	}
	now, _ := dirid.Of(dir) // without an ID, a new directory counts as the old one
	id := fmt.Sprint(now.Inode, "-", now.Born)
	if r.newID = id != r.id; r.newID {
		r.apply("directory " + id)
	}
	return r
}

func (r *record) apply(line string) {
	switch fields := strings.SplitN(line, " ", 6); {
	case len(fields) == 2 && fields[0] == "settled":
		r.settled[entropy.JobID(fields[1])] = true
	case len(fields) == 2 && fields[0] == "directory":
		for name, f := range r.latest {
			f.stale = f.stale || r.id != "" && r.id != fields[1]
			r.latest[name] = f
		}
		r.id = fields[1]
	case len(fields) == 3 && fields[0] == "submitted":
		id := entropy.JobID(fields[1])
		r.jobs = append(r.jobs, id)
		r.submitted[id], _ = strconv.ParseInt(fields[2], 10, 64) // 0 means unknown
	case len(fields) == 4 && fields[0] == "applied":
		r.applied[fields[1]] = [2]string{fields[2], fields[3]}
	case len(fields) == 6:
		ended, err := strconv.ParseInt(fields[1], 10, 64)
		if err != nil {
			return
		}
		f := fetched{fields[0], ended, fields[2], entropy.JobID(fields[3]), fields[4] == "true", false}
		if folder := shipped.FolderOf(fields[5]); folder != "" {
			r.aside[[2]string{fields[5][len(folder)+1:], f.version}] = f
		} else {
			r.latest[fields[5]] = f
		}
	}
}

func (r *record) appendf(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	r.apply(line)
	r.added = append(append(r.added, line...), '\n')
}

func (r *record) submit(id entropy.JobID, at int64) {
	if r.submitted[id] == 0 {
		r.appendf("submitted %s %d", id, at)
	}
}

func (r *record) settle(id entropy.JobID) {
	if r.submitted[id] != 0 && !r.settled[id] {
		r.appendf("settled %s", id)
	}
}

// adopt counts a local file as fetched if it has a version that was set aside.
func (r *record) adopt(name, local string) {
	if f, ok := r.aside[[2]string{name, local}]; ok && r.latest[name].version != local {
		r.add(name, f)
	}
}

// Fetched returns the paths of the results that were fetched into dir, and the names of the folders with files that were set aside.
func Fetched(dir string) (results []string, folders map[string]bool) {
	dir, folders = resolved(dir), map[string]bool{}
	ignores, _ := fs.Glob(os.DirFS(dir), "*-*.files/.gitignore") // the pattern is valid
	for _, name := range ignores {
		if text, _ := os.ReadFile(filepath.Join(dir, name)); string(text) == ignoreAll && shipped.FolderOf(name) != "" {
			folders[filepath.Dir(name)] = true
		}
	}
	code, _ := fs.Glob(os.DirFS(dir), "job-[0-9]*.project") // from entropy files project
	for _, name := range code {
		folders[name] = true
	}
	d, err := openExisting(dir)
	if err != nil {
		return nil, folders
	}
	latest := d.record.latest
	for key := range d.record.aside {
		if _, known := latest[key[0]]; !known {
			d.record.adopt(key[0], d.version(context.Background(), key[0]))
		}
	}
	_ = d.Close() // a fetch warns of an unusable record
	maps.DeleteFunc(latest, func(name string, f fetched) bool { return f.version == deleted || !isResult(name) })
	return slices.Sorted(maps.Keys(latest)), folders
}

// Edited returns a function that reports whether a regular file in dir differs from the version that was fetched last.
func Edited(dir string) func(ctx context.Context, name string) bool {
	record := sync.OnceValue(func() *record { return readRecord(resolved(dir)) })
	return func(ctx context.Context, name string) bool {
		local := filepath.Join(dir, name)
		info, err := os.Lstat(local)
		if err != nil || !info.Mode().IsRegular() {
			return false
		}
		sum, _ := snapshot.HashFile(ctx, local, info, snapshot.DefaultCacheDir()) // an unreadable file counts as edited
		return sum != record().latest[name].version
	}
}

// resolved returns a directory's absolute path without links. Listing the project reports an unusable directory.
func resolved(dir string) string {
	dir, _ = filepath.Abs(dir)
	dir, _ = filepath.EvalSymlinks(dir)
	return dir
}

// isResult reports whether a later job may need a fetched file: it is not in a cache, nor Slurm's default output file.
func isResult(name string) bool {
	output, _ := path.Match("slurm-*.out", name) // the pattern is valid
	return !output && !shipped.IsCache(name)
}

func (r *record) add(name string, f fetched) {
	old := r.latest[name]
	if folder := shipped.FolderOf(name); folder != "" {
		old = r.aside[[2]string{name[len(folder)+1:], f.version}]
	}
	if old.version != f.version || old.ended < f.ended || old.stale {
		r.appendf("%s %d %s %s %t %s", f.version, f.ended, f.owner, f.from, f.failed, name)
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
	if r.newID {
		r.added = append([]byte("directory "+r.id+"\n"), r.added...)
	}
	_, err = f.Write(r.added)
	return cmp.Or(err, f.Close())
}
