package jobcmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// fetchRecord records the entries that were fetched into one local directory. Entries are keyed by their mark, which
// identifies one job's write. The record is an append-only file in the user's cache, so that several commands can
// fetch at once.
type fetchRecord struct {
	dir, file string
	id        string             // inode and creation time of the directory now at dir
	followed  map[string]string  // maps a mark to that of its last fetched descendant
	entries   map[string]fetched // by mark
	local     map[string]string  // cached results of the version method, by path
}

// fetched is one line of a fetchRecord.
type fetched struct {
	Mark string `json:"mark"`
	Path string `json:"path"`
	Left string `json:"left"`           // the local version after the fetch; if Gone, the local modification time
	Gone bool   `json:"gone,omitempty"` // the job deleted the file
	Copy bool   `json:"copy,omitempty"` // an extra copy in member-N or shipped.AsideDir

	Dir     string   `json:"dir"` // see fetchRecord.id
	Follows []string `json:"follows,omitempty"`
}

// readFetchRecord loads the record of what was fetched into dir. On error, it also returns an empty record.
func readFetchRecord(dir string) (*fetchRecord, error) {
	r := &fetchRecord{dir: dir, entries: map[string]fetched{}, local: map[string]string{}, followed: map[string]string{}}
	cache, err := os.UserCacheDir()
	abs, absErr := filepath.Abs(dir)
	resolved, linkErr := filepath.EvalSymlinks(abs)
	id, idErr := dirid.Of(resolved)
	if err := cmp.Or(err, absErr, linkErr, idErr); err != nil {
		return r, err
	}
	r.file, r.id = filepath.Join(cache, "entropy", "fetched", tree.Sum([]byte(resolved))), fmt.Sprint(id.Inode, " ", id.Born)
	text, err := os.ReadFile(r.file)
	if err != nil && !os.IsNotExist(err) {
		return r, err
	}
	for line := range bytes.Lines(text) {
		var f fetched
		if json.Unmarshal(line, &f) == nil {
			r.entries[f.Mark] = f
			for _, mark := range f.Follows {
				r.followed[mark] = f.Mark
			}
		}
	}
	return r, nil
}

// has reports whether e was fetched into this directory. A directory recreated at the same path counts as new.
func (r *fetchRecord) has(e shipped.Entry) bool { return r.id != "" && r.entries[e.Mark()].Dir == r.id }

// add records entries that have just been fetched.
func (r *fetchRecord) add(entries []shipped.Entry) error {
	var text []byte
	for _, e := range entries {
		f := fetched{Mark: e.Mark(), Path: e.Path, Left: e.Version(), Gone: e.Kind == shipped.Gone, Copy: e.IsCopy(), Dir: r.id, Follows: e.Follows}
		if f.Gone {
			f.Left = r.modified(e.Path)
		}
		line, err := json.Marshal(f)
		if err != nil {
			return err
		}
		text = append(append(text, line...), '\n')
	}
	if err := os.MkdirAll(filepath.Dir(r.file), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(r.file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return cmp.Or(err, f.Close())
}

// modified returns the modification time of a local file, or "" if it does not exist.
func (r *fetchRecord) modified(name string) string {
	info, err := os.Lstat(filepath.Join(r.dir, filepath.FromSlash(name)))
	if err != nil {
		return ""
	}
	return strconv.FormatInt(info.ModTime().UnixNano(), 36)
}

// version returns the version of a local file, or "" if there is none. It reads each file once.
func (r *fetchRecord) version(ctx context.Context, name string) string {
	if r.local[name] == "" {
		if e := localEntry(ctx, r.dir, name); e != nil {
			r.local[name] = e.Version()
		}
	}
	return r.local[name]
}

// changed reports whether the user has replaced or deleted a fetched entry.
func (r *fetchRecord) changed(ctx context.Context, f fetched) bool {
	if f.Gone { // a fetch deletes nothing, so only a new modification time shows that the user recreated the file
		now := r.modified(f.Path)
		return now != "" && now != f.Left
	}
	return r.version(ctx, f.Path) != f.Left
}

// undone reports whether the user has changed or deleted every fetched entry that has one of the given marks. It
// returns false if none of those entries was fetched.
func (r *fetchRecord) undone(ctx context.Context, marks ...string) (undone bool) {
	for _, mark := range marks {
		if f, ok := r.entries[mark]; ok && f.Dir == r.id {
			if undone = r.changed(ctx, f); !undone {
				break
			}
		}
	}
	return undone
}

// mayReplace reports whether e was derived from the local file and may overwrite it. It returns false if the file
// matches only because the user or a later job reverted it.
func (r *fetchRecord) mayReplace(ctx context.Context, e, local *shipped.Entry) bool {
	if later, ok := r.entries[r.followed[e.Mark()]]; ok && later.Dir == r.id && later.Left == local.Version() {
		return false
	}
	return e.Supersedes(local) && (r.has(*e) || !r.undone(ctx, e.Follows...))
}

// FetchedCopies returns the paths of the extra copies that fetches have made in dir, if they are unchanged.
func FetchedCopies(ctx context.Context, dir string) map[string]bool {
	record, _ := readFetchRecord(dir) // ignore the error: the fetch command already warns about an unusable record
	paths := map[string]bool{}
	for _, f := range record.entries {
		if f.Copy && !record.changed(ctx, f) {
			paths[f.Path] = true
		}
	}
	return paths
}

// ChangedSinceFetch returns the sorted marks of the entries that were fetched to dir and then changed or deleted.
func ChangedSinceFetch(ctx context.Context, dir string) (marks []string) {
	record, _ := readFetchRecord(dir) // ignore the error: the fetch command already warns about an unusable record
	for mark, f := range record.entries {
		if record.changed(ctx, f) {
			marks = append(marks, mark)
		}
	}
	slices.Sort(marks)
	return marks
}

// PassedOn returns the entries that a batch job's dependents would currently inherit. It reads all waiting jobs in
// the dependency chain.
func PassedOn(ctx context.Context, a *cli.App, j *entropy.Job) ([]shipped.Entry, error) {
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	store := batchStore{a, service}
	jobs, err := store.current(ctx, j)
	if err != nil {
		return nil, err
	}
	merged, err := store.merge(ctx, jobs)
	if err != nil {
		return nil, err
	}
	state, _ := merged.Result()
	return state.Entries, nil
}
