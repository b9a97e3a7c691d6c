package userdb

import (
	"errors"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
)

// DB is empty on macOS, where all jobs run under the worker's account.
type DB struct{}

// New returns a DB.
func New(string) *DB { return new(DB) }

// Add fails.
func (*DB) Add(string, *runas.Account, int) (Namespace, error) { return 0, errors.ErrUnsupported }

// Check fails.
func (*DB) Check() error { return errors.ErrUnsupported }

// Remove does nothing.
func (*DB) Remove(string) {}

// Close does nothing.
func (*DB) Close() {}

// Within calls f.
func (Namespace) Within(f func() error) error { return f() }

// Do calls f.
func (Namespace) Do(f func() error) error { return f() }
