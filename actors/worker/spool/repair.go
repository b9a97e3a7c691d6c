package spool

import (
	"errors"
	"fmt"

	"github.com/entropy-fabric/entropy"
)

// appendExits is like append, but for exit records, which cannot be recreated. After a disk error it keeps them in
// memory, so that a later repair makes them durable. On a full disk the caller retries instead. The caller holds mu.
func (s *Spool) appendExits(rs []record) error {
	err := s.append(rs)
	if err == nil || s.failed == nil || errors.Is(err, ErrClosed) || entropy.ErrorCode(err) == entropy.CodeDiskFull {
		return err
	}
	for i := range rs {
		if b, err := appendRecord(nil, &rs[i]); err == nil {
			s.written++
			s.apply(&rs[i], int64(len(b)))
		}
	}
	return err
}

// repair recovers from a disk error by writing the live records from memory to a new file. The old file cannot be
// trusted after an I/O error, even if a later fsync succeeds.
func (s *Spool) repair() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	cause := s.failed
	if cause == nil || errors.Is(cause, ErrClosed) {
		return nil
	}
	if !s.f.isAt(s.conf.Path) { // the file was replaced, and the new one may belong to another process
		return fmt.Errorf("%w; restart the worker when its disk is repaired", cause)
	}
	s.failed = nil
	if s.compact() != nil {
		s.failed = cause
	}
	if s.failed == nil {
		s.conf.Logger.Info("the spool was rewritten after a disk error")
	}
	return s.failed
}
