package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/propagate"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

// console is the job's end of the tunnel to an interactive client. It feeds the process's input, and forwards its
// output in addition to logging it. Other jobs have a nil console, whose methods do nothing.
type console struct {
	tty  bool
	job  entropy.Held
	peer *tunnel.Peer

	detachable bool // see propagate.Detachable

	mu         sync.Mutex // guards writes to the three fields below
	rows, cols int        // terminal size
	input      *os.File   // receives the client's input: a pipe or the pty master

	output chan struct{} // closed when everything was read from the terminal; nil without one
	theirs *os.File      // the process's end of the pipe or pty
	pipe   uint64        // the inode of theirs, if it is a pipe
	fed    chan struct{} // closed once input is ready, or it is known that no process will start
	last   byte          // last byte of input
}

// lingerTimeout is how long an exited job's output is kept for its client. The log also has it, up to its size limit.
const lingerTimeout = 10 * time.Minute

// detachTimeout is how long a detachable job waits for a disconnected client. It covers a restart of the control plane or
// the agent, after which the client should get all output, even if the log cannot hold it.
const detachTimeout = time.Minute

func newConsole(a *jobs.Assignment, signal func(name string)) *console {
	spec := a.Spec.Console
	c := &console{tty: spec.TTY, rows: spec.Rows, cols: spec.Cols, job: entropy.Held{JobID: a.JobID, AssignmentID: a.AssignmentID}, fed: make(chan struct{})}
	conf := tunnel.Config{Out: 2, In: []io.Writer{(*consoleInput)(c)}, OnlyOut: true, Terminal: c.tty, Attempt: a.Attempt,
		Resize: c.resize, Signal: signal}
	if c.detachable = a.Spec.Env[propagate.Detachable] != ""; c.detachable {
		conf.DetachAfter = detachTimeout
	}
	c.peer = tunnel.New(conf)
	return c
}

// await blocks until a client has attached, so that the job does not start unattended. A detachable job waits only briefly.
func (c *console) await(halted, closing <-chan struct{}) error {
	if c == nil {
		return nil
	}
	var late <-chan time.Time
	if c.detachable {
		late = time.After(detachTimeout)
	}
	select {
	case <-c.peer.Met():
		return nil
	case <-late:
		return nil
	case <-halted:
		return errors.New("stopped before its client attached")
	case <-closing:
		return errClosing
	}
}

// tap returns a writer that forwards an output stream to the client.
func (c *console) tap(stream int) io.Writer {
	if c == nil {
		return nil
	}
	return c.peer.Out(stream)
}

// say sends a message from the worker to the client.
func (c *console) say(line string) {
	if c != nil {
		_, _ = io.WriteString(c.peer.Out(1), line)
	}
}

// connect attaches the console to the process's standard streams. Terminal output is copied to out, as if it were
// standard output. It may be called again after a failed start.
func (c *console) connect(attr *syscall.ProcAttr, out *os.File) error {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.theirs == nil {
		if err := c.open(out); err != nil {
			return err
		}
	}
	attr.Files[0] = c.theirs.Fd()
	if c.tty {
		attr.Files[1], attr.Files[2] = attr.Files[0], attr.Files[0]
		attr.Sys.Setpgid, attr.Sys.Setsid, attr.Sys.Setctty, attr.Sys.Ctty = false, true, true, 0
	}
	return nil
}

// open creates the console's pipe or pty. The caller holds mu.
func (c *console) open(out *os.File) (err error) {
	if !c.tty {
		var st unix.Stat_t
		if c.theirs, c.input, err = inputPipe(); err == nil {
			err = unix.Fstat(int(c.theirs.Fd()), &st)
		}
		c.pipe = st.Ino
		return err
	}
	if c.input, c.theirs, err = openTerminal(c.rows, c.cols); err != nil {
		return err
	}
	person, read := c.input, make(chan struct{})
	c.output = read
	go func() {
		defer close(read)
		copyOutput(struct{ io.Writer }{out}, person) // ends with EIO once no process has the pty open
	}()
	return nil
}

// openTerminal opens a pty. On Linux, its master supports deadlines.
func openTerminal(rows, cols int) (master, theirs *os.File, err error) {
	blocking, theirs, err := terminal.Open(rows, cols)
	if err != nil || runtime.GOOS != "linux" {
		return blocking, theirs, err
	}
	defer blocking.Close()
	fd, err := unix.FcntlInt(blocking.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		theirs.Close()
		return nil, nil, err
	}
	_ = unix.SetNonblock(fd, true) // cannot fail on an open descriptor
	return os.NewFile(uintptr(fd), "terminal"), theirs, nil
}

// maxPipe is the most that a pipe holds, in bytes, with Linux's default limits.
const maxPipe = 1 << 20

// copyOutput copies a pipe or terminal until its read deadline, and then the data that it still holds.
func copyOutput(to io.Writer, from *os.File) {
	if _, err := io.Copy(to, from); !errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	if raw, err := from.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _, _ = io.CopyN(to, socket(fd), maxPipe) }) // until EOF or EAGAIN
	}
}

// inputPipe returns a pipe for the process's standard input. Its read end is in blocking mode.
func inputPipe() (r, w *os.File, err error) {
	fds, err := pipeEnds()
	if err != nil {
		return nil, nil, err
	}
	if err := unix.SetNonblock(fds[1], true); err != nil {
		unix.Close(fds[0])
		unix.Close(fds[1])
		return nil, nil, err
	}
	return os.NewFile(uintptr(fds[0]), "input"), os.NewFile(uintptr(fds[1]), "input"), nil
}

// started closes the supervisor's copy of the process's files, and lets the client's input through.
func (c *console) started() {
	if c == nil {
		return
	}
	c.theirs.Close()
	close(c.fed)
}

// consoleInput adapts a console to an io.WriteCloser for the process's input.
type consoleInput console

// Write waits for the process to start, and sends it input. Input that it never reads is dropped.
func (c *consoleInput) Write(p []byte) (int, error) {
	<-c.fed
	if c.input == nil {
		return 0, io.ErrClosedPipe
	}
	c.last = p[len(p)-1]
	return c.input.Write(p)
}

// Close signals the end of input. On a terminal it sends Ctrl-D.
func (c *consoleInput) Close() error {
	<-c.fed
	switch {
	case c.input == nil:
		return nil
	case !c.tty:
		return c.input.Close()
	}
	const eof = 4 // Ctrl-D; after a partial line, the first one only flushes that line
	keys := []byte{eof, eof}
	if c.last == 0 || c.last == '\n' || c.last == '\r' {
		keys = keys[:1]
	}
	_, err := c.input.Write(keys)
	return err
}

func (c *console) resize(rows, cols int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rows, c.cols = rows, cols
	if c.tty && c.input != nil {
		_ = terminal.Resize(c.input, rows, cols) // the process may have exited already
	}
}

// hangup sends SIGHUP to a stopping run that has a terminal, because an interactive shell ignores SIGTERM.
func (c *console) hangup(t *tree) {
	if c != nil && c.tty && t != nil {
		_ = unix.Kill(-t.leader, unix.SIGHUP)
	}
}

// settle drains the remaining output after all processes have exited. It lifts flow control, so that a stalled
// client cannot block it.
func (c *console) settle() {
	if c == nil {
		return
	}
	c.peer.Out(0).Release()
	c.peer.Out(1).Release()
	if c.theirs != nil {
		c.theirs.Close() // still open if no process was started
	}
	if c.output != nil {
		_ = c.input.SetReadDeadline(time.Now().Add(time.Second)) // a process outside the job may hold the terminal open
		<-c.output
	}
}

// end closes the output streams, and gives the client time to read the rest.
func (c *console) end(closing <-chan struct{}) {
	select {
	case <-c.fed:
	default: // there was no process
		close(c.fed)
	}
	_ = c.peer.Out(0).Close()
	_ = c.peer.Out(1).Close()
	late := time.NewTimer(lingerTimeout)
	defer late.Stop()
	select {
	case <-c.peer.Done():
	case <-late.C:
	case <-closing:
	}
	c.peer.Close()
	if c.input != nil {
		c.input.Close()
	}
}

// consoles holds an engine's consoles, by assignment.
type consoles struct {
	mu    sync.Mutex
	all   map[entropy.AssignmentID]*console
	added chan struct{} // closed and replaced when a console is added
}

func newConsoles() *consoles {
	return &consoles{all: map[entropy.AssignmentID]*console{}, added: make(chan struct{})}
}

func (cs *consoles) add(c *console) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.all[c.job.AssignmentID] = c
	close(cs.added)
	cs.added = make(chan struct{})
}

// release ends a console, and removes it once its client has received all output.
func (cs *consoles) release(c *console, closing <-chan struct{}) {
	if c == nil {
		return
	}
	go func() {
		c.end(closing)
		cs.mu.Lock()
		defer cs.mu.Unlock()
		delete(cs.all, c.job.AssignmentID)
	}()
}

// find returns an assignment's console. It waits briefly, because the assignment may be about to start.
func (cs *consoles) find(ctx context.Context, id entropy.AssignmentID) (*console, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for {
		cs.mu.Lock()
		c, added := cs.all[id], cs.added
		cs.mu.Unlock()
		if c != nil {
			return c, nil
		}
		select {
		case <-added:
		case <-ctx.Done():
			return nil, entropy.Errorf(entropy.CodeNotFound, "the worker has no console for this attempt")
		}
	}
}

// Lonely is an interactive job that has no client connected.
type Lonely struct {
	entropy.Held
	For time.Duration `json:"for"`
}

// unattended returns the running or waiting jobs that need a client, but have none connected.
func (cs *consoles) unattended() []Lonely {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	var list []Lonely
	for _, c := range cs.all {
		if d := c.peer.Alone(); d > 0 && !c.detachable {
			list = append(list, Lonely{c.job, d})
		}
	}
	return list
}

// notef adds a line to the job's standard error, and shows it on the console, which may be nil.
func (c *console) notef(log *workspace.Log, format string, args ...any) {
	line := "[entropy: " + fmt.Sprintf(format, args...) + "]\n"
	_, _ = io.WriteString(log, line) // never fails
	c.say(line)
}
