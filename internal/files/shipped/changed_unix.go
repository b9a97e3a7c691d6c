//go:build unix

package shipped

import (
	"io/fs"

	"github.com/entropy-fabric/entropy/internal/host/system"
)

func changedAt(info fs.FileInfo) int64 { return system.FileOf(info).Changed.UnixNano() }
