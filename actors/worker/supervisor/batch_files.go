package supervisor

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/slurm"
)

// batchFiles are the standard streams of a batch script. The script writes to its files directly,
// as under Slurm, and the logs get a copy of what is added to them.
type batchFiles struct {
	streams [3]*os.File // nil: the usual one
	merged  bool        // standard error goes where standard output does
	tails   []*follower
}

// follower copies what is added to a file.
type follower struct {
	file   *os.File
	offset int64
	to     io.Writer
}

// openBatchFiles opens the files of --input, --output and --error. The caller has the account's rights.
func (r *run) openBatchFiles(b *slot) (err error) {
	spec, f := r.item.Assignment.Spec.Batch, &r.batch.files
	if spec.Input != "" && spec.Input != os.DevNull {
		if f.streams[0], err = r.openBatchFile(r.batchFileName(spec.Input), os.O_RDONLY); err != nil {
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
		_ = os.MkdirAll(filepath.Dir(name), 0o777) // the next error says more
		file, err := r.openBatchFile(name, flags)
		if err != nil {
			return err
		}
		if r.item.As.Own && !r.inCopy() {
			_ = file.Chmod(0o666) // the next attempt has another account; it fails for a file of an earlier one
		}
		end, _ := file.Seek(0, io.SeekEnd) // a regular file has one
		f.streams[i+1], f.tails = file, append(f.tails, &follower{file, end, []*pipe{b.out, b.err}[i].w})
	}
	return nil
}

// isDevice reports whether output is sent to a name such as /dev/null. Only the log gets it then.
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

// openBatchFile opens a regular file. Its error fails the job, and not the worker.
func (r *run) openBatchFile(name string, flags int) (*os.File, error) {
	f, err := os.OpenFile(name, flags|unix.O_NONBLOCK|unix.O_NOCTTY, 0o666)
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the job's input or output file cannot be used: %v", r.denied(err))
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		f.Close()
		return nil, entropy.Errorf(entropy.CodeInvalid, "the job's input or output file %s is not a regular file", name)
	}
	return f, nil
}

// connect gives a process the files in place of its usual streams.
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

// follow copies what is new in the files to the logs.
func (f *batchFiles) follow() {
	for _, t := range f.tails {
		info, err := t.file.Stat()
		if err != nil {
			continue // the job gets the error too
		}
		if info.Size() < t.offset { // it was truncated
			t.offset = 0
		}
		n, _ := io.Copy(t.to, io.NewSectionReader(t.file, t.offset, info.Size()-t.offset))
		t.offset += n
	}
}

// say adds a line to the file of standard error.
func (f *batchFiles) say(line string) {
	file := f.streams[2]
	if f.merged {
		file = f.streams[1]
	}
	if file != nil {
		_, _ = file.WriteString(line) // the job's record says the same
	}
}

// close completes the logs, and flushes the output files: a job must not succeed without them.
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
