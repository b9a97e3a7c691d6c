// Package exact starts a process with the very program, and in the very directory, that
// were looked at before. Names are no good for that: whoever may write in a directory can
// put another file, or a link, in the place of one between the look and the start.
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

// ErrChanged says that a program or directory is not the one that was looked at.
const ErrChanged = unix.ESTALE

// Run is what a process is to begin with. The zero value leaves both to their names.
type Run struct {
	Program File   `json:"program,omitzero"`
	Dir     string `json:"dir,omitempty"` // its real path: no part of it is a link
	// Names is an own directory of the process, in which its program gets a name for as
	// long as it takes to start: the kernel calls a process by the name that was executed.
	Names string `json:"names,omitempty"`
}

// File is a file as it was when it was looked at. A file that has the same numbers later
// has the same content: each change of it sets Changed, and nobody can set it back.
type File struct {
	Path    string `json:"path"` // without links
	Device  uint64 `json:"device"`
	Inode   uint64 `json:"inode"`
	Changed int64  `json:"changed"` // its ctime, in nanoseconds
}

// Open opens a program to be looked at, and says which file it is. Path has no links.
func Open(path string) (*os.File, File, error) {
	f, err := open(path, unix.O_RDONLY|unix.O_NONBLOCK)
	if errors.Is(err, unix.EACCES) { // it may be executed and not read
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

// ForkExec is [syscall.ForkExec] for the program and directory of r, whatever path and
// attr name. It returns [ErrChanged] when one of them is another by now.
//
// A program of this machine's own format is executed by its handle, so that nothing can
// come in between. A script is looked at right before it is executed, but its interpreter
// opens it by its name; and so is everything on a system that executes nothing by a handle.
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
			path = handle(program)
			if name := filepath.Join(r.Names, filepath.Base(r.Program.Path)); r.Names != "" && os.Symlink(path, name) == nil {
				defer os.Remove(name)
				path = name
			}
		}
	}
	return syscall.ForkExec(path, argv, &here)
}

// handle names an open file of the process that uses the name: here, and in a child until
// it executes its program.
func handle(f *os.File) string { return "/proc/self/fd/" + strconv.Itoa(int(f.Fd())) }

// openDir opens a directory unless a link leads elsewhere by now.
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

// open returns the kernel's bare error, as a fork does.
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

// format is what the header of an executable says about who executes it: its format, word
// size and byte order, and the processor.
type format struct {
	magic   [6]byte
	machine [2]byte
}

// own is the format of this program.
var own = sync.OnceValue(func() (f format) {
	if self, err := os.Open("/proc/self/exe"); err == nil {
		f, _ = formatOf(self)
		self.Close()
	}
	return f
})

// native reports whether the kernel executes a program by itself, and not by another
// program that opens it by its name. What cannot be read is no script.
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
