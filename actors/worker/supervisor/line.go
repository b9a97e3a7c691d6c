package supervisor

import (
	"bufio"
	"bytes"
	"encoding/gob"
	"errors"
	"io"
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/exact"
)

// line carries requests to a parent process, many at a time. The process answers each
// before it reads the next. So when it dies, only the first unanswered request is in doubt.
type line struct {
	// One socket for both directions would wake each reader whenever the other one reads.
	conn, replies socket

	asked  chan *request // sent and unanswered, in order
	starts chan struct{} // a token for each of them that starts a process
	done   chan struct{} // closed when the line is closed and every request has ended

	mu       sync.Mutex // held while a request is sent
	closed   bool
	message  bytes.Buffer
	wishes   *gob.Encoder // into message
	inherits *Inheritance // what the process has adopted last
}

// request asks a parent process to start a process, or to reap one.
type request struct {
	wish  *wish // nil: reap
	child child // whose wish it is
	reap  int

	reply wishReply
	err   chan error
}

// wish describes a process to start.
type wish struct {
	Path     string
	Argv     []string
	Attr     *syscall.ProcAttr
	Same     exact.Run // what it has to begin with
	Bounds   bounds
	Inherits *Inheritance // nil: what the parent process has
}

// header begins a request on the socket. The files of a wish go with it, the control
// group's directory last.
type header struct {
	size int // of the wish that follows, in bytes
	reap int // the process to reap; 0 with a wish
}

type wishReply struct {
	PID    int
	Errno  syscall.Errno
	Status unix.WaitStatus
	Usage  unix.Rusage
}

// memoryOf returns the bytes of a message. Both ends of a line run the same program file.
func memoryOf[T header | wishReply](v *T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(v)), unsafe.Sizeof(*v))
}

var (
	// errLauncherDied means that the launcher died while it may have been carrying out the request.
	errLauncherDied = errors.New("the worker's launcher process was killed while starting this job")
	// errUnheard means that the parent died before it read the request.
	errUnheard = errors.New("the worker's launcher process has exited")
)

const (
	// maxStarts bounds the unanswered starts: their files are open twice, and a reap waits behind them.
	maxStarts = 32
	// maxAsked bounds all unanswered requests.
	maxAsked = 4 * maxStarts
)

// restFor returns how long replies or exits may gather while so many starts wait. The
// starts take longer than that, so the parent process never runs out of work.
func restFor(starts int) time.Duration {
	const burst, forEach, most = 8, 200 * time.Microsecond, 50 * time.Millisecond
	if starts < burst {
		return 0
	}
	return min(time.Duration(starts)*forEach, most)
}

// startLine takes over two sockets. It calls begun for each process that was started, or may
// have been, before its request ends.
func startLine(conn, replies socket, begun func(child)) *line {
	l := &line{conn: conn, replies: replies, asked: make(chan *request, maxAsked), starts: make(chan struct{}, maxStarts), done: make(chan struct{})}
	l.wishes = gob.NewEncoder(&l.message)
	go l.listen(begun)
	return l
}

// ask makes a request and waits for its reply. Its errors are errBereft and errUnheard.
func (l *line) ask(r *request) error {
	r.err = make(chan error, 1)
	if r.wish != nil {
		l.starts <- struct{}{}
		defer func() { <-l.starts }()
	}
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return errUnheard
	}
	l.asked <- r
	if l.send(r) != nil {
		_ = unix.Shutdown(int(l.conn), unix.SHUT_WR) // the process answers the whole requests, and ends
	}
	l.mu.Unlock()
	return <-r.err
}

// send writes a request as one message. The caller holds mu.
func (l *line) send(r *request) error {
	h := header{reap: r.reap}
	if r.wish == nil {
		_, err := l.conn.Write(memoryOf(&h))
		return err
	}
	l.message.Reset()
	l.message.Write(memoryOf(&h))
	w := *r.wish
	if w.Inherits == nil || w.Inherits.equal(l.inherits) {
		w.Inherits = nil
	} else {
		l.inherits = w.Inherits
	}
	if err := l.wishes.Encode(&w); err != nil {
		return err
	}
	h.size = l.message.Len() - len(memoryOf(&h))
	copy(l.message.Bytes(), memoryOf(&h))
	fds := make([]int, 0, maxFiles)
	for _, f := range r.wish.Attr.Files {
		fds = append(fds, int(f))
	}
	if group := beginsIn(r.wish.Attr); group >= 0 {
		fds = append(fds, group)
	}
	return l.conn.send(l.message.Bytes(), fds)
}

// listen gives each request its reply, until the line is closed.
func (l *line) listen(begun func(child)) {
	defer close(l.done)
	_ = unix.SetNonblock(int(l.replies), true) // so that no thread waits for it
	file := os.NewFile(uintptr(l.replies), "launcher")
	defer file.Close()
	replies := bufio.NewReaderSize(file, 16<<10)
	var err error
	for r := range l.asked {
		if err != nil {
			r.err <- errUnheard
			continue
		}
		if replies.Buffered() == 0 { // to wake for one reply costs more than the reply
			time.Sleep(restFor(min(len(l.starts), len(l.asked))))
		}
		if _, err = io.ReadFull(replies, memoryOf(&r.reply)); err != nil {
			err = errLauncherDied
		}
		if r.wish != nil && r.reply.Errno == 0 {
			r.child.pid = r.reply.PID
			begun(r.child)
		}
		r.err <- err
	}
}

// close ends the line of a dead process. The replies that it has written are delivered.
func (l *line) close() {
	_ = unix.Shutdown(int(l.conn), unix.SHUT_RDWR) // a child of the process may still hold the other ends
	_ = unix.Shutdown(int(l.replies), unix.SHUT_RDWR)
	l.mu.Lock()
	l.closed = true
	close(l.asked)
	l.mu.Unlock()
	<-l.done
	_ = unix.Close(int(l.conn))
}
