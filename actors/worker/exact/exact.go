// Package exact starts a process with exactly the program file and directory that were checked earlier.
// Paths cannot guarantee that: anyone with write access to a directory can substitute a file or a symlink between
// the check and the start.
package exact

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/host/system"
)

// ErrChanged means that a program or directory has changed since it was checked.
const ErrChanged = unix.ESTALE

// Run pins the program and working directory of a process. The zero value pins neither.
type Run struct {
	Program File   `json:"program,omitzero"`
	Dir     string `json:"dir,omitempty"` // absolute, with symlinks resolved
	// Names is a private directory for a temporary symlink to the program. Executing the symlink gives the process the
	// program's name, because the kernel names a process after the executed path.
	Names string `json:"names,omitempty"`
}

// File identifies one version of a file. Equal values imply equal content, because every modification updates the
// ctime, which cannot be set back.
type File struct {
	Path    string `json:"path"` // with symlinks resolved
	Device  uint64 `json:"device"`
	Inode   uint64 `json:"inode"`
	Changed int64  `json:"changed"` // its ctime, in nanoseconds
}

// Open opens a program for checking, and returns its identity. Symlinks in path must already be resolved.
func Open(path string) (*os.File, File, error) {
	f, err := open(path, unix.O_RDONLY|unix.O_NONBLOCK)
	if errors.Is(err, unix.EACCES) { // it may be executable but not readable
		f, err = open(path, toExecute)
	}
	if err != nil {
		return nil, File{}, err
	}
	fi, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, File{}, err
	}
	is := system.FileOf(fi)
	return f, File{Path: path, Device: is.Device, Inode: is.Inode, Changed: is.Changed.UnixNano()}, nil
}

// ForkExec is [syscall.ForkExec], except that the program and directory of r override path and attr.Dir.
// It returns [ErrChanged] if either has changed.
//
// A native binary is executed through its file descriptor, which leaves no race. A script is checked immediately
// before it is executed, but its interpreter reopens it by path. The same race applies to all programs on systems
// that cannot execute a file descriptor.
func (r *Run) ForkExec(path string, argv []string, attr *syscall.ProcAttr) (int, error) {
	here := *attr
	if r.Dir != "" {
		dir, err := openDir(r.Dir)
		if err != nil {
			return 0, err
		}
		defer dir.Close()
		if here.Dir = r.Dir; byHandle {
			here.Dir = handle(dir)
		}
	}
	if r.Program.Path != "" {
		program, now, err := Open(r.Program.Path)
		if err != nil {
			return 0, err
		}
		defer program.Close()
		if now != r.Program {
			return 0, ErrChanged
		}
		if path = r.Program.Path; byHandle && native(program) {
			safe, err := dupAbove(program, attr.Files)
			if err != nil {
				return 0, err
			}
			defer safe.Close()
			path = handle(safe)
			if name := filepath.Join(r.Names, filepath.Base(r.Program.Path)); r.Names != "" && os.Symlink(path, name) == nil {
				defer os.Remove(name)
				path = name
			}
		}
	}
	return syscall.ForkExec(path, argv, &here)
}

// dupAbove duplicates f to a descriptor number that is high enough to survive in the child until exec. While it sets up
// the child's files, syscall.ForkExec overwrites the first len(files) descriptors. It may also overwrite up to
// len(files)+1 descriptors above the highest one in files.
func dupAbove(f *os.File, files []uintptr) (*os.File, error) {
	highest := len(files)
	for _, fd := range files {
		highest = max(highest, int(fd))
	}
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, highest+len(files)+2)
	if errors.Is(err, unix.EINVAL) { // the number exceeds the limit on open files
		err = unix.EMFILE
	}
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), f.Name()), nil
}

// handle returns a path for an open file. It is valid in this process, and in a child between fork and exec.
func handle(f *os.File) string { return "/proc/self/fd/" + strconv.Itoa(int(f.Fd())) }

// openDir opens a directory, and returns ErrChanged if its path now resolves elsewhere.
func openDir(path string) (*os.File, error) {
	f, err := open(path, toEnter|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	if real, err := system.PathOf(f); err != nil || real != path {
		f.Close()
		return nil, ErrChanged
	}
	return f, nil
}

// open opens a file. Like syscall.ForkExec, it returns an unwrapped errno.
func open(path string, flags int) (*os.File, error) {
	for {
		fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0)
		if err == nil {
			return os.NewFile(uintptr(fd), path), nil
		}
		if err != unix.EINTR {
			return nil, err
		}
	}
}

// format is the part of an ELF header that identifies the platform: magic number, word size, byte order and CPU.
type format struct {
	magic   [6]byte
	machine [2]byte
}

// own returns the ELF format of the running executable.
var own = sync.OnceValue(func() (f format) {
	if self, err := os.Open("/proc/self/exe"); err == nil {
		f, _ = formatOf(self)
		self.Close()
	}
	return f
})

// native reports whether the kernel executes a program directly, without an interpreter that reopens it by path.
// An unreadable file cannot be a script, so it counts as native.
func native(program *os.File) bool {
	f, err := formatOf(program)
	return errors.Is(err, unix.EBADF) || err == nil && f == own()
}

func formatOf(program io.ReaderAt) (f format, err error) {
	var header [20]byte
	_, err = program.ReadAt(header[:], 0)
	copy(f.magic[:], header[:])
	copy(f.machine[:], header[18:])
	return f, err
}
