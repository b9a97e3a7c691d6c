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
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

// runRetryTimeout is how long "entropy run" keeps retrying during an outage of the control plane or the job's worker.
// It is long because the job keeps running, and the user can interrupt the wait.
const runRetryTimeout = time.Hour

// stream holds the state of the local end of the tunnel to a job.
type stream struct {
	mu      sync.Mutex
	peer    *tunnel.Peer // peer for the newest attempt; initially nil
	restore func()       // restores the terminal; nil unless it is in raw mode
}

// interrupt forwards SIGINT to a running job, and reports whether it did.
func (s *stream) interrupt() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.peer == nil || s.peer.Attempt() == 0 {
		return false
	}
	s.peer.Signal("SIGINT")
	return true
}

// resize sends the local terminal's size to the job.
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

// raw puts the terminal in raw mode, so that the job receives every key while it is connected.
func (s *stream) raw(stdin io.Reader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, ok := terminal.Is(stdin); ok && s.restore == nil {
		s.restore, _ = terminal.Raw(f) // on failure, input stays line-buffered
	}
}

// cooked restores the terminal's original mode.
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

// attach attaches to each of the job's attempts in turn, and returns the job when it ends.
func (r *runner) attach(ctx context.Context) (*entropy.Job, error) {
	for last := 0; ; {
		out := r.newOutput()
		peer := tunnel.New(tunnel.Config{Out: 1, In: []io.Writer{&out.streams[0], &out.streams[1]}, OnlyIn: true,
			Download: r.showDownload, Connected: r.connected, Detached: func(attempt int) { out.switchToLog(ctx, attempt) }})
		r.stream.mu.Lock()
		r.stream.peer = peer
		r.stream.mu.Unlock()
		if last == 0 {
			go r.feed(ctx, peer.Out(0))
		} else {
			_ = peer.Out(0).Close() // stdin cannot be replayed for a later attempt
		}
		err := r.serve(ctx, peer, last)
		r.stream.cooked()
		switch {
		case errors.Is(err, errNoStreams) && last > 0 && peer.Attempt() == 0: // there was no further attempt
			return r.await(ctx)
		case err != nil:
			return r.withoutTunnel(ctx, peer, out, err)
		}
		if err := out.wait(); err != nil {
			return nil, err
		}
		last = peer.Attempt()
	}
}

// serve relays one attempt's streams until they close, reconnecting as needed. The attempt's number must be greater
// than the "last" argument.
func (r *runner) serve(ctx context.Context, peer *tunnel.Peer, last int) error {
	p := r.a.NewPatience(runRetryTimeout)
	for {
		after := last
		if n := peer.Attempt(); n > 0 {
			after = n - 1 // reconnect to the same attempt
		}
		conn, err := r.service.OpenTunnel(ctx, jobs.TunnelRequest{JobID: r.id, After: after, Wait: waitRound})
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
		err = peer.Serve(conn)
		r.endDownload()
		// The job does not start without its client. A worker that lost the attempt has no console for it.
		if entropy.ErrorCode(err) == entropy.CodeNotFound && peer.Attempt() == 0 {
			if ended, err := r.ended(ctx, p); err != nil || ended {
				return errors.Join(err, errNoStreams)
			}
		} else if _, refused := errors.AsType[*tunnel.Refusal](err); err == nil || refused && !retry.Transient(err) {
			return err
		}
		r.stream.cooked()
		// Avoid a tight loop if connections keep breaking immediately.
		if err := retry.Sleep(ctx, retry.FirstPause); err != nil {
			return err
		}
	}
}

// connected hands the terminal over to the job. Until then, Ctrl-C cancels the job.
func (r *runner) connected() {
	r.endDownload()
	if r.tty {
		r.stream.raw(r.a.Stdin)
		r.stream.resize(r.a.Stdin)
	}
}

// showDownload shows how much of the job's files its worker has.
func (r *runner) showDownload(d tunnel.Download) {
	if r.download.Load() == nil && d.Done < d.Total {
		r.a.Notef("worker %s is downloading the job's files (%s)", cli.Printable(d.Worker), human.Size(d.Total))
		r.download.Store(r.a.NewLoggedProgress("downloaded", 0, d.Total))
	}
	r.download.Load().Set(d.Done, d.Total)
}

func (r *runner) endDownload() { r.download.Swap(nil).Clear() }

// errNoStreams means that the job has ended and its worker has no streams left to attach to.
var errNoStreams = errors.New("the job's streams are closed")

// ended reports whether the job has finished.
func (r *runner) ended(ctx context.Context, p *retry.Patience) (ended bool, err error) {
	err = p.Do(ctx, func() error {
		jobs, err := r.service.Wait(ctx, []entropy.JobID{r.id}, 0)
		ended = len(jobs) == 1
		return err
	})
	return ended, err
}

// withoutTunnel is the fallback when the job has ended or its worker cannot open a tunnel. It reads the remaining
// output from the log.
func (r *runner) withoutTunnel(ctx context.Context, peer *tunnel.Peer, out *output, cause error) (*entropy.Job, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if !errors.Is(cause, errNoStreams) && (!r.detachable || entropy.ErrorCode(cause) != entropy.CodeNotFound) { // the job may have ended long ago
		r.a.Notef("%s", cli.Printable(cause.Error()))
	}
	if retry.Transient(cause) && r.detachable {
		return nil, cli.Outcome{Code: exitFabric, Message: fmt.Sprintf("job %[1]s continues without this command; "+
			"see its output with entropy logs -f %[1]s, and get its files with entropy fetch %[1]s", r.id)}
	}
	if retry.Transient(cause) {
		r.abandon()
		return nil, cli.Outcome{Code: exitFabric, Message: fmt.Sprintf("gave up on job %s: it will be canceled when its worker is reachable", r.id)}
	}
	if n := peer.Attempt(); n > 0 {
		out.switchToLog(ctx, n)
		if err := out.wait(); err != nil {
			return nil, err
		}
		return r.await(ctx)
	}
	return r.readLogs(ctx)
}

// readLogs copies the job's output from its logs until the job ends, and returns the job.
func (r *runner) readLogs(ctx context.Context) (*entropy.Job, error) {
	errs := make(chan error, 2)
	for stream, out := range map[string]io.Writer{"stdout": r.out(), "stderr": r.a.Stderr} {
		go func() {
			errs <- r.newLogReader(stream, out).follow(ctx, entropy.LogQuery{JobID: r.id, Stream: stream, Wait: waitRound}, true)
		}()
	}
	if err := errors.Join(<-errs, <-errs); err != nil {
		return nil, err
	}
	return r.await(ctx)
}

// newLogReader returns a reader for one of the job's two logs. Only the reader of stdout reports outages.
func (r *runner) newLogReader(stream string, out io.Writer) *logReader {
	a := r.a
	if stream != "stdout" {
		a = new(*r.a)
		a.Stderr = io.Discard
	}
	return &logReader{a: a, service: r.service, out: out, patience: a.NewPatience(runRetryTimeout)}
}

// await blocks until the job has ended.
func (r *runner) await(ctx context.Context) (*entropy.Job, error) {
	p := r.a.NewPatience(runRetryTimeout)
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

// outlet wraps stdout and reports write errors, which a tunnel would discard.
type outlet struct {
	io.Writer
	failed func(error)
}

// Write writes to standard output.
func (o outlet) Write(p []byte) (int, error) {
	n, err := o.Writer.Write(p)
	if err != nil {
		o.failed(err)
	}
	return n, err
}

// out returns the writer for the job's standard output. A broken pipe, as with head(1), cancels the job. After another
// error, such as a full disk, the job continues, because its log still gets the output.
func (r *runner) out() io.Writer {
	return outlet{r.a.Stdout, func(err error) {
		if errors.Is(err, syscall.EPIPE) {
			r.raise(syscall.SIGPIPE)
		} else if !r.lostOutput.Swap(true) {
			r.a.Notef("%v; the remaining output of job %s goes only to its log", err, r.id)
		}
	}}
}

// feed passes standard input on to the job.
func (r *runner) feed(ctx context.Context, to *tunnel.Outgoing) {
	in := r.a.Stdin
	if f, ok := terminal.Is(r.a.Stdin); ok {
		failInBackground()
		in = &keyboard{f: f, ctx: ctx}
		if r.tty {
			in = &escape{r: in, leave: func() { r.raise(syscall.SIGTERM) }, fresh: true}
		}
	}
	tunnel.Copy(to, in) // fails once the job has ended
	_ = to.Close()
}

// keyboard reads from a terminal only while this process is in the foreground. A background read would normally
// stop the process with SIGTTIN.
type keyboard struct {
	f   *os.File
	ctx context.Context
}

// Read reads from the terminal.
func (k *keyboard) Read(p []byte) (int, error) {
	for {
		n, err := k.f.Read(p)
		if !errors.Is(err, syscall.EIO) || terminal.InForeground(k.f) {
			return n, err
		}
		select {
		case <-time.After(time.Second):
		case <-k.ctx.Done():
			return 0, io.EOF
		}
	}
}

// escape implements ssh-style escape sequences: at the start of a line, "~." quits and "~~" sends one tilde.
type escape struct {
	r     io.Reader
	leave func()
	fresh bool // at the start of a line
	tilde bool // a leading tilde is buffered
}

// Read reads keys.
func (e *escape) Read(p []byte) (int, error) {
	for {
		keys := make([]byte, max(1, len(p)-1)) // leave room for a buffered tilde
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
