package batch

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// files are the standard streams of a batch script. The script writes to its files directly,
// as under Slurm, and the logs get a copy of what is added to them.
type files struct {
	streams [3]*os.File // stdin, stdout and stderr; nil keeps the default stream
	merged  bool        // standard error goes where standard output does
	tails   []*follower
}

// follower copies data appended to a file, like tail -f.
type follower struct {
	file   *os.File
	offset int64
	to     io.Writer
	kept   int64 // bytes that the log keeps
}

// openFiles opens the files of --input, --output and --error. Call it with the job's permissions.
func (j *Job) openFiles(stdout, stderr io.Writer) (err error) {
	spec, f := j.Assignment.Spec.Batch, &j.files
	if spec.Input != "" && spec.Input != os.DevNull {
		if f.streams[0], err = j.openFile(j.fileName(spec.Input), os.O_RDONLY, 0); err != nil {
			return err
		}
	}
	flags := os.O_RDWR | os.O_CREATE | os.O_APPEND
	if !spec.Append {
		flags |= os.O_TRUNC
	}
	f.merged = spec.Error == "" || j.fileName(spec.Error) == j.fileName(spec.Output)
	for i, pattern := range []string{spec.Output, spec.Error} {
		name := j.fileName(pattern)
		if i == 1 && f.merged || isDevice(name) {
			continue
		}
		if err := j.keepOldOutput(pattern, stderr); err != nil {
			return err
		}
		mask, differs := j.umask()
		_, absent := os.Lstat(name)
		_ = os.MkdirAll(filepath.Dir(name), 0o777&^mask) // opening the file reports a more useful error
		file, err := j.openFile(name, flags, 0o666&^mask)
		if err != nil {
			return err
		}
		if differs && absent != nil {
			_ = file.Chmod(0o666 &^ mask) // the worker's umask may be stricter
		}
		end, _ := file.Seek(0, io.SeekEnd) // cannot fail for a regular file
		f.streams[i+1], f.tails = file, append(f.tails, &follower{file, end, []io.Writer{stdout, stderr}[i], j.MaxLog})
		if err := os.Symlink(name, slurm.OutputLinks(j.steps.Dir)[i]); err != nil {
			return err
		}
	}
	for _, text := range j.Warnings {
		j.Print("entropy: warning: " + text + "\n")
	}
	return nil
}

// keepOldOutput renames an existing output file so that it is not overwritten. It does so only on the job's first
// start, and only if the file's name contains the job's number. Such a file must come from a job with the same number
// on another cluster. Call it with the job's permissions.
func (j *Job) keepOldOutput(pattern string, log io.Writer) error {
	a, name := j.Assignment, j.fileName(pattern)
	if a.Restarts > 0 || a.Spec.Batch.Append || !slurm.NamesOneJob(pattern, a.Spec.Array != nil) {
		return nil
	}
	note, err := slurm.KeepOld(name)
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "%v", err)
	}
	if note != "" {
		fmt.Fprintf(log, "[entropy: %s]\n", note)
	}
	return nil
}

// isDevice reports whether name is a special file such as /dev/null. Such output goes only to the job's log.
func isDevice(name string) bool {
	return strings.HasPrefix(name, "/proc/") || strings.HasPrefix(name, "/dev/") && !strings.HasPrefix(name, "/dev/shm/")
}

func (j *Job) fileName(pattern string) string {
	name := slurm.FileName(pattern, func(name string) string { return j.variables[name] })
	if filepath.IsAbs(name) {
		return filepath.Clean(name)
	}
	return filepath.Join(j.Workdir, name)
}

// openFile opens a regular file. Its errors count as the job's fault, not the worker's.
func (j *Job) openFile(name string, flags int, perm fs.FileMode) (*os.File, error) {
	f, err := os.OpenFile(name, flags&^os.O_TRUNC|unix.O_NONBLOCK|unix.O_NOCTTY, perm)
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the job's input or output file cannot be used: %v", j.Denied(err))
	}
	info, err := f.Stat()
	switch {
	case err != nil:
	case !info.Mode().IsRegular():
		err = errors.New("it is not a regular file")
	case !j.As.Worker() && !reachable(f, info):
		err = fs.ErrPermission
	case flags&os.O_TRUNC != 0:
		err = f.Truncate(0)
	}
	if err != nil {
		f.Close()
		return nil, entropy.Errorf(entropy.CodeInvalid, "the job's input or output file %s cannot be used: %v", name, err)
	}
	return f, nil
}

// reachable reports whether the calling account can reach an open file by its real path. Otherwise a path in
// /proc/self could expose the supervisor's own files, bypassing the permissions of their directories.
func reachable(f *os.File, info fs.FileInfo) bool {
	path, err := system.PathOf(f)
	if err != nil || strings.HasPrefix(path, "/proc/") {
		return false
	}
	named, err := os.Lstat(path)
	return err == nil && os.SameFile(named, info)
}

// Connect sets the job's files as the standard streams of the process that is about to start.
func (j *Job) Connect(attr *syscall.ProcAttr) {
	if j == nil {
		return
	}
	f := &j.files
	for i, file := range f.streams {
		if file != nil {
			attr.Files[i] = file.Fd()
		}
	}
	if f.merged {
		attr.Files[2] = attr.Files[1]
	}
}

// follow copies new output from the files to the logs.
func (f *files) follow() {
	for _, t := range f.tails {
		info, err := t.file.Stat()
		if err != nil {
			continue // the job sees the same error on this file
		}
		if info.Size() < t.offset { // the file was truncated
			t.offset = 0
		}
		if gap := info.Size() - t.offset - 2*t.kept; gap > 0 { // the log keeps only its start and its end
			t.copy(t.kept)
			fmt.Fprintf(t.to, "\n[%d bytes are only in the output file]\n", gap)
			t.offset += gap
		}
		t.copy(info.Size() - t.offset)
	}
}

func (t *follower) copy(size int64) {
	n, _ := io.Copy(t.to, io.NewSectionReader(t.file, t.offset, size)) // after an error, the next call resumes
	t.offset += n
}

// Print appends a line, which must end with a newline, to the job's standard error file.
func (j *Job) Print(line string) {
	if j == nil {
		return
	}
	f := &j.files
	file := f.streams[2]
	if f.merged {
		file = f.streams[1]
	}
	if file != nil {
		_, _ = file.WriteString(line) // the job's record has the same information
	}
}

// PrintError reports in the job's standard error file why the job was stopped, in Slurm's format.
func (j *Job) PrintError(message string) { j.Print("slurmstepd: error: " + message + "\n") }

// close copies the remaining output to the logs and flushes the output files, because a job must not succeed if they
// are incomplete.
func (f *files) close() (err error) {
	f.follow()
	for _, t := range f.tails {
		err = errors.Join(err, t.file.Sync())
	}
	for _, file := range f.streams {
		if file != nil {
			err = errors.Join(err, file.Close())
		}
	}
	return err
}
