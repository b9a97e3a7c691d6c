package spool

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Sync blocks until everything appended before the call is durable.
func (s *Spool) Sync(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.awaitDurable(ctx, s.written)
}

const (
	slowSync    = 250 * time.Millisecond // how long Held waits for an fsync
	syncTimeout = 30 * time.Second       // how long one fsync may take before the disk counts as hung
)

// syncUnlessSlow is like Sync, but stops waiting without an error after slowSync, if ctx has a deadline. It
// returns CodeUnavailable if the disk hangs. The caller holds mu.
func (s *Spool) syncUnlessSlow(ctx context.Context) error {
	wait := ctx
	if _, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		wait, cancel = context.WithTimeout(ctx, slowSync)
		defer cancel()
	}
	if s.awaitDurable(wait, s.written) == nil {
		return nil
	}
	if !s.syncBegan.IsZero() && time.Since(s.syncBegan) > syncTimeout {
		return entropy.Errorf(entropy.CodeUnavailable, "it cannot record jobs: its disk has not completed an fsync within %s", syncTimeout)
	}
	return cmp.Or(s.failed, ctx.Err())
}

// awaitDurable blocks until the given number of records is durable. The caller holds mu.
func (s *Spool) awaitDurable(ctx context.Context, records uint64) error {
	for s.durable < records && s.failed == nil {
		retry.Wake(s.wanted)
		if err := s.awaitChange(ctx); err != nil {
			return err
		}
	}
	return s.failed
}

// awaitChange releases mu until more records are durable, the spool fails or ctx ends.
func (s *Spool) awaitChange(ctx context.Context) error { return s.await(ctx, s.changed) }

// await unlocks mu while it waits for the given channel to be closed or for ctx to end.
func (s *Spool) await(ctx context.Context, changed <-chan struct{}) error {
	s.mu.Unlock()
	defer s.mu.Lock()
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func drain(c chan struct{}) {
	select {
	case <-c:
	default:
	}
}

// syncDelay is how long an fsync is delayed to batch records, while no caller waits for it.
const syncDelay = 50 * time.Millisecond

// syncer syncs written records in groups, until Close.
func (s *Spool) syncer() {
	defer close(s.done)
	for range s.dirty {
		select {
		case <-s.wanted:
		case <-time.After(syncDelay):
		}
		s.mu.Lock()
		f, target := s.f, s.written
		drain(s.dirty) // this fsync covers all records so far
		drain(s.wanted)
		s.syncBegan = time.Now()
		s.mu.Unlock()
		err := f.syncData()

		s.mu.Lock()
		s.syncBegan = time.Time{}
		if err != nil {
			// After a failed fsync the kernel may mark the lost pages clean, so a later success would be meaningless.
			s.fail(fmt.Errorf("fsync spool: %w", err))
			s.conf.Logger.Error("cannot sync the spool to disk; the worker is unfit until the disk works again", slog.Any("error", err))
		} else if s.failed == nil { // otherwise target may count results that are only in memory
			s.durable = max(s.durable, target)
			s.compactIfWasteful()
			s.broadcast()
		}
		s.mu.Unlock()
	}
}

// compactIfWasteful rewrites the file when most of it describes assignments that Decide has already removed. It runs in
// the syncer goroutine, so no fsync of the old file is under way. The caller holds mu.
func (s *Spool) compactIfWasteful() {
	if s.failed != nil || s.size < s.conf.CompactAt || s.size < 2*s.live {
		return
	}
	if err := s.compact(); err != nil {
		s.conf.Logger.Warn("cannot compact the spool; it will keep growing", slog.Any("error", err))
		s.conf.CompactAt = 2 * s.size // do not retry after every fsync
	}
}

// compact writes the live records to a new file and renames it over the old one. The caller holds mu.
func (s *Spool) compact() error {
	b, err := s.encodeLive()
	if err != nil {
		return err
	}
	tmp := s.conf.Path + ".new"
	f, err := s.writeFile(tmp, b)
	if err != nil {
		return err
	}
	if err := s.disk.rename(tmp, s.conf.Path); err != nil {
		f.Close()
		return err
	}
	if err := s.disk.syncDir(filepath.Dir(s.conf.Path)); err != nil {
		// It is now unknown which of the two files would survive a power cut.
		s.fail(fmt.Errorf("fsync spool directory: %w", err))
	}
	go s.f.Close() // freeing the old file's blocks takes milliseconds, which must not delay jobs
	s.f, s.size, s.durable, s.reserved = f, int64(len(b)), s.written, 0
	return nil
}

// encodeLive returns the contents of a spool file with only the live records.
func (s *Spool) encodeLive() ([]byte, error) {
	b, err := appendRecord([]byte(headerLine), &record{Header: &header{Format: format, ID: s.id, NextSeq: s.nextSeq}})
	if err != nil {
		return nil, err
	}
	for _, e := range s.entries {
		if e.exit != nil {
			continue
		}
		if b, err = e.encode(b); err != nil {
			return nil, err
		}
	}
	for _, e := range s.ended { // in order of completion number
		if b, err = e.encode(b); err != nil {
			return nil, err
		}
	}
	return b, nil
}

func (e *entry) encode(b []byte) ([]byte, error) {
	b, err := appendRecord(b, &record{Start: e.start})
	if err == nil && e.process != nil {
		b, err = appendRecord(b, &record{Process: e.process})
	}
	if err == nil && e.exit != nil {
		b, err = appendRecord(b, &record{Exit: e.exit})
	}
	return b, err
}

// writeFile creates a file with the given contents, syncs it and returns it open. On error, no file is left behind.
func (s *Spool) writeFile(path string, b []byte) (file, error) {
	f, err := s.disk.create(path)
	if err != nil {
		return nil, err
	}
	if _, err = f.WriteAt(b, 0); err == nil {
		err = f.Sync()
	}
	if err != nil {
		f.Close()
		_ = s.disk.remove(path)
		return nil, fmt.Errorf("write %s: %w", path, err)
	}
	return f, nil
}

// Close syncs and closes the file. Only Exits and Sync may be called during or after Close; they return ErrClosed.
func (s *Spool) Close() error {
	err := s.Sync(context.Background())
	s.mu.Lock()
	s.fail(ErrClosed)
	s.mu.Unlock()
	close(s.dirty)
	close(s.wanted)
	<-s.done
	if cerr := s.f.Close(); err == nil {
		err = cerr
	}
	return err
}
