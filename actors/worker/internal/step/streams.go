package step

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
)

// streams connects the tasks of a step with files, or with srun's own input and output.
type streams struct {
	job     *Job
	options slurm.Options
	files   map[string]*os.File // open output files, by name
	others  []*os.File          // other files that must be closed
	readers []*os.File          // the pipes to the tasks that share srun's input
	mu      sync.Mutex          // held while a task's lines are written
}

func newStreams(j *Job, o slurm.Options) *streams {
	return &streams{job: j, options: o, files: map[string]*os.File{}}
}

func (s *streams) close() {
	for _, f := range s.others {
		f.Close()
	}
}

// assignTerminal carries out --pty: task 0 gets srun's terminal, and the others have no input or output.
func (j *Job) assignTerminal(tasks []*task) {
	if _, ok := terminal.Is(os.Stdin); !ok {
		warnf("--pty is ignored; standard input is not a terminal")
		return
	}
	for _, t := range tasks[1:] {
		t.detached = true
	}
	if tasks[0].terminal = tasks[0].rank == j.Rank; !tasks[0].terminal {
		warnf("--pty is not supported on another node; task 0 gets the input without a terminal")
	}
}

// connect sets the streams of one of a step's tasks.
func (s *streams) connect(t *task, tasks int) (err error) {
	if t.terminal {
		t.stdin, t.stdout, t.stderr, t.done = os.Stdin, os.Stdout, os.Stderr, func() {}
		return nil
	}
	out, err := s.output(t, tasks, s.options["output"], os.Stdout)
	if err != nil {
		return err
	}
	usual := os.Stderr
	if s.options.Has("output") {
		usual = out
	}
	bad, err := s.output(t, tasks, s.options["error"], usual)
	if err != nil {
		return err
	}
	in, err := s.input(t, tasks)
	if err != nil {
		return err
	}
	closeInput := func() {
		if in != os.Stdin {
			in.Close()
		}
	}
	t.stdin, t.stdout, t.stderr, t.done = in, out, bad, closeInput
	if !s.options.Has("label") && (tasks == 1 || s.options.Has("unbuffered")) {
		return nil
	}
	label := ""
	if s.options.Has("label") {
		label = fmt.Sprintf("%*d: ", len(strconv.Itoa(tasks-1)), t.id)
	}
	lines := [2]*lineWriter{{to: out, label: label, mu: &s.mu}, {to: bad, label: label, mu: &s.mu}}
	if bad == out {
		lines[1] = lines[0] // sharing one pipe keeps stdout and stderr in order
	}
	t.stdout, t.stderr = lines[0], lines[1]
	t.done = func() {
		lines[0].flush()
		lines[1].flush()
		closeInput()
	}
	return nil
}

func (t *task) fileName(pattern string) string {
	return t.abs(slurm.FileName(pattern, func(name string) string { return t.Env[name] }))
}

// output opens the file of an --output or --error option. If pattern is a number, it instead selects the task whose
// output is shown.
func (s *streams) output(t *task, tasks int, pattern string, usual *os.File) (*os.File, error) {
	only, err := strconv.Atoi(pattern)
	isTask := err == nil && only >= 0 && only < tasks
	if !t.detached && (pattern == "" || pattern == "all" || isTask && only == t.id) {
		return usual, nil
	}
	name := t.fileName(pattern)
	if t.detached || pattern == "none" || isTask {
		name = os.DevNull
	}
	if f := s.files[name]; f != nil {
		return f, nil
	}
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	mode, given := s.options["open-mode"]
	if !given {
		mode = os.Getenv("SLURM_OPEN_MODE")
	}
	if !strings.HasPrefix(strings.ToLower(mode), "a") {
		flags |= os.O_TRUNC
		if err := s.job.keepOldOutput(pattern, name); err != nil {
			return nil, err
		}
	}
	_ = os.MkdirAll(filepath.Dir(name), 0o777) // OpenFile reports a more useful error
	f, err := os.OpenFile(name, flags, 0o666)
	if err == nil {
		s.files[name], s.others = f, append(s.others, f)
	}
	return f, err
}

// keepOldOutput renames an existing output file so that it is not overwritten. It does so only if the file's name
// contains this job's number although the file predates the job's first start, which means that another job with the
// same number wrote it.
func (j *Job) keepOldOutput(pattern, name string) error {
	info, err := os.Lstat(name)
	if err != nil || os.Getenv("SLURM_RESTART_COUNT") != "" || !slurm.NamesOneJob(pattern, os.Getenv("SLURM_ARRAY_TASK_ID") != "") {
		return nil //nolint:nilerr // opening the file reports it
	}
	if start, err := os.Stat(j.Bin()); err != nil || info.ModTime().After(start.ModTime()) {
		return err
	}
	for _, link := range slurm.OutputLinks(j.Dir) { // skip the job's own files, which look old if the file server's clock is behind
		if own, err := os.Stat(link); err == nil && os.SameFile(own, info) {
			return nil
		}
	}
	note, err := slurm.KeepOld(name)
	if note != "" {
		warnf("%s", note)
	}
	return err
}

// input returns a task's standard input, which is either a file or srun's own input. If several tasks read srun's
// input, each gets a copy.
func (s *streams) input(t *task, tasks int) (*os.File, error) {
	pattern := s.options["input"]
	only, notNumber := strconv.Atoi(pattern)
	switch all := pattern == "" || pattern == "all"; {
	case t.detached:
		return os.Open(os.DevNull)
	case all && tasks == 1, notNumber == nil && only == t.id:
		return os.Stdin, nil
	case pattern == "none", notNumber == nil:
		return os.Open(os.DevNull)
	case !all:
		return os.Open(t.fileName(pattern))
	}
	r, w, err := os.Pipe()
	if err == nil {
		s.readers = append(s.readers, w)
	}
	return r, err
}

// broadcast copies srun's input to the tasks that share it, in the background.
func (s *streams) broadcast() {
	if len(s.readers) == 0 {
		return
	}
	go func() {
		buf := make([]byte, 32<<10)
		for err := error(nil); err == nil; {
			var n int
			n, err = os.Stdin.Read(buf)
			for _, w := range s.readers {
				_, _ = w.Write(buf[:n]) // fails if the task has exited
			}
		}
		for _, w := range s.readers {
			w.Close()
		}
	}()
}

// maxLine is how many bytes of an unterminated line are buffered.
const maxLine = 64 << 10

// lineWriter writes whole lines, so that those of several tasks do not mix.
type lineWriter struct {
	to    io.Writer
	label string // written before each line
	mu    *sync.Mutex
	rest  []byte
}

// Write implements io.Writer.
func (w *lineWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rest = append(w.rest, p...)
	n := bytes.LastIndexByte(w.rest, '\n') + 1
	if len(w.rest)-n > maxLine {
		n = len(w.rest)
	}
	return len(p), w.write(n)
}

func (w *lineWriter) flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.write(len(w.rest)); err != nil {
		fmt.Fprintln(os.Stderr, "srun: error:", err)
	}
}

// write writes the first n buffered bytes.
func (w *lineWriter) write(n int) error {
	if n == 0 {
		return nil
	}
	var out []byte
	for line := range bytes.Lines(w.rest[:n]) {
		out = append(append(out, w.label...), line...)
	}
	if w.label != "" && !bytes.HasSuffix(out, []byte("\n")) {
		out = append(out, '\n')
	}
	w.rest = w.rest[:copy(w.rest, w.rest[n:])]
	_, err := w.to.Write(out)
	return err
}
