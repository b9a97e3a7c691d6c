//go:build !linux

package dirwatch

import "errors"

// Watcher exists only on Linux.
type Watcher struct{}

// New returns [errors.ErrUnsupported].
func New(string, func(rel string) bool, map[string]bool) (*Watcher, error) {
	return nil, errors.ErrUnsupported
}

// Changed returns [errors.ErrUnsupported].
func (*Watcher) Changed(map[string]bool) error { return errors.ErrUnsupported }

// Close does nothing.
func (*Watcher) Close() error { return nil }
