//go:build !unix

package collect

import (
	"io/fs"
	"time"
)

// On non-Unix systems, only package entropytest collects files.

func changedAt(fi fs.FileInfo) time.Time { return fi.ModTime() }
func hasOneLink(fs.FileInfo) bool        { return true }
func isShortage(error) bool              { return false }
