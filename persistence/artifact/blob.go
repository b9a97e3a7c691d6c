package artifact

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// chunk is how much is read, hashed and written at a time, in bytes.
const chunk = 128 << 10

var chunks = sync.Pool{New: func() any { return new([chunk]byte) }}

// Put stores the content of r under its SHA-256 and returns once it is durable. A negative size means unknown.
// If the blob is already stored, Put succeeds without reading r.
//
// It returns CodeInvalid if the hash or size does not match, and may return CodeTooLarge or CodeDiskFull. In all
// these cases nothing is stored.
func (s *Store) Put(ctx context.Context, sum string, size int64, r io.Reader) (err error) {
	if err := s.checkContent(sum, size); err != nil {
		return err
	}
	if ok, err := s.stored(sum, size); ok || err != nil {
		return err
	}
	f, err := os.CreateTemp(s.path(tempDir), "put-*")
	if err != nil {
		return s.fault("store blob", err)
	}
	defer func() {
		f.Close() // the file is either synced or about to be removed
		s.room.Release(f.Name())
		if err != nil {
			err = errors.Join(err, removeIfThere(f.Name()))
		}
	}()
	if err := s.receive(ctx, f, sum, size, r); err != nil {
		return err
	}
	return s.commitBlob(f, sum)
}

// commitBlob makes a received file durable and visible.
func (s *Store) commitBlob(f *os.File, sum string) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	if err := s.disk.sync(f); err != nil {
		return s.fault("store blob", err)
	}
	return s.moveIntoStore(move{from: f.Name(), sum: sum})
}

// receive copies r to f and checks its size and hash. The caller must release the claim on f's name.
func (s *Store) receive(ctx context.Context, f *os.File, sum string, size int64, r io.Reader) error {
	limit := s.conf.MaxBlob
	if size >= 0 {
		if err := s.room.Claim(f.Name(), "", size, 0); err != nil {
			return err
		}
		limit = size
	}
	h := sha256.New()
	n, err := s.copy(ctx, f, h, io.LimitReader(r, limit+1))
	switch {
	case err != nil:
		return err
	case n > limit && size < 0:
		return tooLarge("blob", n, limit)
	case n > limit || n < size:
		return entropy.Errorf(entropy.CodeInvalid, "the content of blob %s is not the declared %d bytes long", sum, size).
			WithHint("send the whole content with its correct size")
	}
	return matches(h, sum)
}

func (s *Store) copy(ctx context.Context, f *os.File, h hash.Hash, r io.Reader) (n int64, err error) {
	buf := chunks.Get().(*[chunk]byte)
	defer chunks.Put(buf)
	for {
		if ctx.Err() != nil {
			return n, fmt.Errorf("receive blob: %w", context.Cause(ctx))
		}
		k, err := r.Read(buf[:])
		if k > 0 {
			if err := s.room.Write(f.Name(), "", int64(k)); err != nil {
				return n, err
			}
			h.Write(buf[:k])
			if _, err := s.disk.write(f, buf[:k], n); err != nil {
				return n, s.fault("store blob", err)
			}
			n += int64(k)
		}
		if err == io.EOF {
			return n, nil
		}
		if err != nil {
			return n, fmt.Errorf("receive blob: %w", err)
		}
	}
}

// move is a complete, synced file that is about to be renamed into the content store.
type move struct {
	from, sum string
	size      int64
}

// moveIntoStore renames files into the content store and returns when that is durable.
func (s *Store) moveIntoStore(moves ...move) error {
	var errs []error
	var dirs []string
	s.settle(moves, 1)
	for _, m := range moves {
		to := s.blobPath(m.sum)
		if err := s.disk.rename(m.from, to); err != nil {
			errs = append(errs, err)
			continue
		}
		dirs = append(dirs, filepath.Dir(to))
	}
	if err := s.dirs.Sync(dirs...); err != nil {
		return s.fault("store blob", err) // the blobs stay marked as not durable, so the next lookup syncs again
	}
	s.settle(moves, -1)
	if err := errors.Join(errs...); err != nil {
		return s.fault("store blob", err)
	}
	return nil
}

func (s *Store) settle(moves []move, by int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range moves {
		if s.settling[m.sum] += by; s.settling[m.sum] == 0 {
			delete(s.settling, m.sum)
		}
	}
}

func (s *Store) unsettled(sum string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settling[sum] > 0
}

// stored reports whether the blob exists with the given size (any size, if negative), and ensures that it is
// durable. A blob of a different size is damaged and counts as absent, so storing it again replaces it.
func (s *Store) stored(sum string, size int64) (bool, error) {
	info, err := os.Stat(s.blobPath(sum))
	if errors.Is(err, fs.ErrNotExist) {
		return false, s.checkVolume()
	}
	if err != nil {
		return false, s.fault("look for blob", err)
	}
	if size >= 0 && info.Size() != size {
		return false, nil
	}
	// This check must follow the Stat, so that a blob that is visible but not yet durable is always synced.
	if s.unsettled(sum) {
		if err := s.dirs.Sync(filepath.Dir(s.blobPath(sum))); err != nil {
			return false, s.fault("store blob", err)
		}
	}
	touch(s.blobPath(sum), info)
	return true, nil
}

// Has reports whether the blob is stored durably. If another call has just stored it, Has waits for the fsync.
func (s *Store) Has(sum string) bool {
	if !core.ValidSHA256(sum) {
		return false
	}
	ok, err := s.stored(sum, -1)
	return ok && err == nil
}

// Missing returns the hashes that are not stored, in their original order.
func (s *Store) Missing(hashes []string) []string {
	var missing []string
	for _, sum := range hashes {
		if !s.Has(sum) {
			missing = append(missing, sum)
		}
	}
	return missing
}

// Open returns a blob's content and size, or CodeNotFound. The caller must close the content. Open does not check
// the hash; [Store.Verify] does.
func (s *Store) Open(sum string) (io.ReadSeekCloser, int64, error) {
	if err := s.checkContent(sum, -1); err != nil {
		return nil, 0, err
	}
	f, err := os.Open(s.blobPath(sum))
	if errors.Is(err, fs.ErrNotExist) && s.checkVolume() == nil {
		return nil, 0, entropy.Errorf(entropy.CodeNotFound, "content %s is not stored", sum).WithHint("upload it first, or check the hash")
	}
	if err != nil {
		return nil, 0, s.fault("open blob", err)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, 0, errors.Join(s.fault("open blob", err), f.Close())
	}
	return f, info.Size(), nil
}

// Remove deletes a blob, if it exists. The caller must ensure that the blob is unreferenced, or that
// [Store.Verify] found it damaged.
func (s *Store) Remove(sum string) error {
	if err := s.checkContent(sum, -1); err != nil {
		return err
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	if err := removeIfThere(s.blobPath(sum)); err != nil {
		return s.fault("remove blob", err)
	}
	if err := s.dirs.Sync(filepath.Dir(s.blobPath(sum))); err != nil {
		return s.fault("remove blob", err)
	}
	return nil
}

func (s *Store) blobPath(sum string) string { return s.path(blobDir, sum[:1], sum) }

func (s *Store) checkContent(sum string, size int64) error {
	if !core.ValidSHA256(sum) {
		return entropy.Errorf(entropy.CodeInvalid, "%.80q is not a SHA-256", sum).WithHint("use 64 lower-case hexadecimal digits")
	}
	if size > s.conf.MaxBlob {
		return tooLarge("blob", size, s.conf.MaxBlob)
	}
	return nil
}

func tooLarge(what string, size, limit int64) error {
	return entropy.Errorf(entropy.CodeTooLarge, "a %s of %d bytes is too large, at most %d are allowed", what, size, limit).
		WithHint("split it")
}

func matches(h hash.Hash, sum string) error {
	if got := hex.EncodeToString(h.Sum(nil)); got != sum {
		return entropy.Errorf(entropy.CodeInvalid, "the content's SHA-256 is %s, expected %s", got, sum).WithHint("upload it again")
	}
	return nil
}

func removeIfThere(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
