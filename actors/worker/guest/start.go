package guest

import (
	"context"
	"crypto/tls"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/internal/rsh"
)

// startTimeout is how long a command waits for its guest to start listening. All members start at the same time,
// but some machines are slower.
const startTimeout = time.Minute

// answerTimeout is how long [Pass.Answers] waits for a member to respond.
const answerTimeout = 20 * time.Second

// input is a message to a guest. The first carries the command; later ones carry standard input or a signal.
type input struct {
	Command string
	Data    []byte
	End     bool // end of standard input
	Signal  int  // signal to send to the command; 0 means none
}

// output is a message from a guest. It carries the command's output or, in the last message, its exit status.
type output struct {
	Stream  int // 1 for stdout, 2 for stderr, 0 for the exit status
	Data    []byte
	Code    int
	Stopped bool // the member was being stopped when the command ended
}

// start runs a command on a member, and returns its exit code. It takes the arguments of ssh: options, which are
// ignored, a host, and the words of a shell command.
func (p *Pass) start(args []string) (int, error) {
	addresses := make([]string, len(p.Places))
	for i := range p.Places {
		addresses[i] = p.Places[i].Address
	}
	ask := func(rank int, command string, stdout io.Writer) error {
		_, err := p.run(rank, Command{Shell: command, Task: true, Stdin: strings.NewReader(""), Stdout: stdout, Stderr: io.Discard})
		return err
	}
	rank, command, err := rsh.Members{Own: p.Rank, Addresses: addresses, Ask: ask}.Parse(args)
	if err != nil {
		return 0, err
	}
	if rank == p.Rank {
		return rsh.RunHere(command)
	}
	return p.run(rank, Command{Shell: command, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr})
}

// Command is a shell command for another member.
type Command struct {
	Shell          string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Signals        <-chan syscall.Signal // signals to forward to the command; may be nil

	// Task means that the job does not depend on processes that the command leaves running. Otherwise the command may
	// have started a daemon, so the member is needed until the job ends.
	Task bool
	// Auxiliary means that the job's result does not depend on the command.
	Auxiliary bool
}

// Run runs a command on another member, and returns its exit code. A read of c.Stdin may still be in progress
// when it returns.
func Run(passFile string, rank int, c Command) (int, error) {
	p, err := readPass(passFile)
	if err != nil {
		return 0, err
	}
	return p.run(rank, c)
}

// Answers reports whether a member still accepts commands. If started is false, it first gives the member time to start
// listening.
func (p *Pass) Answers(rank int, started bool) bool {
	conn, err := p.dial(rank, started, answerTimeout)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

var errConnection = errors.New("lost the connection")

// run runs a command on the member with the given rank. Unless c.Auxiliary is set, it records the command in p.ledger,
// a directory that the supervisor reads. If that member is lost, the supervisor can then tell whether the command was
// affected.
func (p *Pass) run(rank int, c Command) (code int, err error) {
	settle := func() {}
	if !c.Auxiliary {
		if settle, err = p.ledger.Open(rank); err != nil {
			return 0, fmt.Errorf("record a remote command: %w", err)
		}
	}
	broken := func(err error) (int, error) {
		if !c.Auxiliary {
			p.ledger.MarkBroken(rank)
		}
		return 0, fmt.Errorf("member %d at %s: %w", rank, p.Places[rank].Endpoint(), err)
	}
	conn, err := p.dial(rank, p.ledger.Reached(rank), startTimeout)
	if err != nil {
		return broken(err)
	}
	defer conn.Close()
	p.ledger.MarkReached(rank)
	var canceled atomic.Bool
	end, err := c.exchange(conn, &canceled)
	if errors.Is(err, errConnection) {
		return broken(err)
	}
	killed := terminates(syscall.Signal(end.Code-128)) && !canceled.Load() // a host that shuts down may signal the task first
	if c.Task && !end.Stopped && !killed {
		settle()
	}
	return end.Code, err
}

func terminates(s syscall.Signal) bool { return s == syscall.SIGTERM || s == syscall.SIGKILL }

// exchange sends the command to the guest and copies its streams until it exits. It sets canceled if it forwards a
// signal that terminates the command.
func (c *Command) exchange(conn net.Conn, canceled *atomic.Bool) (output, error) {
	to := gob.NewEncoder(conn) // a gob.Encoder is safe for concurrent use
	if err := to.Encode(input{Command: c.Shell}); err != nil {
		return output{}, fmt.Errorf("%w: %w", errConnection, err)
	}
	go func() {
		buf := make([]byte, 32<<10)
		for {
			n, err := c.Stdin.Read(buf)
			if to.Encode(input{Data: buf[:n], End: err != nil}) != nil || err != nil {
				return
			}
		}
	}()
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		for {
			select {
			case s := <-c.Signals:
				canceled.CompareAndSwap(false, terminates(s))
				_ = to.Encode(input{Signal: int(s)}) // the reader below notices a broken connection
			case <-ended:
				return
			}
		}
	}()
	for from := gob.NewDecoder(conn); ; {
		var m output
		err := from.Decode(&m)
		if err != nil {
			return output{}, fmt.Errorf("%w: %w", errConnection, err)
		}
		switch m.Stream {
		case 0:
			return m, nil
		case 1:
			_, err = c.Stdout.Write(m.Data)
		default:
			_, err = c.Stderr.Write(m.Data)
		}
		if err != nil {
			return output{}, err
		}
	}
}

// dial connects to a guest. It retries refused connections, unless the guest is known to have started.
func (p *Pass) dial(rank int, started bool, timeout time.Duration) (net.Conn, error) {
	conf, err := p.config(rank)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	d := &tls.Dialer{Config: conf}
	for {
		conn, err := d.DialContext(ctx, "tcp", p.Places[rank].Endpoint())
		if err == nil || started || !errors.Is(err, syscall.ECONNREFUSED) {
			return conn, err
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return nil, err
		}
	}
}

// copyOut forwards one output stream of a command to member 0 by calling send.
func copyOut(stream int, from io.Reader, send func(output) error) {
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if n > 0 && send(output{Stream: stream, Data: buf[:n]}) != nil || err != nil {
			return
		}
	}
}
