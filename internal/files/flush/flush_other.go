//go:build !linux

package flush

import (
	"errors"
	"os"
)

func syncFileSystem(*os.File) error { return errors.ErrUnsupported }

func writeError(*os.File) error { return nil }
