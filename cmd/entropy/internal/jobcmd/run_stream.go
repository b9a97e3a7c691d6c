package jobcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

// runPatience is how long an outage of the control plane or of the job's worker is
// sat out: the job goes on meanwhile, and whoever is at the keyboard can end the wait.
const runPatience = time.Hour

// stream is this command's end of the tunnel to a job: what there is of it now.
type stream struct {
	mu      sync.Mutex
	peer    *tunnel.Peer // of the newest attempt; nil before it is looked for
	restore func()       // sets the person's terminal back; nil while it is as it was
}

// interrupt passes Ctrl-C on to a job that runs, and reports whether it did.
func (s *stream) interrupt() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.peer == nil || s.peer.Attempt() == 0 {
		return false
	}
	s.peer.Signal("SIGINT")
	return true
}

// resize tells the job the size of the person's terminal.
func (s *stream) resize(stdin io.Reader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, ok := terminal.Is(stdin)
	if !ok || s.peer == nil {
		return
	}
	if rows, cols, err := terminal.Size(f); err == nil {
		s.peer.Resize(rows, cols)
	}
}

// raw leaves all keys to the job, for as long as there is a connection to it.
func (s *stream) raw(stdin io.Reader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, ok := terminal.Is(stdin); ok && s.restore == nil {
		s.restore, _ = terminal.Raw(f) // without it, it is a clumsy shell
	}
}

// cooked sets the person's terminal back.
func (s *stream) cooked() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.restore != nil {
		s.restore()
		s.restore = nil
	}
}

func (s *stream) close() {
	s.cooked()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.peer != nil {
		s.peer.Close()
	}
}

// attend connects this command with the job's attempts, one after the other, and
// returns the job when it has ended.
func (r *runner) attend(ctx context.Context) (*entropy.Job, error) {
	for last := 0; ; {
		peer := tunnel.New(tunnel.Config{Out: 1, In: []io.Writer{r.out(), r.a.Stderr}, OnlyIn: true})
		r.stream.mu.Lock()
		r.stream.peer = peer
		r.stream.mu.Unlock()
		if last == 0 {
			go r.feed(ctx, peer.Out(0))
		} else {
			_ = peer.Out(0).Close() // what was read is gone
		}
		err := r.serve(ctx, peer, last)
		r.stream.cooked()
		switch {
		case errors.Is(err, errNoStreams) && last > 0: // there was no further attempt
			return r.await(ctx)
		case err != nil:
			return r.withoutTunnel(ctx, peer, err)
		}
		last = peer.Attempt()
	}
}

// serve carries one attempt's streams to their end, over as many connections as it
// takes. Only an attempt after the last is served.
func (r *runner) serve(ctx context.Context, peer *tunnel.Peer, last int) error {
	p := r.a.NewPatience(runPatience)
	for {
		after := last
		if n := peer.Attempt(); n > 0 {
			after = n - 1 // the same again
		}
		conn, err := r.service.OpenTunnel(ctx, entropy.TunnelRequest{JobID: r.id, After: after, Wait: waitRound})
		if entropy.ErrorCode(err) == entropy.CodeConflict {
			if ended, err := r.ended(ctx, p); err != nil || ended {
				return errors.Join(err, errNoStreams)
			}
			continue
		}
		if err != nil {
			if err := p.Failed(ctx, err); err != nil {
				return err
			}
			continue
		}
		p.OK()
		if r.tty {
			r.stream.raw(r.a.Stdin)
			r.stream.resize(r.a.Stdin)
		}
		err = peer.Serve(conn)
		if _, refused := errors.AsType[*tunnel.Refusal](err); err == nil || refused && !retry.Transient(err) {
			return err
		}
		r.stream.cooked()
		// A connection that breaks at once must not be made again in a tight loop.
		if err := retry.Sleep(ctx, cli.FirstPause); err != nil {
			return err
		}
	}
}

// errNoStreams says that the job has ended and its worker has nothing for this command.
var errNoStreams = errors.New("the job's streams are closed")

// ended reports whether the job has.
func (r *runner) ended(ctx context.Context, p *cli.Patience) (ended bool, err error) {
	err = p.Do(ctx, func() error {
		jobs, err := r.service.Wait(ctx, []entropy.JobID{r.id}, 0)
		ended = len(jobs) == 1
		return err
	})
	return ended, err
}

// withoutTunnel goes on where no tunnel leads: the job has ended, or its worker
// cannot connect it. What is missing of the output is in the log.
func (r *runner) withoutTunnel(ctx context.Context, peer *tunnel.Peer, cause error) (*entropy.Job, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if !errors.Is(cause, errNoStreams) {
		r.a.Notef("%s", cli.Printable(cause.Error()))
	}
	if retry.Transient(cause) {
		r.abandon()
		return nil, cli.Outcome{Code: exitFabric, Message: fmt.Sprintf("gave up on job %s: it will be canceled when its worker is reachable", r.id)}
	}
	if n := peer.Attempt(); n > 0 {
		for i, stream := range []string{"stdout", "stderr"} {
			out := []io.Writer{r.out(), r.a.Stderr}[i]
			l := &logReader{a: r.a, service: r.service, out: out, patience: r.a.NewPatience(runPatience)}
			if err := l.follow(ctx, entropy.LogQuery{JobID: r.id, Stream: stream, Attempt: n, Offset: peer.Received(i), Wait: waitRound}, false); err != nil {
				return nil, err
			}
		}
		return r.await(ctx)
	}
	return r.readLogs(ctx)
}

// readLogs copies the job's output from its logs and returns it when it has ended.
func (r *runner) readLogs(ctx context.Context) (*entropy.Job, error) {
	silent := *r.a
	silent.Stderr = io.Discard // an outage is told by the other stream
	errs := make(chan error, 2)
	read := func(a *cli.App, stream string, out io.Writer) {
		l := &logReader{a: a, service: r.service, out: out, patience: a.NewPatience(runPatience)}
		errs <- l.follow(ctx, entropy.LogQuery{JobID: r.id, Stream: stream, Wait: waitRound}, true)
	}
	go read(r.a, "stdout", r.out())
	go read(&silent, "stderr", r.a.Stderr)
	if err := errors.Join(<-errs, <-errs); err != nil {
		return nil, err
	}
	return r.await(ctx)
}

// await blocks until the job has ended.
func (r *runner) await(ctx context.Context) (*entropy.Job, error) {
	p := r.a.NewPatience(runPatience)
	for {
		var jobs []*entropy.Job
		err := p.Do(ctx, func() (err error) {
			jobs, err = r.service.Wait(ctx, []entropy.JobID{r.id}, waitRound)
			return err
		})
		if err != nil {
			return nil, err
		}
		if len(jobs) == 1 {
			return jobs[0], nil
		}
	}
}

// outlet is standard output. When its reader is gone, as that of head is, the job
// has nobody left to write for.
type outlet struct {
	io.Writer
	gone func()
}

func (r *runner) out() io.Writer {
	return &outlet{r.a.Stdout, func() { r.tell(syscall.SIGPIPE) }}
}

// Write writes to standard output.
func (o *outlet) Write(p []byte) (int, error) {
	n, err := o.Writer.Write(p)
	if errors.Is(err, syscall.EPIPE) {
		o.gone()
	}
	return n, err
}

// feed passes standard input on to the job.
func (r *runner) feed(ctx context.Context, to *tunnel.Outgoing) {
	in := r.a.Stdin
	if f, ok := terminal.Is(r.a.Stdin); ok {
		failInBackground()
		in = &keyboard{f: f, ctx: ctx}
		if r.tty {
			in = &escape{r: in, leave: func() { r.tell(syscall.SIGTERM) }, fresh: true}
		}
	}
	_, _ = io.Copy(struct{ io.Writer }{to}, struct{ io.Reader }{in}) // a job that has ended reads no more
	_ = to.Close()
}

// keyboard is a terminal that is read only while this command is in the foreground
// of its shell: a background job would be stopped for it.
type keyboard struct {
	f   *os.File
	ctx context.Context
}

// Read reads from the terminal.
func (k *keyboard) Read(p []byte) (int, error) {
	for {
		n, err := k.f.Read(p)
		if !errors.Is(err, syscall.EIO) || inForeground(k.f) {
			return n, err
		}
		select {
		case <-time.After(time.Second):
		case <-k.ctx.Done():
			return 0, io.EOF
		}
	}
}

// escape watches the keys for a way out: after Enter, "~." leaves and "~~" is one
// tilde, as in ssh.
type escape struct {
	r     io.Reader
	leave func()
	fresh bool // a line begins here
	tilde bool // and with a tilde, which is held back
}

// Read reads keys.
func (e *escape) Read(p []byte) (int, error) {
	for {
		keys := make([]byte, max(1, len(p)-1)) // one that was held back may come with them
		n, err := e.r.Read(keys)
		out := e.filter(p[:0], keys[:n])
		if len(out) > 0 || err != nil {
			return len(out), err
		}
	}
}

func (e *escape) filter(out, keys []byte) []byte {
	for _, k := range keys {
		switch {
		case e.tilde && k == '.':
			e.tilde = false
			e.leave()
			continue
		case e.tilde:
			e.tilde = false
			out = append(out, '~')
			if k == '~' {
				continue
			}
		case e.fresh && k == '~':
			e.fresh, e.tilde = false, true
			continue
		}
		e.fresh = k == '\r' || k == '\n'
		out = append(out, k)
	}
	return out
}
