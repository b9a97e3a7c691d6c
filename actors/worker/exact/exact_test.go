package exact

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// copyOf copies an installed program to path.
func copyOf(t *testing.T, program, path string) {
	t.Helper()
	name, err := exec.LookPath(program)
	if err != nil {
		t.Skip(err)
	}
	b, err := os.ReadFile(name)
	if err == nil {
		err = errors.Join(os.WriteFile(path+".new", b, 0o755), os.Rename(path+".new", path))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// looked returns the current identity of a program file.
func looked(t *testing.T, path string) File {
	t.Helper()
	f, file, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	f.Close()
	return file
}

// output runs a program through r and returns its output.
func output(t *testing.T, r Run, path string, argv ...string) (string, error) {
	t.Helper()
	out, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	pid, err := r.ForkExec(path, argv, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{out.Fd(), out.Fd(), out.Fd()}, Sys: &syscall.SysProcAttr{}})
	if err != nil {
		return "", err
	}
	var status unix.WaitStatus
	for _, err = unix.Wait4(pid, &status, 0, nil); errors.Is(err, unix.EINTR); {
		_, err = unix.Wait4(pid, &status, 0, nil)
	}
	b, rerr := os.ReadFile(out.Name())
	if err := errors.Join(err, rerr); err != nil || status.ExitStatus() != 0 {
		t.Fatalf("%v, status %d: %s", err, status.ExitStatus(), b)
	}
	return strings.TrimSpace(string(b)), nil
}

func realDir(t *testing.T) string {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// proves S-5 attack 16: only the file that was checked is executed. A program that was replaced or modified after the
// check does not run.
func TestProgramIsReplaced(t *testing.T) {
	dir := realDir(t)
	tool := filepath.Join(dir, "tool")
	copyOf(t, "echo", tool)
	r := Run{Program: looked(t, tool), Names: dir}
	if got, err := output(t, r, "elsewhere", "tool", "it", "runs"); err != nil || got != "it runs" {
		t.Fatalf("%q %v", got, err)
	}
	copyOf(t, "printf", tool)
	if _, err := output(t, r, tool, "tool", "x"); !errors.Is(err, ErrChanged) {
		t.Errorf("another file in its place: %v", err)
	}
	r.Program = looked(t, tool)
	await.Until(t, "a change shows in the file's time", func() bool {
		if err := os.Chmod(tool, 0o755); err != nil {
			t.Fatal(err)
		}
		return looked(t, tool) != r.Program
	})
	if _, err := output(t, r, tool, "tool", "x"); !errors.Is(err, ErrChanged) {
		t.Errorf("it was changed: %v", err)
	}
	if err := os.Remove(tool); err != nil {
		t.Fatal(err)
	}
	if _, err := output(t, r, tool, "tool"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("it is gone: %v", err)
	}
}

// A program that is executed through its file descriptor keeps its own process name. A script keeps its path, which its
// interpreter needs. No temporary symlink is left behind.
func TestNamesOfProcesses(t *testing.T) {
	dir := realDir(t)
	copyOf(t, "cat", filepath.Join(dir, "meow"))
	names := t.TempDir()
	got, err := output(t, Run{Program: looked(t, filepath.Join(dir, "meow")), Names: names}, "", "x", "/proc/self/comm")
	if err != nil || got != "meow" {
		t.Errorf("a program is called %q, %v", got, err)
	}
	script := filepath.Join(dir, "script")
	if err := os.WriteFile(script, []byte("#!/bin/sh\necho \"$0 $1\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if got, err = output(t, Run{Program: looked(t, script), Names: names}, "", "x", "y"); err != nil || got != script+" y" {
		t.Errorf("a script is called %q, %v", got, err)
	}
	if left, err := os.ReadDir(names); err != nil || len(left) > 0 {
		t.Errorf("left: %v %v", left, err)
	}
}

// proves S-5 attack 15: a process never starts outside the checked directory, however often and quickly a component of
// the path is swapped with a symlink.
func TestSwappedLink(t *testing.T) {
	root, outside := realDir(t), realDir(t)
	work := filepath.Join(root, "a", "work")
	for _, dir := range []string{work, filepath.Join(outside, "work")} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(outside, filepath.Join(root, "link")); err != nil {
		t.Fatal(err)
	}
	stop := make(chan struct{})
	var swapping sync.WaitGroup
	swapping.Go(func() { // exchanges the directory and the link in one step
		for {
			select {
			case <-stop:
				return
			default:
				if err := unix.Renameat2(unix.AT_FDCWD, root+"/a", unix.AT_FDCWD, root+"/link", unix.RENAME_EXCHANGE); err != nil {
					t.Error(err)
					return
				}
			}
		}
	})
	defer swapping.Wait()
	defer close(stop)
	inside, refused := 0, 0
	count := func(got string, err error) {
		switch {
		case errors.Is(err, ErrChanged):
			refused++
		case err != nil:
			t.Fatal(err)
		case strings.HasPrefix(got, outside):
			t.Fatalf("it is outside, in %s", got)
		default:
			inside++
		}
	}
	for range 10_000 {
		f, err := openDir(work)
		if err != nil {
			count("", err)
			continue
		}
		got, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
		f.Close()
		count(got, err)
	}
	for range 100 {
		count(output(t, Run{Dir: work}, "/bin/sh", "sh", "-c", "pwd -P"))
	}
	if inside == 0 || refused == 0 {
		t.Errorf("%d times inside, %d times refused: nothing was swapped in between", inside, refused)
	}
}

// The child renumbers its file descriptors before exec. That must not overwrite the descriptor through which the
// program is executed.
func TestTheChildsFilesDoNotReplaceTheProgram(t *testing.T) {
	path := filepath.Join(realDir(t), "true")
	copyOf(t, "true", path)
	r := Run{Program: looked(t, path)}
	pid, err := r.ForkExec(path, []string{"true"}, &syscall.ProcAttr{Files: slices.Repeat([]uintptr{2}, 64)})
	if err != nil {
		t.Fatal(err)
	}
	p, _ := os.FindProcess(pid)
	if state, err := p.Wait(); err != nil || !state.Success() {
		t.Errorf("state %v, error %v", state, err)
	}
}
