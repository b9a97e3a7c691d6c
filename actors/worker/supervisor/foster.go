package supervisor

import (
	"bytes"
	"cmp"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/internal/userdb"
)

// File descriptors of the launcher's sockets to the supervisor.
const requestsFD, repliesFD = 0, 3

// runLauncher is the main loop of the launcher process. It starts and reaps processes on request, until the supervisor
// exits.
func runLauncher() error {
	runtime.LockOSThread() // PR_SET_PDEATHSIG fires when the forking thread exits
	conn := socket(requestsFD)
	unix.CloseOnExec(repliesFD)
	warden := newLimiter()
	var body bytes.Buffer
	wishes := gob.NewDecoder(&body)
	for {
		h, fds, err := conn.receive(&body)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		var r launcherReply
		if h.reap != 0 {
			r = reapChild(h.reap)
		} else {
			var w startRequest
			if err := wishes.Decode(&w); err != nil {
				return err
			}
			r = warden.start(&w, fds)
		}
		for _, fd := range fds {
			_ = unix.Close(fd)
		}
		if _, err := socket(repliesFD).Write(memoryOf(&r)); err != nil {
			return err
		}
	}
}

// reapChild reaps a child process. The reply has EAGAIN if the child has not exited yet.
func reapChild(pid int) (r launcherReply) {
	for {
		switch got, err := unix.Wait4(pid, &r.Status, unix.WNOHANG, &r.Usage); {
		case err == unix.EINTR:
		case err == nil && got == 0:
			return launcherReply{Errno: unix.EAGAIN}
		default:
			r.Errno = errnoOf(err)
			return r
		}
	}
}

// forkExec starts the process with the file descriptors that came with the request.
func (w *startRequest) forkExec(fds []int) launcherReply {
	if len(fds) == 0 { // the launcher had no free descriptors to receive them
		return launcherReply{Errno: unix.EMFILE}
	}
	if last := len(fds) - 1; w.Namespace != 0 {
		w.Namespace, fds = userdb.Namespace(fds[last]), fds[:last]
	}
	w.Attr.Files = w.Attr.Files[:0]
	for _, fd := range fds {
		w.Attr.Files = append(w.Attr.Files, uintptr(fd))
	}
	if last := len(fds) - 1; beginsIn(w.Attr) >= 0 {
		beginIn(w.Attr, fds[last])
		w.Attr.Files = w.Attr.Files[:last]
	}
	pid, err := w.start()
	if fault, ok := errors.AsType[ownFault](err); ok {
		return launcherReply{Errno: errnoOf(fault.error), SetnsFailed: true}
	}
	return launcherReply{PID: pid, Errno: errnoOf(err)}
}

// startError returns the error of a failed start.
func (r *launcherReply) startError() error {
	if r.SetnsFailed {
		return workerFault(fmt.Errorf("enter a mount namespace: %w", r.Errno))
	}
	return r.Errno
}

// start starts the process in its mount namespace. For another account, the caller must be locked to its thread for good.
func (w *startRequest) start() (pid int, err error) {
	if w.Attr.Sys.Credential != nil {
		dropInheritable()
	}
	failed := w.Namespace.Within(func() error {
		pid, err = w.Same.ForkExec(w.Path, w.Argv, w.Attr)
		return nil
	})
	if failed != nil && !isShortage(failed) {
		return 0, workerFault(failed)
	}
	return pid, cmp.Or(failed, err)
}

func errnoOf(err error) syscall.Errno {
	if errno, ok := errors.AsType[syscall.Errno](err); ok || err == nil {
		return errno
	}
	return syscall.EIO
}

// socket is a blocking socket that bypasses Go's poller. The poller would wake a thread-locked goroutine from another
// thread, which costs more than handling the request.
type socket int

func (s socket) Read(b []byte) (int, error) {
	for {
		switch n, err := unix.Read(int(s), b); {
		case err == unix.EINTR:
		case err != nil:
			return 0, err
		case n == 0 && len(b) > 0:
			return 0, io.EOF
		default:
			return n, nil
		}
	}
}

func (s socket) Write(b []byte) (done int, err error) {
	for done < len(b) {
		n, err := unix.Write(int(s), b[done:])
		if err != nil && err != unix.EINTR {
			return done, err
		}
		done += max(n, 0)
	}
	return done, nil
}

// maxFiles limits the file descriptors in a request.
const maxFiles = 16

// send writes a message, with file descriptors attached to its first byte.
func (s socket) send(b []byte, fds []int) error {
	for {
		n, err := unix.SendmsgN(int(s), b, unix.UnixRights(fds...), nil, 0)
		if err == nil {
			_, err = s.Write(b[n:])
		}
		if err != unix.EINTR {
			return err
		}
	}
}

// receive reads one request, and appends its encoded process description to body. It never reads ahead, which would
// lose the next request's file descriptors.
func (s socket) receive(body *bytes.Buffer) (h header, fds []int, err error) {
	oob := make([]byte, unix.CmsgSpace(maxFiles*4))
	var got, size, flags int
	for {
		if got, size, flags, _, err = unix.Recvmsg(int(s), memoryOf(&h), oob, receiveFlags); err != unix.EINTR {
			break
		}
	}
	if err == nil {
		_, err = io.ReadFull(s, memoryOf(&h)[got:])
	}
	if err != nil || h.reap != 0 {
		return h, nil, err
	}
	if _, err := io.CopyN(body, s, int64(h.size)); err != nil {
		return h, nil, err
	}
	messages, err := unix.ParseSocketControlMessage(oob[:size])
	if flags&unix.MSG_CTRUNC != 0 {
		closeFiles(messages)
		return h, nil, nil
	}
	if err != nil || len(messages) != 1 {
		return h, nil, fmt.Errorf("%d messages with files: %w", len(messages), err)
	}
	fds, err = unix.ParseUnixRights(&messages[0])
	return h, fds, err
}

// closeFiles closes the descriptors of a request whose control message was truncated.
func closeFiles(messages []unix.SocketControlMessage) {
	for i := range messages {
		fds, _ := unix.ParseUnixRights(&messages[i]) // other kinds of control message carry no descriptors
		for _, fd := range fds {
			_ = unix.Close(fd)
		}
	}
}
