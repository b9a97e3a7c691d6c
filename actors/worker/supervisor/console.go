package supervisor

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

// console is the job's end of the tunnel to the client that stays with it. It
// feeds the process's input and takes its output, beside the logs. A nil console
// is that of a job without a client: its methods do nothing.
type console struct {
	tty  bool
	job  entropy.Held
	peer *tunnel.Peer

	mu         sync.Mutex // held to change the three below
	rows, cols int        // of the terminal
	input      *os.File   // where the client's bytes go: a pipe, or the person's side of the terminal

	output chan struct{} // closed when everything was read from the terminal; nil without one
	theirs *os.File      // the process's side
	fed    chan struct{} // closed when input is there, or never will be
	last   byte          // of the input
}

// lingering is how long the output of a job that has ended waits for its client.
// The log has it too, up to its limit.
const lingering = 10 * time.Minute

func newConsole(a *entropy.Assignment, signal func(name string)) *console {
	spec := a.Spec.Console
	c := &console{tty: spec.TTY, rows: spec.Rows, cols: spec.Cols, job: entropy.Held{JobID: a.JobID, AssignmentID: a.AssignmentID}, fed: make(chan struct{})}
	c.peer = tunnel.New(tunnel.Config{Out: 2, In: []io.Writer{(*consoleInput)(c)}, OnlyOut: true, Attempt: a.Attempt, Resize: c.resize, Signal: signal})
	return c
}

// await blocks until a client is there: nothing runs before somebody sees it.
func (c *console) await(halted, closing <-chan struct{}) error {
	if c == nil {
		return nil
	}
	select {
	case <-c.peer.Met():
		return nil
	case <-halted:
		return errors.New("stopped before its client attached")
	case <-closing:
		return errClosing
	}
}

// tap returns where a stream of output goes beside its log.
func (c *console) tap(stream int) io.Writer {
	if c == nil {
		return nil
	}
	return c.peer.Out(stream)
}

// say writes a line of the worker's own to the client.
func (c *console) say(line string) {
	if c != nil {
		_, _ = io.WriteString(c.peer.Out(1), line)
	}
}

// connect gives the process the console's files. What it writes to a terminal goes
// to out, as if it were the process's standard output. It may be called again when
// the process could not be started.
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

// open makes the console's files. The caller holds mu.
func (c *console) open(out *os.File) (err error) {
	if !c.tty {
		c.theirs, c.input, err = inputPipe()
		return err
	}
	if c.input, c.theirs, err = terminal.Open(c.rows, c.cols); err != nil {
		return err
	}
	person, read := c.input, make(chan struct{})
	c.output = read
	go func() {
		defer close(read)
		_, _ = io.Copy(struct{ io.Writer }{out}, struct{ io.Reader }{person}) // ends with EIO when no process is left on it
	}()
	return nil
}

// inputPipe returns a pipe whose reading end is an ordinary, blocking one.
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

// started lets the client's bytes in: the process has its side of the files, or
// there is none.
func (c *console) started() {
	if c == nil {
		return
	}
	c.theirs.Close()
	close(c.fed)
}

// consoleInput is a console as the writer of the process's input.
type consoleInput console

// Write waits for the process. What it does not read is dropped.
func (c *consoleInput) Write(p []byte) (int, error) {
	<-c.fed
	if c.input == nil {
		return 0, io.ErrClosedPipe
	}
	c.last = p[len(p)-1]
	return c.input.Write(p)
}

// Close tells the process that there is no more: a terminal by the key for that.
func (c *consoleInput) Close() error {
	<-c.fed
	switch {
	case c.input == nil:
		return nil
	case !c.tty:
		return c.input.Close()
	}
	const eof = 4 // Ctrl-D: it ends a line that was begun, and only then the input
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
		_ = terminal.Resize(c.input, rows, cols) // it may have ended
	}
}

// hangup tells a run that it is to end. A shell at a terminal ignores TERM: it is
// told that its terminal is gone, too.
func (c *console) hangup(t *tree) {
	if c != nil && c.tty && t != nil {
		_ = unix.Kill(-t.leader, unix.SIGHUP)
	}
}

// settle takes the rest of the output. All processes are gone, so that nobody need
// be held up for a client that does not read.
func (c *console) settle() {
	if c == nil {
		return
	}
	c.peer.Out(0).Release()
	c.peer.Out(1).Release()
	if c.theirs != nil {
		c.theirs.Close() // it is open where there was no process
	}
	if c.output != nil {
		_ = c.input.SetReadDeadline(time.Now().Add(time.Second)) // a stranger may hold the terminal open
		<-c.output
	}
}

// end closes the streams and gives the client time to take the rest of them.
func (c *console) end(closing <-chan struct{}) {
	select {
	case <-c.fed:
	default: // there was no process
		close(c.fed)
	}
	_ = c.peer.Out(0).Close()
	_ = c.peer.Out(1).Close()
	late := time.NewTimer(lingering)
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

// consoles are those of an engine, by assignment.
type consoles struct {
	mu    sync.Mutex
	all   map[entropy.AssignmentID]*console
	added chan struct{} // closed and replaced when there is another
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

// release ends a console and forgets it once its client has all.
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

// find returns the console of an assignment, which may be about to begin.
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

// Lonely is a job whose client is not there.
type Lonely struct {
	entropy.Held
	For time.Duration `json:"for"`
}

// lonely returns the jobs that run or wait to, and whose client is not there.
func (cs *consoles) lonely() []Lonely {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	var list []Lonely
	for _, c := range cs.all {
		if d := c.peer.Alone(); d > 0 {
			list = append(list, Lonely{c.job, d})
		}
	}
	return list
}
