package submit

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// WithStdin gives a command this process's standard input, if that is a nonempty regular file of which nothing has been read.
// It does not move the offset. Any other input may be the list of a loop that calls this program.
func (files Files) WithStdin(a *cli.App, spec *entropy.JobSpec) (Files, error) {
	f, _ := a.Stdin.(*os.File)
	size := unreadSize(f)
	if size == 0 || spec.Handler != "" || spec.Batch != nil {
		return files, nil
	}
	sum := sha256.New()
	size, err := io.Copy(sum, io.NewSectionReader(f, 0, size))
	if err != nil {
		return nil, cli.Usagef("cannot read the standard input: %v", err)
	}
	in := entropy.Input{Path: jobs.StdinPath, SHA256: hex.EncodeToString(sum.Sum(nil)), Size: size}
	_, others := spec.SplitStdin()
	spec.Inputs = append(slices.Clip(others), in)
	return append(files, inputFile{local: "the standard input", open: f, Input: in}), nil
}

// RefuseStdin refuses a file on standard input, for a command whose job keeps the input that it has.
func RefuseStdin(a *cli.App) error {
	if f, _ := a.Stdin.(*os.File); unreadSize(f) > 0 {
		return cli.Usagef("a retry keeps the job's standard input").WithHint("for another input, run: entropy clone JOB < FILE; otherwise add < /dev/null")
	}
	return nil
}

// openList opens the list of an array's members. It reads standard input through this process's own descriptor, whose
// offset then keeps the list from becoming the job's input too.
func openList(a *cli.App, name string) (io.ReadCloser, error) {
	if slices.Contains([]string{"-", "/dev/stdin", "/dev/fd/0", "/proc/self/fd/0"}, name) {
		return io.NopCloser(a.Stdin), nil
	}
	return os.Open(name)
}

// unreadSize returns the size of a regular file whose offset is 0, and otherwise 0. f may be nil.
func unreadSize(f *os.File) int64 {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	if offset, err := f.Seek(0, io.SeekCurrent); err != nil || offset != 0 {
		return 0
	}
	return info.Size()
}
