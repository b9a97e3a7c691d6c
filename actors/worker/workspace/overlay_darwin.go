package workspace

import (
	"errors"
	"os"

	"github.com/entropy-fabric/entropy/actors/worker/spool"
)

// CanMount reports false: macOS has no overlays.
func CanMount() bool { return false }

// Mount always fails.
func (Dir) Mount(*Plan, int, int, *os.File) error { return errors.ErrUnsupported }

// Unmount does nothing on macOS.
func (Dir) Unmount() error { return nil }

// Retain does nothing on macOS.
func (Dir) Retain(*Plan, []spool.File) error { return nil }
