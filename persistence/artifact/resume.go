package artifact

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/files/hashcopy"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// partialDir holds unfinished uploads of large inputs, named <sha256>.<tenant>. Tenants do not share them, so
// finishing an upload proves that the tenant has all of the content. A file named <sha256> is the beginning of a
// result, received as a standby.
const partialDir = "partial"

// Resume continues a tenant's upload at offset and returns the number of bytes received so far. If offset is past
// that number, it reads nothing. Once it returns size, the blob is durable. Unlike [Store.Put], it reads the whole
// content even if the blob is already stored. The tenant is "" for callers that are not restricted to a tenant.
func (s *Store) Resume(ctx context.Context, tenant, sum string, size, offset int64, r io.Reader) (int64, error) {
	if err := s.checkContent(sum, size); err != nil {
		return 0, err
	}
	if tenant != "" && core.ValidateID("tenant", tenant) != nil || offset < 0 || offset > size {
		return 0, entropy.Errorf(entropy.CodeInvalid, "invalid tenant, size or offset of an upload")
	}
	name := s.path(partialDir, sum+"."+tenant)
	unlock, err := s.lockPartial(ctx, name)
	if err != nil {
		return 0, err
	}
	defer unlock()
	if err := os.MkdirAll(s.path(partialDir), 0o700); err != nil {
		return 0, s.fault("store blob", err)
	}
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return 0, s.fault("store blob", err)
	}
	defer f.Close()
	have, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return have, err
	}
	defer s.room.Release(name)
	if err := s.room.Claim(name, "", size, have); err != nil {
		return 0, errors.Join(err, removeIfThere(name))
	}
	if offset > have {
		return have, nil
	}
	if have, err = s.finishPartial(f, sum, size, offset, r); entropy.ErrorCode(err) == entropy.CodeInvalid && have == size ||
		entropy.ErrorCode(err) == entropy.CodeDiskFull {
		return 0, errors.Join(err, removeIfThere(name))
	}
	return have, err
}

// finishPartial truncates the file to offset, appends r, and stores the file as a blob if it is then complete.
func (s *Store) finishPartial(f *os.File, sum string, size, offset int64, r io.Reader) (int64, error) {
	h := sha256.New()
	if _, err := hashcopy.Copy(io.Discard, h, io.NewSectionReader(f, 0, offset)); err != nil {
		return 0, s.fault("store blob", err)
	}
	if err := f.Truncate(offset); err != nil {
		return 0, s.fault("store blob", err)
	}
	w := &partialWriter{s: s, f: f, at: offset, flushed: offset}
	if _, err := hashcopy.Copy(w, h, io.LimitReader(r, size-offset)); err != nil || w.at < size {
		return w.at, err
	}
	if err := matches(h, sum); err != nil {
		return size, err
	}
	if err := s.commitBlob(f, sum); err != nil {
		return 0, errors.Join(err, removeIfThere(f.Name())) // a retried fsync could succeed even though data was lost
	}
	return size, nil
}

// writebackStep is the number of bytes between requests to start writeback.
const writebackStep = 8 << 20

// partialWriter appends to a file and starts writeback as it goes, so that the final fsync has little to do.
type partialWriter struct {
	s           *Store
	f           *os.File
	at, flushed int64
}

// Write implements [io.Writer].
func (w *partialWriter) Write(p []byte) (int, error) {
	if err := w.s.room.Write(w.f.Name(), "", int64(len(p))); err != nil {
		return 0, err
	}
	n, err := w.s.disk.write(w.f, p, w.at)
	if w.at += int64(n); err != nil {
		return n, w.s.fault("store blob", err)
	}
	if w.at-w.flushed >= writebackStep {
		system.StartWriteback(w.f, w.flushed, w.at-w.flushed)
		w.flushed = w.at
	}
	return n, nil
}

// lockPartial waits until no other request writes to a partial upload.
func (s *Store) lockPartial(ctx context.Context, name string) (unlock func(), err error) {
	mine := make(chan struct{})
	for {
		other, busy := s.partials.LoadOrStore(name, mine)
		if !busy {
			return func() { s.partials.Delete(name); close(mine) }, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return nil, fmt.Errorf("receive blob: %w", context.Cause(ctx))
		}
	}
}

// dropPartials removes the unfinished uploads last written before the given time.
func (s *Store) dropPartials(before time.Time) error {
	return s.eachMark(s.path(partialDir), func(name string, written time.Time) (bool, error) {
		_, busy := s.partials.Load(s.path(partialDir, name))
		return !busy && written.Before(before), nil
	})
}
