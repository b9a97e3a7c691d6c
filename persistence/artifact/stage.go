package artifact

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/files/floor"
)

// partSuffix marks an incomplete staged file. It cannot be confused with the end of a SHA-256.
const partSuffix = ".part"

// Stage appends r to an assignment's staged artifact at offset, and returns the number of bytes now staged. It skips
// bytes that are already staged, and reads nothing if offset is past the end. An interrupted upload keeps the bytes
// received. Uploads of the same artifact may run concurrently, and a slow reader does not block the others. Content
// that is already stored counts as staged. Stage reads nothing unless the rest of the artifact fits on the disk.
//
// Once size bytes have arrived, Stage checks the hash. On a mismatch it drops the staged bytes and returns
// CodeInvalid. It may also return CodeTooLarge, CodeDiskFull, or CodeSuperseded if the assignment was discarded.
func (s *Store) Stage(ctx context.Context, a entropy.AssignmentID, sum string, size, offset int64, r io.Reader) (int64, error) {
	if err := s.checkStage(a, sum, size, offset); err != nil {
		return 0, err
	}
	if ok, err := s.stored(sum, size); err != nil {
		return 0, err
	} else if ok {
		return size, nil
	}
	if err := s.claimStaged(a, sum, size); err != nil {
		return 0, err
	}
	up, err := s.beginUpload(a, sum, size)
	if err != nil {
		return 0, err
	}
	defer s.endUpload(up)
	return s.receivePieces(ctx, up, offset, r)
}

func (s *Store) checkStage(a entropy.AssignmentID, sum string, size, offset int64) error {
	if err := core.ValidateID("assignment id", string(a)); err != nil {
		return err
	}
	if err := s.checkContent(sum, size); err != nil {
		return err
	}
	if size < 0 || offset < 0 || offset > size {
		return entropy.Errorf(entropy.CodeInvalid, "offset %d is outside an artifact of %d bytes", offset, size)
	}
	if size > s.conf.MaxStaged {
		return tooLarge("artifact", size, s.conf.MaxStaged)
	}
	return nil
}

// receivePieces reads r piece by piece; each is appended under the file's lock,
// which is not held while reading.
func (s *Store) receivePieces(ctx context.Context, up *upload, at int64, r io.Reader) (int64, error) {
	staged, err := s.appendPiece(up, nil, at)
	buf := chunks.Get().(*[chunk]byte)
	defer chunks.Put(buf)
	for err == nil && staged < up.size && at <= staged {
		if ctx.Err() != nil {
			return staged, fmt.Errorf("receive artifact: %w", context.Cause(ctx))
		}
		n, readErr := r.Read(buf[:min(chunk, up.size-at)])
		if n > 0 {
			staged, err = s.appendPiece(up, buf[:n], at)
			at += int64(n)
		}
		if err != nil || readErr == io.EOF {
			break
		}
		if readErr != nil {
			return staged, fmt.Errorf("receive artifact: %w", readErr)
		}
	}
	return staged, err
}

// appendPiece appends one piece to the staged file, and verifies the file once it is complete.
func (s *Store) appendPiece(up *upload, p []byte, at int64) (int64, error) {
	if err := s.enter(); err != nil {
		return 0, err
	}
	defer s.leave()
	f := up.file
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.gone {
		return 0, discarded(up.assignment)
	}
	if err := s.load(f); err != nil {
		return 0, err
	}
	if f.size == 0 && !f.whole && up.size > floor.Tiny {
		if err := s.inherit(up); err != nil {
			return 0, err
		}
	}
	if f.size > up.size || f.whole && f.size != up.size {
		return s.rejectSize(up)
	}
	if f.whole {
		return f.size, nil
	}
	if at < f.size && at+int64(len(p)) > f.size {
		p, at = p[f.size-at:], f.size
	}
	if at == f.size && len(p) > 0 {
		if err := s.room.Write(string(up.assignment), f.sum, int64(len(p))); err != nil {
			return f.size, err
		}
		if err := s.extend(up.staging, f, p); err != nil {
			return f.size, err
		}
	}
	if f.size == up.size {
		return f.size, s.finish(up.staging, f)
	}
	return f.size, nil
}

// inherit starts an upload from the bytes that this control plane received as a standby, if there are any. They are
// verified with the rest.
func (s *Store) inherit(up *upload) error {
	f, from := up.file, s.path(partialDir, up.file.sum)
	info, err := os.Stat(from)
	if err != nil || info.Size() > up.size || !up.staging.reserve(info.Size(), s.conf.MaxStaged) {
		return nil //nolint:nilerr // the upload starts from nothing
	}
	if f.forget(); os.Rename(from, f.path+partSuffix) != nil { // another assignment took it
		up.staging.free(info.Size())
	}
	return s.load(f)
}

// rejectSize rejects an upload whose declared size conflicts with the staged file. A complete file has a verified
// size and is kept. An incomplete one is dropped, because either declared size could be the wrong one.
func (s *Store) rejectSize(up *upload) (int64, error) {
	f := up.file
	err := entropy.Errorf(entropy.CodeInvalid, "artifact %s has %d bytes staged, which does not match the declared size %d", f.sum, f.size, up.size).
		WithHint("declare the size of the whole artifact and upload it again")
	if f.whole {
		return f.size, err
	}
	return 0, errors.Join(err, s.drop(up.staging, f))
}

// extend appends p to the staged file. After an error the file is as before.
func (s *Store) extend(st *staging, f *staged, p []byte) error {
	if !st.reserve(int64(len(p)), s.conf.MaxStaged) {
		return entropy.Errorf(entropy.CodeTooLarge, "the assignment has more than %d bytes staged", s.conf.MaxStaged).
			WithHint("produce fewer or smaller artifacts")
	}
	if _, err := s.disk.write(f.file, p, f.size); err != nil {
		st.free(int64(len(p)))
		if cut := f.file.Truncate(f.size); cut != nil {
			f.forget() // reread the file before the next write
		}
		return s.fault("stage artifact", err)
	}
	f.hash.Write(p)
	f.size += int64(len(p))
	return nil
}

// finish verifies a complete staged file, syncs it, and only then gives it its final name.
func (s *Store) finish(st *staging, f *staged) error {
	if err := matches(f.hash, f.sum); err != nil {
		return errors.Join(err, s.drop(st, f))
	}
	if err := s.disk.sync(f.file); err != nil {
		return errors.Join(s.fault("stage artifact", err), s.drop(st, f)) // its content on disk is now unknown
	}
	if err := s.disk.rename(f.path+partSuffix, f.path); err != nil {
		return s.fault("stage artifact", err)
	}
	f.whole = true
	f.close()
	return nil
}

// drop removes the bytes staged so far.
func (s *Store) drop(st *staging, f *staged) error {
	st.free(f.size)
	f.forget()
	f.size = 0
	return removeIfThere(f.path + partSuffix)
}

// vanished reports whether a completed file is no longer staged and was not published either.
func (s *Store) vanished(f *staged) bool {
	if _, err := os.Stat(f.path); !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	published, err := s.stored(f.sum, f.size)
	return err == nil && !published
}

// load initializes f.size, f.hash and f.file from disk, if necessary.
func (s *Store) load(f *staged) error {
	if f.whole && s.vanished(f) { // a concurrent discard or sweep has moved its directory
		f.forget()
		f.whole, f.size = false, 0
	}
	if f.whole || f.file != nil {
		return nil
	}
	if info, err := os.Stat(f.path); err == nil {
		f.whole, f.size = true, info.Size()
		return nil
	} else if !errors.Is(err, fs.ErrNotExist) {
		return s.fault("stage artifact", err)
	}
	if err := f.open(); err != nil {
		return s.fault("stage artifact", err)
	}
	if f.hash == nil {
		if err := f.rehash(); err != nil {
			f.forget()
			return s.fault("stage artifact", err)
		}
	}
	return nil
}

// beginUpload prepares to receive one artifact. The caller must call endUpload.
func (s *Store) beginUpload(a entropy.AssignmentID, sum string, size int64) (*upload, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.leave()
	st, err := s.acquire(a)
	if err != nil {
		return nil, s.fault("stage artifact", err)
	}
	f, err := st.join(a, sum, s.path(stageDir, string(a), sum))
	if err != nil {
		s.release(a, st)
		return nil, err
	}
	return &upload{assignment: a, staging: st, file: f, size: size}, nil
}

// endUpload closes the file unless another upload is using it. It keeps the running hash, so that the next upload
// need not reread the file.
func (s *Store) endUpload(up *upload) {
	up.staging.part(up.file)
	s.release(up.assignment, up.staging)
}

func discarded(a entropy.AssignmentID) error {
	return entropy.Errorf(entropy.CodeSuperseded, "assignment %s has already ended", a).WithHint("stop sending its artifacts")
}
