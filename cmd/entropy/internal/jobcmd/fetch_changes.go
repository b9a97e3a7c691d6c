package jobcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// fetchRecord lists the entries that were fetched to their own place in one directory. Its file is in
// the user's cache, and is only appended to, so that several commands can fetch at once.
type fetchRecord struct {
	dir, file string
	left      map[string]string // by fetchKey, the localVersion that the fetch left
}

// fetchKey identifies an entry. The time distinguishes attempts, and jobs of different control planes.
func fetchKey(e *shipped.Entry) string { return e.Mark() + strconv.FormatInt(e.At.UnixMilli(), 36) }

// readFetchRecord returns the record of a directory. With an error, the record is empty.
func readFetchRecord(dir string) (*fetchRecord, error) {
	r := &fetchRecord{dir: dir, left: map[string]string{}}
	cache, err := os.UserCacheDir()
	abs, absErr := filepath.Abs(dir)
	resolved, linkErr := filepath.EvalSymlinks(abs)
	id, idErr := dirid.Of(resolved)
	if err := cmp.Or(err, absErr, linkErr, idErr); err != nil {
		return r, err
	}
	r.file = filepath.Join(cache, "entropy", "fetched", tree.Sum(fmt.Appendln(nil, resolved, id.Inode, id.Born)))
	text, err := os.ReadFile(r.file)
	if err != nil && !os.IsNotExist(err) {
		return r, err
	}
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) == 2 && strings.HasSuffix(line, "\n") {
			r.left[words[0]] = words[1]
		}
	}
	return r, nil
}

func (r *fetchRecord) has(e shipped.Entry) bool { return r.left[fetchKey(&e)] != "" }

// add records entries that have just been fetched.
func (r *fetchRecord) add(ctx context.Context, entries []shipped.Entry) error {
	var text []byte
	for _, e := range entries {
		left := e.Version()
		if e.Kind == shipped.Gone {
			left = r.localVersion(ctx, &e)
		}
		text = fmt.Appendln(text, fetchKey(&e), left)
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

// localVersion identifies what the directory has at an entry's path. A fetch leaves a file that the
// job deleted, so only its time shows that the user has made it again.
func (r *fetchRecord) localVersion(ctx context.Context, e *shipped.Entry) string {
	if e.Kind != shipped.Gone {
		if local := localEntry(ctx, r.dir, e.Path); local != nil {
			return local.Version()
		}
	} else if info, err := os.Lstat(filepath.Join(r.dir, filepath.FromSlash(e.Path))); err == nil {
		return strconv.FormatInt(info.ModTime().UnixNano(), 36)
	}
	return string(shipped.Gone)
}

// changed reports whether an entry was fetched, and the user has put something else in its place or deleted it.
func (r *fetchRecord) changed(ctx context.Context, e shipped.Entry) bool {
	if !r.has(e) {
		return false
	}
	now := r.localVersion(ctx, &e)
	return now != e.Version() && now != r.left[fetchKey(&e)]
}

// ChangedSinceFetch returns the entries that a batch job passes on so far, and that the user has
// fetched to dir and then changed or deleted.
func ChangedSinceFetch(ctx context.Context, a *cli.App, j *entropy.Job, dir string) ([]shipped.Entry, error) {
	record, _ := readFetchRecord(dir) // a fetch warns if it cannot use the record
	if len(record.left) == 0 {
		return nil, nil
	}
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
	return slices.DeleteFunc(state.Entries, func(e shipped.Entry) bool { return !record.changed(ctx, e) }), nil
}
