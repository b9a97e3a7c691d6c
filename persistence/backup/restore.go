package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/zstd"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence"
)

// Restore puts the files of a backup into a new directory and checks each piece against its
// hash. Name is as in [Info]; "" means the newest. After an error, what was written is
// removed.
func Restore(ctx context.Context, place, name, dir string) (info Info, err error) {
	t, err := openTarget(place)
	if err != nil {
		return info, err
	}
	if err := isPlace(ctx, t, place); err != nil {
		return info, err
	}
	names, err := lists(ctx, t)
	if err != nil {
		return info, err
	}
	if len(names) == 0 {
		return info, entropy.Errorf(entropy.CodeNotFound, "no complete backup found in %s", place)
	}
	file := names[len(names)-1]
	if name != "" {
		file = listName(name)
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return info, err
	}
	if err := makeEmpty(dir); err != nil {
		return info, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}()
	d, err := zstd.NewReader(nil)
	if err != nil {
		return info, err
	}
	defer d.Close()
	r := &restoring{ctx: ctx, from: t, dir: dir, unpack: d}
	info, err = readList(ctx, t, file, r.file)
	if errors.Is(err, fs.ErrNotExist) {
		err = entropy.Errorf(entropy.CodeNotFound, "backup %s not found in %s", name, place).WithHint("list them with: entropy backup ls %s", place)
	}
	if err == nil {
		err = directory(dir).settle(ctx)
	}
	return info, err
}

// makeEmpty makes the directory, or takes one that has nothing in it.
func makeEmpty(dir string) error {
	left, err := os.ReadDir(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return directory(dir).fault(err)
		}
		return persistence.SyncDir(filepath.Dir(dir))
	case err != nil:
		return err
	case len(left) > 0:
		return entropy.Errorf(entropy.CodeConflict, "%s is not empty", dir).WithHint("restore into a new directory, or move the old one aside; do not delete it yet")
	}
	return nil
}

type restoring struct {
	ctx    context.Context
	from   target
	dir    string
	unpack *zstd.Decoder
	sum    string // of the blob that was read last: small files that share one follow each other
	blob   []byte
}

func (r *restoring) file(e *entry) (err error) {
	if !filepath.IsLocal(filepath.FromSlash(e.Path)) {
		return entropy.Errorf(entropy.CodeInvalid, "the backup lists a file outside its directory: %.200q", e.Path)
	}
	name := filepath.Join(r.dir, filepath.FromSlash(e.Path))
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return directory(r.dir).fault(err)
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fs.FileMode(e.Mode).Perm())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	for _, p := range e.Parts {
		if err := r.ctx.Err(); err != nil {
			return err
		}
		if err := r.read(p.Blob); err != nil {
			return fmt.Errorf("restore %s: %w", e.Path, err)
		}
		if p.Off < 0 || p.Len < 0 || p.Off+p.Len > int64(len(r.blob)) {
			return entropy.Errorf(entropy.CodeConflict, "the backup is damaged: %s refers to bytes beyond the end of its content", e.Path)
		}
		if _, err := f.Write(r.blob[p.Off : p.Off+p.Len]); err != nil {
			return directory(r.dir).fault(err)
		}
	}
	return nil
}

// read gets a blob, and checks that it is what its name says.
func (r *restoring) read(sum string) error {
	if sum == r.sum {
		return nil
	}
	if !entropy.ValidSHA256(sum) {
		return entropy.Errorf(entropy.CodeConflict, "the backup is damaged: %.80q is not a valid content hash", sum)
	}
	small, err := r.from.get(r.ctx, blobName(sum))
	if err == nil {
		r.blob, err = r.unpack.DecodeAll(small, r.blob[:0])
	}
	if digest := sha256.Sum256(r.blob); err == nil && hex.EncodeToString(digest[:]) != sum {
		err = errors.New("its checksum does not match")
	}
	if err != nil {
		r.sum = ""
		return entropy.Errorf(entropy.CodeConflict, "the content %s of the backup is damaged: %v", sum, err).
			WithHint("choose another backup with --at; list them with: entropy backup ls PLACE")
	}
	r.sum = sum
	return nil
}
