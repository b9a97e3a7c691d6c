// Package condition checks whether a worker's machine is fit to run jobs. Each check returns the reason why it is not,
// or "". A reason must not contain numbers that fluctuate, because every change of the reason is recorded.
package condition

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	minInodes = 32
	maxOutput = 4096 // bytes of a command's output that are kept
	maxQuoted = 200  // characters of the output's last line that are quoted
)

// Disk checks the file system of a directory without writing to it. A negative minFree allows a full disk.
func Disk(dir string, minFree int64) string {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return unwritable(dir, err)
	}
	switch {
	case int64(st.Bavail)*int64(st.Bsize) < minFree: //nolint:unconvert // Bsize has 32 bits on some systems
		return fmt.Sprintf("its disk is full: less than %d bytes are free in %s", minFree, dir)
	case minFree >= 0 && st.Files > 0 && st.Ffree < minInodes:
		return fmt.Sprintf("its disk is full: fewer than %d inodes are free in %s", minInodes, dir)
	}
	return unwritable(dir, unix.Access(dir, unix.W_OK))
}

const checkFile = ".write-check"

// Touch is like [Write], but lets a healthy disk sleep. It only opens the test file from an earlier Write for writing,
// and falls back to Write if that fails. This still detects a file system that the kernel has stopped after errors, and
// blocks on one that is frozen.
func Touch(dir string) string {
	_ = unix.Unlink(filepath.Join(dir, checkFile+".absent")) // the file never exists, but the call blocks while the file system is frozen
	f, err := os.OpenFile(filepath.Join(dir, checkFile), os.O_WRONLY, 0)
	if err != nil {
		return Write(dir)
	}
	_ = f.Close()
	return ""
}

// Write writes a new file to a directory. That reveals quotas, I/O errors and frozen file systems.
func Write(dir string) string {
	name := filepath.Join(dir, checkFile)
	_ = os.Remove(name)
	return unwritable(dir, errors.Unwrap(os.WriteFile(name, []byte{'\n'}, 0o600)))
}

func unwritable(dir string, err error) string {
	if err == nil || errors.Is(err, unix.EINTR) || errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENOENT) { // the worker creates a missing directory
		return ""
	}
	return fmt.Sprintf("%v: cannot write to %s", err, dir)
}

// Command runs a shell command, which must exit with code 0 before ctx ends.
func Command(ctx context.Context, command string) string {
	var out tail
	c := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	c.Stdout, c.Stderr, c.WaitDelay = &out, &out, time.Second
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	err := c.Run()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return ""
	}
	text := strings.TrimSpace(strings.ToValidUTF8(string(out), "?"))
	if text == "" {
		text = err.Error()
	}
	return fmt.Sprintf("health check failed: %.*s", maxQuoted, text[strings.LastIndexByte(text, '\n')+1:])
}

// tail is a writer that keeps only the last maxOutput bytes written to it.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	*t = append(*t, p...)
	*t = (*t)[max(0, len(*t)-maxOutput):]
	return len(p), nil
}
