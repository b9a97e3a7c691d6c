package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/klauspost/compress/zstd"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

func hashOf(content []byte) string {
	digest := sha256.Sum256(content)
	return hex.EncodeToString(digest[:])
}

// checker reads blobs back from a location.
type checker struct {
	from   target
	unpack *zstd.Decoder
	sizes  map[string]int64 // sizes of the blobs read so far, or trusted; -1 if damaged or missing
}

// maxBlob limits the memory used to decompress a damaged blob. Valid blobs are under 10 MiB.
const maxBlob = 64 << 20

func newChecker(from target) (*checker, error) {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxBlob))
	return &checker{from, d, make(map[string]int64)}, err
}

// read returns a blob's content. The error matches errDamaged if the blob is missing or
// does not match its hash.
func (c *checker) read(ctx context.Context, sum string) ([]byte, error) {
	if !core.ValidSHA256(sum) {
		return nil, errDamaged
	}
	b, err := c.from.get(ctx, blobName(sum))
	switch {
	case err == nil:
		if b, err = c.unpack.DecodeAll(b, nil); err == nil && hashOf(b) == sum {
			c.sizes[sum] = int64(len(b))
			return b, nil
		}
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.EIO):
		if err := c.reachable(ctx); err != nil {
			return nil, entropy.Errorf(entropy.CodeUnavailable, "the backup location has become unreadable: %v", err).WithHint("check that its disk is mounted")
		}
	case !errors.Is(err, errDamaged):
		return nil, err
	}
	c.sizes[sum] = -1
	return nil, errDamaged
}

// reachable returns an error if the whole backup location is unavailable. A missing format file alone is not an error.
func (c *checker) reachable(ctx context.Context) error {
	_, err := c.from.get(ctx, formatFile)
	if errors.Is(err, fs.ErrNotExist) {
		if names, listErr := lists(ctx, c.from); listErr == nil && len(names) > 0 {
			return nil
		}
	}
	return err
}

// intact reports whether all the parts can be restored. It reads each blob only once.
func (c *checker) intact(ctx context.Context, parts ...part) (bool, error) {
	whole := true
	for _, p := range parts {
		if _, known := c.sizes[p.Blob]; !known {
			if _, err := c.read(ctx, p.Blob); err != nil && !errors.Is(err, errDamaged) {
				return false, err
			}
		}
		whole = whole && p.Off >= 0 && p.Len > 0 && p.Off+p.Len <= c.sizes[p.Blob]
	}
	return whole, nil
}

// damaged counts the blobs that were found damaged or missing.
func (c *checker) damaged() (n int) {
	for _, size := range c.sizes {
		if size < 0 {
			n++
		}
	}
	return n
}

func notReadBack(what string) error {
	return entropy.Errorf(entropy.CodeConflict, "the backup location did not return %s as it was written; no older backup was removed", what).
		WithHint("check the location's disk or server, then try again")
}

// readBack reads every blob of the backup that has not been read yet.
func (w *backupRun) readBack() error {
	if err := w.verifyJournal(); err != nil {
		return err
	}
	for _, e := range w.files {
		if ok, err := w.check.intact(w.ctx, e.Parts...); err != nil {
			return err
		} else if !ok {
			return notReadBack(e.Path)
		}
	}
	return nil
}

// verifyJournal downloads the journal from the backup and verifies it by replay. If the data disk has no room for that
// copy, it verifies the original, since the backup's hashes were computed from the original's pages.
func (w *backupRun) verifyJournal() error {
	file := filepath.Join(w.conf.Dir, w.conf.Journal)
	if dir := w.scratch.withRoom(w.journal.Size); dir != "" {
		copied := filepath.Join(dir, "journal.db")
		switch err := w.download(w.journal, copied); {
		case err == nil:
			file = copied
		case errors.Is(err, errDamaged):
			return notReadBack(w.journal.Path)
		case !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT):
			return err
		}
	}
	report, err := journal.VerifyFile(w.ctx, file)
	switch {
	case w.ctx.Err() != nil:
		return w.ctx.Err()
	case err != nil:
		err = fmt.Errorf("cannot be verified: %w", err)
	case report.ProblemCount > 0:
		err = fmt.Errorf("is damaged: %s", report.Problems[0])
	default:
		return nil
	}
	return entropy.Errorf(entropy.CodeConflict, "the journal %v; no backup was made, and the older ones were kept", err).
		WithHint("inspect it with: entropy verify --journal-only --data %[1]s; "+
			"then restore a backup, or stop the control plane and run: entropy repair --data %[1]s", w.conf.Dir)
}

// download writes a file of the backup to a new file.
func (w *backupRun) download(e *entry, name string) (err error) {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	for _, p := range e.Parts {
		b, err := w.check.read(w.ctx, p.Blob)
		if err == nil && (p.Off < 0 || p.Len < 0 || p.Off+p.Len > int64(len(b))) {
			err = errDamaged
		}
		if err == nil {
			_, err = f.Write(b[p.Off : p.Off+p.Len])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// hashMismatch reports whether an artifact store file no longer matches the hash in its name.
func hashMismatch(ctx context.Context, rel string, f io.ReaderAt, size int64) (bool, error) {
	sum := filepath.Base(rel)
	if !core.ValidSHA256(sum) || !namedByContent(rel) {
		return false, nil
	}
	h := sha256.New()
	for off := int64(0); off < size; off += filePiece {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		if _, err := io.Copy(h, io.NewSectionReader(f, off, min(filePiece, size-off))); errors.Is(err, syscall.EIO) {
			return true, nil
		} else if err != nil {
			return false, unreadable(err)
		}
	}
	return hex.EncodeToString(h.Sum(nil)) != sum, nil
}
