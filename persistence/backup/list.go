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
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/entropy-fabric/entropy"
)

// Info says what a backup is.
type Info struct {
	Name      string    `json:"name"` // within its place
	At        time.Time `json:"at"`
	ClusterID string    `json:"cluster_id"`
	Position  string    `json:"position"` // the journal has at least all up to there
	Host      string    `json:"host"`
	Version   string    `json:"version"` // of the program
}

// entry is a file of a backup.
type entry struct {
	Path     string `json:"path"` // below the data directory, with slashes
	Mode     uint32 `json:"mode"`
	Size     int64  `json:"size"`
	Changed  int64  `json:"changed,omitempty"` // its modification time in ns; 0 for a database, which is always read
	Database bool   `json:"database,omitempty"`
	Parts    []part `json:"parts,omitempty"`
}

// part is a piece of a file: so many bytes of a blob.
type part struct {
	Blob string `json:"blob"`
	Off  int64  `json:"off,omitempty"`
	Len  int64  `json:"len"`
}

// line is a line of a list: its head, a file, or the end.
type line struct {
	Info *Info  `json:"backup,omitempty"`
	File *entry `json:"file,omitempty"`
	End  *int   `json:"files,omitempty"` // how many there are: a list without it broke off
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

// claim makes a place that of a cluster's backups, or refuses it.
func claim(ctx context.Context, t target, cluster string) error {
	b, err := t.get(ctx, formatFile)
	if errors.Is(err, fs.ErrNotExist) {
		if b, err = json.Marshal(format{Format: plainFormat, ClusterID: cluster}); err != nil {
			return err
		}
		return t.put(ctx, formatFile, append(b, '\n'))
	}
	if err != nil {
		return err
	}
	f, err := readFormat(b)
	if err == nil && f.ClusterID != cluster {
		return entropy.Errorf(entropy.CodeConflict, "the destination holds backups of cluster %s, but this is cluster %s", f.ClusterID, cluster).WithHint("use a separate destination for each control plane")
	}
	return err
}

// lists returns the names of the backups of a place, the oldest first.
func lists(ctx context.Context, t target) ([]string, error) {
	names, err := t.list(ctx, listFolder)
	names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, listSuffix) })
	slices.Sort(names)
	return names, err
}

// readList calls f with each file of a backup, and returns what it is.
func readList(ctx context.Context, t target, name string, f func(*entry) error) (info Info, err error) {
	b, err := t.get(ctx, name)
	if err != nil {
		return info, fmt.Errorf("read backup %s: %w", name, err)
	}
	damaged := func(why any) error {
		return entropy.Errorf(entropy.CodeConflict, "the backup %s is damaged: %v", name, why).WithHint("choose another backup; list them with: entropy backup ls PLACE")
	}
	z, err := zstd.NewReader(bytes.NewReader(b))
	if err != nil {
		return info, err
	}
	defer z.Close()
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
		case l.End != nil && *l.End != n:
			return info, damaged(fmt.Sprintf("it lists %d of %d files", n, *l.End))
		case l.End != nil:
			return info, nil
		}
	}
}

// List returns the backups of a place, the oldest first.
func List(ctx context.Context, place string) ([]Info, error) {
	return Location{Place: place}.List(ctx)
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
		if err != nil {
			return nil, err
		}
		all = append(all, info)
	}
	return all, err
}

// isPlace refuses a place that has no backups.
func isPlace(ctx context.Context, t target, place string) error {
	b, err := t.get(ctx, formatFile)
	if errors.Is(err, fs.ErrNotExist) {
		return entropy.Errorf(entropy.CodeNotFound, "no backups found in %s", place).WithHint("use the location that the backup was written to")
	}
	if err != nil {
		return err
	}
	_, err = readFormat(b)
	return err
}
