package backup

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/entropy-fabric/entropy"
)

// Info describes a backup.
type Info struct {
	Name      string    `json:"name"` // unique within its location
	At        time.Time `json:"at"`
	ClusterID string    `json:"cluster_id"`
	Position  string    `json:"position"` // the backed-up journal reaches at least this position
	Host      string    `json:"host"`
	Version   string    `json:"version"` // the Entropy version that made the backup
	// Pair identifies the control planes of the directory's synchronous pair, if it had one.
	Pair string `json:"pair,omitempty"`
	// Damaged is set by List if the backup's list of files is damaged. Only Name is reliable then.
	Damaged bool `json:"damaged,omitempty"`
}

// entry is a file of a backup.
type entry struct {
	Path     string `json:"path"` // slash-separated, relative to the data directory
	Mode     uint32 `json:"mode"`
	Size     int64  `json:"size"`
	Changed  int64  `json:"changed,omitempty"` // its modification time in ns; 0 for a database, which is always read
	Database bool   `json:"database,omitempty"`
	Parts    []part `json:"parts,omitempty"`

	omitted bool // the backup lacks the file, and only Path is set
}

// part is a piece of a file, stored as a byte range of a blob.
type part struct {
	Blob string `json:"blob"`
	Off  int64  `json:"off,omitempty"`
	Len  int64  `json:"len"`
}

// line is one line of a backup's list: the header, a file or the trailer.
type line struct {
	Info *Info  `json:"backup,omitempty"`
	File *entry `json:"file,omitempty"`
	End  *int   `json:"files,omitempty"` // the number of files; a list without this trailer is truncated
	// Omitted is the path of a damaged file that was left out. End does not count it, because
	// earlier releases skip such a line.
	Omitted string `json:"omitted,omitempty"`
	// Earlier releases skip these lines too.
	Piece     *piece     `json:"piece,omitempty"`
	FullCheck *fullCheck `json:"full_check,omitempty"`
}

const (
	listFolder = "list"
	blobFolder = "blob"
	formatFile = "format"
	listSuffix = ".jsonl.zst"
	stamp      = "20060102T150405Z"
)

func listName(name string) string { return path.Join(listFolder, name+listSuffix) }

func blobName(sum string) string { return path.Join(blobFolder, sum[:2], sum) }

func backupName(list string) string { return strings.TrimSuffix(path.Base(list), listSuffix) }

// nextName returns a name for a new backup, based on its time but always sorting after the existing names. Backups
// therefore sort in creation order, even if a clock was or is wrong.
func nextName(at time.Time, lists []string) string {
	for _, list := range lists {
		if last, err := time.Parse(stamp, backupName(list)); err == nil && at.Before(last.Add(time.Second)) {
			at = last.Add(time.Second)
		}
	}
	return at.Format(stamp)
}

// marked is an error that also matches a sentinel error in errors.Is, without including the sentinel's text in its message.
type marked struct {
	error
	mark error
}

func (e marked) Unwrap() []error { return []error{e.error, e.mark} }

// lists returns the paths of a location's backup lists, oldest first.
func lists(ctx context.Context, t target) ([]string, error) {
	files, err := t.list(ctx, listFolder)
	return slices.DeleteFunc(files.names(), func(n string) bool { return !strings.HasSuffix(n, listSuffix) }), err
}

// readList calls f for each file of a backup and returns the backup's Info. If f is nil, it stops after the header.
func readList(ctx context.Context, t target, name string, f func(*entry) error) (Info, error) {
	return readListWith(ctx, t, name, f, nil)
}

// readListWith is like readList. Unless v is nil, it also adds to v what the backup has verified.
func readListWith(ctx context.Context, t target, name string, f func(*entry) error, v *verified) (info Info, err error) {
	damaged := func(why any) error {
		return marked{entropy.Errorf(entropy.CodeConflict, "the backup %s is damaged: %v", name, why).
			WithHint("choose another backup; list them with: entropy backup ls PLACE"), errDamaged}
	}
	b, err := t.get(ctx, name)
	switch {
	case errors.Is(err, errDamaged):
		return info, damaged("it cannot be decrypted")
	case errors.Is(err, syscall.EIO):
		return info, damaged(err)
	case err != nil:
		return info, fmt.Errorf("read backup %s: %w", name, err)
	}
	z, err := zstd.NewReader(bytes.NewReader(b))
	if err != nil {
		return info, err
	}
	defer z.Close()
	// Verify the checksum, which is at the end of the stream, before using any line.
	if _, err := io.Copy(io.Discard, z); err != nil {
		return info, damaged(err)
	}
	if err := z.Reset(bytes.NewReader(b)); err != nil {
		return info, err
	}
	r := json.NewDecoder(bufio.NewReader(z))
	for n := 0; ; {
		var l line
		switch err := r.Decode(&l); {
		case errors.Is(err, io.EOF):
			return info, damaged("it is truncated")
		case err != nil:
			return info, damaged(err)
		case l.Info != nil:
			if info = *l.Info; f == nil {
				return info, nil
			}
		case l.File != nil:
			n++
			if err := f(l.File); err != nil {
				return info, err
			}
		case l.Omitted != "":
			if err := f(&entry{Path: l.Omitted, omitted: true}); err != nil {
				return info, err
			}
		case l.End != nil && *l.End != n:
			return info, damaged(fmt.Sprintf("it lists %d of %d files", n, *l.End))
		case l.End != nil:
			return info, nil
		case v != nil:
			v.add(&l)
		}
	}
}

// List returns the backups of the location, the oldest first.
func (l Location) List(ctx context.Context) ([]Info, error) {
	t, err := l.open(ctx)
	if err != nil {
		return nil, err
	}
	names, err := lists(ctx, t)
	all := make([]Info, 0, len(names))
	for _, name := range names {
		info, err := readList(ctx, t, name, nil)
		switch {
		case errors.Is(err, fs.ErrNotExist): // pruned meanwhile
			continue
		case errors.Is(err, errDamaged):
			info = Info{Name: backupName(name), Damaged: true}
		case err != nil:
			return nil, err
		}
		all = append(all, info)
	}
	return all, err
}
