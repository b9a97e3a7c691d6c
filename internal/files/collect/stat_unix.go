//go:build unix

package collect

import (
	"io/fs"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/internal/host/system"
)

// changedAt returns the time that no program sets: that of the inode's last change.
func changedAt(fi fs.FileInfo) time.Time { return system.FileOf(fi).Changed }

func hasOneLink(fi fs.FileInfo) bool { return fi.Sys().(*syscall.Stat_t).Nlink == 1 }

func isShortage(err error) bool { return system.Shortage(err) }
