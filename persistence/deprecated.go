package persistence

import (
	"fmt"

	"github.com/entropy-fabric/entropy/internal/host/system"
)

// Space returns how many bytes an ordinary user may still write to the file system
// that holds path, and the size of that file system.
//
// Deprecated: Use [Check] to find out whether a data directory is writable, or statfs(2)
// for the numbers.
func Space(path string) (free, size uint64, err error) {
	available, total, err := system.Disk(path)
	if err != nil {
		return 0, 0, fmt.Errorf("look for room at %s: %w", path, err)
	}
	return uint64(available), uint64(total), nil
}
