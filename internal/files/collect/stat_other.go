//go:build !unix

package collect

import (
	"io/fs"
	"time"
)

// Only entropytest collects files on these systems.

func changedAt(fi fs.FileInfo) time.Time { return fi.ModTime() }
func hasOneLink(fs.FileInfo) bool        { return true }
func isShortage(error) bool              { return false }
