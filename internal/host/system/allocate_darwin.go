package system

import (
	"errors"
	"os"
)

// Allocate is not supported on this system.
func Allocate(*os.File, int64) error { return errors.ErrUnsupported }
