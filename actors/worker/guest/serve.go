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
	"github.com/entropy-fabric/entropy/actors/worker/internal/shutdown"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// handshakeTimeout is the timeout for a client's TLS handshake.
const handshakeTimeout = 10 * time.Second

// maxHandshakes limits the number of concurrent unauthenticated connections.
const maxHandshakes = 64

// serve runs commands from member 0 until it receives SIGTERM, and then waits for the running commands to exit. It need
// not stop them: the worker sends them SIGTERM too, and kills them after the job's grace period.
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
	stopping := func(grace time.Duration) bool {
		if retry.Sleep(term, grace) == nil && !p.ledger.Stopping() {
			return false
		}
		l.Close() // stop listening before member 0 learns of the stop; see Answers
		return true
	}
	var work sync.WaitGroup
	strangers := make(chan struct{}, maxHandshakes)
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			break
		}
		if err != nil { // temporarily out of file descriptors
			time.Sleep(50 * time.Millisecond)
			continue
		}
		strangers <- struct{}{}
		work.Go(func() {
			defer conn.Close()
			known := tls.Server(conn, conf)
			_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
			err := known.Handshake()
			<-strangers
			if err != nil {
				fmt.Fprintf(os.Stderr, "entropy: refused connection from %s: %v\n", conn.RemoteAddr(), err)
				return
			}
			_ = conn.SetDeadline(time.Time{})
			serveCommand(known, stopping)
		})
	}
	work.Wait()
	return nil
}

// serveCommand runs one command for member 0. The command gets SIGTERM if member 0 disconnects.
func serveCommand(conn net.Conn, stopping func(grace time.Duration) bool) {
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
	began := time.Now()
	code, err := relayCommand(cmd, in, send, &reading)
	if err != nil {
		_ = send(output{Stream: 2, Data: fmt.Appendf(nil, "entropy: %v\n", err)})
		code = 126
	}
	end := output{Code: code, Stopped: stopping(shutdown.Grace(time.Since(began), terminates(syscall.Signal(code-128))))}
	if send(end) == nil && !end.Stopped {
		reading.Wait() // closing with unread input resets the connection, which looks like a lost member
	}
}

// relayCommand runs a command, relays its streams and signals over the connection, and returns its exit code.
func relayCommand(cmd *exec.Cmd, in *gob.Decoder, send func(output) error, reading *sync.WaitGroup) (int, error) {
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
				stdin.Close() // any further input is dropped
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
