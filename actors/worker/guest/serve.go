package guest

import (
	"context"
	"crypto/tls"
	"encoding/gob"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/internal/procgroup"
	"github.com/entropy-fabric/entropy/actors/worker/internal/rsh"
)

// helloPatience bounds how long somebody who connects may take to prove who they are.
const helloPatience = 10 * time.Second

// maxStrangers is how many connections may be about to do so.
const maxStrangers = 64

// serve carries out what member 0 starts, until the worker ends this process. What runs then
// is told to end as well, and waited for: the worker gives all of it the job's grace.
func (p *Pass) serve() error {
	if p.Rank == 0 {
		return errors.New("member 0 runs the job's command itself")
	}
	conf, err := p.config(0)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", ":"+strconv.Itoa(p.Places[p.Rank].Port))
	if err != nil {
		return fmt.Errorf("wait for member 0: %w", err)
	}
	term, release := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer release()
	context.AfterFunc(term, func() { l.Close() })
	stopping := func() bool {
		if term.Err() == nil && !p.ledger.Stopping() { // a command can exit before the signal is handled here
			return false
		}
		l.Close() // before member 0 hears of it; see Answers
		return true
	}
	var work sync.WaitGroup
	strangers := make(chan struct{}, maxStrangers)
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			break
		}
		if err != nil { // no files are left for a moment
			time.Sleep(50 * time.Millisecond)
			continue
		}
		strangers <- struct{}{}
		work.Go(func() {
			defer conn.Close()
			known := tls.Server(conn, conf)
			_ = conn.SetDeadline(time.Now().Add(helloPatience))
			err := known.Handshake()
			<-strangers
			if err != nil {
				fmt.Fprintf(os.Stderr, "entropy: refused connection from %s: %v\n", conn.RemoteAddr(), err)
				return
			}
			_ = conn.SetDeadline(time.Time{})
			carryOut(known, stopping)
		})
	}
	work.Wait()
	return nil
}

// carryOut runs one command for member 0. If that is gone, the command is asked to end.
func carryOut(conn net.Conn, stopping func() bool) {
	in, out := gob.NewDecoder(conn), gob.NewEncoder(conn)
	var mu sync.Mutex
	send := func(m output) error {
		mu.Lock()
		defer mu.Unlock()
		return out.Encode(m)
	}
	var first input
	if in.Decode(&first) != nil || first.Command == "" {
		return
	}
	cmd := exec.Command("/bin/sh", "-c", first.Command)
	var reading sync.WaitGroup
	code, err := attend(cmd, in, send, &reading)
	if err != nil {
		_ = send(output{Stream: 2, Data: fmt.Appendf(nil, "entropy: %v\n", err)})
		code = 126
	}
	end := output{Code: code, Stopped: stopping()}
	if send(end) == nil && !end.Stopped {
		reading.Wait() // closing with unread input resets the connection, which looks like a loss
	}
}

// attend runs a command with the streams of member 0, and returns its exit code.
func attend(cmd *exec.Cmd, in *gob.Decoder, send func(output) error, reading *sync.WaitGroup) (int, error) {
	stdin, err1 := cmd.StdinPipe()
	stdout, err2 := cmd.StdoutPipe()
	stderr, err3 := cmd.StderrPipe()
	if err := errors.Join(err1, err2, err3); err != nil {
		return 0, err
	}
	group, err := procgroup.Start(cmd)
	if err != nil {
		return 0, err
	}
	reading.Go(func() {
		for {
			var m input
			if err := in.Decode(&m); err != nil {
				group.Signal(syscall.SIGTERM)
				return
			}
			if m.Signal != 0 {
				group.Signal(syscall.Signal(m.Signal))
				continue
			}
			if _, err := stdin.Write(m.Data); err != nil || m.End {
				stdin.Close() // it reads no more; the rest is dropped
			}
		}
	})
	var streams sync.WaitGroup
	streams.Go(func() { copyOut(1, stdout, send) })
	streams.Go(func() { copyOut(2, stderr, send) })
	streams.Wait()
	group.Wait()
	return rsh.ExitCode(cmd.ProcessState), nil
}
