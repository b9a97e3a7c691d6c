package supervisor

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// The descriptors on which the parent process has its line.
const requestsFD, repliesFD = 0, 3

// foster is the parent process: it starts and reaps processes on request, until its
// supervisor ends.
func foster() error {
	runtime.LockOSThread() // PR_SET_PDEATHSIG is about the thread that forked
	conn := socket(requestsFD)
	unix.CloseOnExec(repliesFD)
	warden := newWarden()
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
		var r wishReply
		if h.reap != 0 {
			r = reapChild(h.reap)
		} else {
			var w wish
			if err := wishes.Decode(&w); err != nil {
				return err
			}
			r = warden.grant(&w, fds)
		}
		for _, fd := range fds {
			_ = unix.Close(fd)
		}
		if _, err := socket(repliesFD).Write(memoryOf(&r)); err != nil {
			return err
		}
	}
}

// reapChild collects a child. EAGAIN means that it has not ended yet.
func reapChild(pid int) (r wishReply) {
	for {
		switch got, err := unix.Wait4(pid, &r.Status, unix.WNOHANG, &r.Usage); {
		case err == unix.EINTR:
		case err == nil && got == 0:
			return wishReply{Errno: unix.EAGAIN}
		default:
			r.Errno = errnoOf(err)
			return r
		}
	}
}

// grant starts the process with the files that came with the wish.
func (w *wish) grant(fds []int) wishReply {
	if len(fds) == 0 { // this process had no descriptors left for them
		return wishReply{Errno: unix.EMFILE}
	}
	w.Attr.Files = w.Attr.Files[:0]
	for _, fd := range fds {
		w.Attr.Files = append(w.Attr.Files, uintptr(fd))
	}
	if last := len(fds) - 1; beginsIn(w.Attr) >= 0 {
		beginIn(w.Attr, fds[last])
		w.Attr.Files = w.Attr.Files[:last]
	}
	pid, err := w.Same.ForkExec(w.Path, w.Argv, w.Attr)
	return wishReply{PID: pid, Errno: errnoOf(err)}
}

func errnoOf(err error) syscall.Errno {
	if errno, ok := errors.AsType[syscall.Errno](err); ok || err == nil {
		return errno
	}
	return syscall.EIO
}

// socket is one that its thread waits at. A goroutine that is bound to a thread would be
// woken by another one, which costs more than what it is woken for.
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

// maxFiles bounds the files of a request.
const maxFiles = 16

// send writes a message, and files with its first byte.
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

// receive reads one request, and no byte of the next: that would lose its files. It
// appends the wish to body.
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

// closeFiles closes the files of a request that did not arrive with all of them.
func closeFiles(messages []unix.SocketControlMessage) {
	for i := range messages {
		fds, _ := unix.ParseUnixRights(&messages[i]) // another kind of message has no files
		for _, fd := range fds {
			_ = unix.Close(fd)
		}
	}
}
