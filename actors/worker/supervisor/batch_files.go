package supervisor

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

// batchFiles are the standard streams of a batch script. The script writes to its files directly,
// as under Slurm, and the logs get a copy of what is added to them.
type batchFiles struct {
	streams [3]*os.File // stdin, stdout and stderr; nil keeps the default stream
	merged  bool        // standard error goes where standard output does
	tails   []*follower
}

// follower copies data appended to a file, like tail -f.
type follower struct {
	file   *os.File
	offset int64
	to     io.Writer
}

// openBatchFiles opens the files of --input, --output and --error. Call it with the job's permissions.
func (r *run) openBatchFiles(b *slot) (err error) {
	spec, f := r.item.Assignment.Spec.Batch, &r.batch.files
	if spec.Input != "" && spec.Input != os.DevNull {
		if f.streams[0], err = r.openBatchFile(r.batchFileName(spec.Input), os.O_RDONLY, 0); err != nil {
			return err
		}
	}
	flags := os.O_RDWR | os.O_CREATE | os.O_APPEND
	if !spec.Append {
		flags |= os.O_TRUNC
	}
	f.merged = spec.Error == "" || r.batchFileName(spec.Error) == r.batchFileName(spec.Output)
	for i, pattern := range []string{spec.Output, spec.Error} {
		name := r.batchFileName(pattern)
		if i == 1 && f.merged || isDevice(name) {
			continue
		}
		if err := r.keepOldOutput(pattern, b.err.w); err != nil {
			return err
		}
		mask, differs := r.batchUmask()
		_, absent := os.Lstat(name)
		_ = os.MkdirAll(filepath.Dir(name), 0o777&^mask) // opening the file reports a more useful error
		file, err := r.openBatchFile(name, flags, 0o666&^mask)
		if err != nil {
			return err
		}
		if differs && absent != nil {
			_ = file.Chmod(0o666 &^ mask) // the worker's umask may be stricter
		}
		end, _ := file.Seek(0, io.SeekEnd) // cannot fail for a regular file
		f.streams[i+1], f.tails = file, append(f.tails, &follower{file, end, []*pipe{b.out, b.err}[i].w})
		if err := os.Symlink(name, slurm.OutputLinks(r.batch.job.Dir)[i]); err != nil {
			return err
		}
	}
	for _, text := range r.copy.Warnings() {
		f.writeStderr("entropy: warning: " + text + "\n")
	}
	return nil
}

// isDevice reports whether name is a special file such as /dev/null. Such output goes only to the job's log.
func isDevice(name string) bool {
	return strings.HasPrefix(name, "/proc/") || strings.HasPrefix(name, "/dev/") && !strings.HasPrefix(name, "/dev/shm/")
}

func (r *run) batchFileName(pattern string) string {
	name := slurm.FileName(pattern, func(name string) string { return r.batch.variables[name] })
	if filepath.IsAbs(name) {
		return filepath.Clean(name)
	}
	return filepath.Join(r.workdir(), name)
}

// openBatchFile opens a regular file. Its errors count as the job's fault, not the worker's.
func (r *run) openBatchFile(name string, flags int, perm fs.FileMode) (*os.File, error) {
	f, err := os.OpenFile(name, flags&^os.O_TRUNC|unix.O_NONBLOCK|unix.O_NOCTTY, perm)
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the job's input or output file cannot be used: %v", r.denied(err))
	}
	info, err := f.Stat()
	switch {
	case err != nil:
	case !info.Mode().IsRegular():
		err = errors.New("it is not a regular file")
	case !r.item.As.Worker() && !reachable(f, info):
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

// connect sets the open batch files as the standard streams of the process that is about to start.
func (f *batchFiles) connect(attr *syscall.ProcAttr) {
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
func (f *batchFiles) follow() {
	for _, t := range f.tails {
		info, err := t.file.Stat()
		if err != nil {
			continue // the job sees the same error on this file
		}
		if info.Size() < t.offset { // the file was truncated
			t.offset = 0
		}
		if gap := info.Size() - t.offset - 2*DefaultMaxLog; gap > 0 { // the log keeps only its start and its end
			t.copy(DefaultMaxLog)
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

// writeStderr appends a line to the job's standard error file.
func (f *batchFiles) writeStderr(line string) {
	file := f.streams[2]
	if f.merged {
		file = f.streams[1]
	}
	if file != nil {
		_, _ = file.WriteString(line) // the job's record has the same information
	}
}

// close copies the remaining output to the logs and flushes the output files, because a job must not succeed if they
// are incomplete.
func (f *batchFiles) close() (err error) {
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
