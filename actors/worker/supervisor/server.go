package supervisor

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/grantqueue"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/fastjson"
)

// server exposes an engine to agents over a socket.
type server struct {
	engine   *Engine
	log      *slog.Logger
	listener net.Listener
	version  string
	idleExit time.Duration
	stop     chan struct{} // closed by a shutdown request, or when idle for long

	mu    sync.Mutex
	conns map[net.Conn]bool
	idle  *time.Timer
	once  sync.Once
}

// listen creates the supervisor's socket in a state directory. Only the socket's owner may connect.
func listen(state string) (net.Listener, error) {
	_ = os.Remove(filepath.Join(state, "supervisor.sock")) // the caller holds the lock, so any existing socket is stale
	var l net.Listener
	err := withSocket(state, func(path string) (err error) {
		l, err = net.Listen("unix", path)
		if err != nil {
			return err
		}
		l.(*net.UnixListener).SetUnlinkOnClose(false) // path is a temporary alias
		return os.Chmod(path, 0o600)
	})
	return l, err
}

func newServer(e *Engine, l net.Listener, idleExit time.Duration, log *slog.Logger) *server {
	s := &server{engine: e, log: log, listener: l, idleExit: idleExit, stop: make(chan struct{}), conns: map[net.Conn]bool{}}
	s.idle = time.AfterFunc(idleExit, s.leaveIfIdle)
	return s
}

// serve accepts agents until the listener is closed.
func (s *server) serve() error {
	for {
		conn, err := s.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if isShortage(err) { // the agent's connection waits in the backlog
			time.Sleep(100 * time.Millisecond)
			continue
		}
		if err != nil {
			return err
		}
		if err := samePeer(conn); err != nil {
			s.log.Warn("a connection was refused", slog.Any("error", err))
			conn.Close()
			continue
		}
		s.mu.Lock()
		s.conns[conn] = true
		s.mu.Unlock()
		go s.serveConn(conn)
	}
}

// samePeer returns an error unless the peer is the same user or root.
func samePeer(conn net.Conn) error {
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return err
	}
	uid, cerr := 0, error(nil)
	if err := raw.Control(func(fd uintptr) { uid, cerr = peerOf(int(fd)) }); err != nil {
		return err
	}
	if cerr != nil {
		return cerr
	}
	if uid != 0 && uid != os.Geteuid() {
		return fmt.Errorf("user %d does not own this worker", uid)
	}
	return nil
}

// serveConn serves one agent until it disconnects.
func (s *server) serveConn(conn net.Conn) {
	ctx, cancel := context.WithCancel(context.Background())
	var write sync.Mutex
	var calls sync.WaitGroup
	granted := false
	defer func() {
		cancel()
		conn.Close()
		calls.Wait()
		if granted { // stop starting granted jobs, which nobody can recall now; the next agent gives them back
			s.engine.grants.Recall()
		}
		s.mu.Lock()
		delete(s.conns, conn)
		s.idle.Reset(s.idleExit)
		s.mu.Unlock()
	}()
	r := bufio.NewReaderSize(conn, 64<<10)
	for {
		m, err := readMessage(r)
		if err != nil {
			return
		}
		if m.Op == opAttach {
			s.attach(ctx, conn, r, &m)
			return
		}
		if m.Op == opExec {
			s.exec(ctx, buffered{r, conn}, &m)
			return
		}
		granted = granted || m.Op == opGrants
		calls.Go(func() {
			growStack()
			answer := message{ID: m.ID}
			out, err := s.handle(ctx, m.Op, m.Body)
			if err == nil && out != nil {
				answer.Body, err = fastjson.Marshal(out)
			}
			answer.Error = entropy.AsError(err)
			write.Lock()
			defer write.Unlock()
			if err := writeMessage(conn, &answer); err != nil {
				conn.Close() // a partial reply would corrupt the stream
			}
		})
	}
}

// handle carries out one request.
func (s *server) handle(ctx context.Context, op string, body json.RawMessage) (any, error) {
	switch op {
	case opHello:
		return Hello{Protocol: protocolVersion, Version: s.version, PID: os.Getpid(), SpoolID: s.engine.spool.ID(), Running: s.engine.Running(),
			Level: core.Level, Jobs: s.engine.jobs, Ceiling: new(s.engine.hardLimits()), Terms: new(s.engine.terms())}, nil
	case opStart:
		return decode(body, func(b startBody) (any, error) {
			errs, err := s.engine.Start(b.Items)
			return startReply{errs}, err
		})
	case opGrants:
		return decode(body, func(o grantqueue.Order[StartItem]) (any, error) { return s.engine.grants.Update(o), nil })
	case opStop:
		return decode(body, func(b stopBody) (any, error) { s.engine.Stop(b.Stop); return nil, nil })
	case opSignal:
		return decode(body, func(b Signal) (any, error) {
			sent, err := s.engine.Signal(b)
			return signalReply{sent}, err
		})
	case opProcesses:
		return decode(body, func(b attachBody) (any, error) { return s.engine.processes(b.AssignmentID), nil })
	case opOwner:
		return decode(body, func(b attachBody) (any, error) { return s.engine.processOwnerID(b.AssignmentID), nil })
	case opRenew:
		return decode(body, func(b renewBody) (any, error) { s.engine.Renew(b.IDs, b.Trust); return nil, nil })
	case opShorten:
		return decode(body, func(b shortenBody) (any, error) { return s.engine.watch.Shorten(b.ID, b.Trust), nil })
	case opHeld:
		return decode(body, func(b heldBody) (any, error) { return s.held(ctx, b) })
	case opGPUs:
		return decode(body, s.engine.seeGPUs)
	case opTimeLimit:
		return decode(body, s.engine.setTimeLimit)
	case opProceed:
		return decode(body, s.engine.proceed)
	case opExits:
		return decode(body, func(b exitsBody) (any, error) { return s.exits(ctx, b) })
	case opEnds:
		return decode(body, func(b endsBody) (any, error) {
			ids, last, err := s.engine.Ends(ctx, b.After)
			return endsReply{ids, last}, err
		})
	case opAmend:
		return decode(body, func(x spool.Exit) (any, error) { return nil, s.engine.spool.Amend(x) })
	case opDecide:
		return decode(body, func(b decideBody) (any, error) { return nil, s.engine.Decide(b.Decisions) })
	case opLonely:
		return lonelyReply{s.engine.consoles.unattended()}, nil
	case opTell:
		s.engine.told.Store(&body)
		return nil, nil
	case opMemory:
		return s.engine.slots.memoryProblem(), nil
	case opTry:
		return s.engine.Try(ctx)
	case opShutdown:
		return nil, s.shutdown()
	}
	return nil, entropy.Errorf(entropy.CodeInvalid, "unknown operation %q", op)
}

func decode[T any](body json.RawMessage, f func(T) (any, error)) (any, error) {
	var v T
	if err := fastjson.Unmarshal(body, &v); err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "malformed request: %v", err)
	}
	return f(v)
}

func (s *server) held(ctx context.Context, b heldBody) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, b.Wait)
	defer cancel()
	held, err := s.engine.Held(ctx)
	return heldReply{held}, err
}

func (s *server) exits(ctx context.Context, b exitsBody) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, b.Wait)
	defer cancel()
	time.Sleep(restFor(int(s.engine.parent.waiting.Load()))) // let exits accumulate: each batch takes three calls to the control plane
	s.engine.grants.Gather(ctx)
	s.engine.spool.Gather(ctx, b.After, b.Limit, b.Delay)
	list, err := s.engine.spool.Exits(ctx, b.After, b.Limit)
	if errors.Is(err, context.DeadlineExceeded) {
		err = nil
	}
	return exitsReply{list}, err
}

// shutdown begins the supervisor's shutdown, unless jobs are running.
func (s *server) shutdown() error {
	if n := s.engine.Running(); n > 0 {
		return entropy.Errorf(entropy.CodeConflict, "the supervisor is still running %d jobs", n)
	}
	s.once.Do(func() { close(s.stop) })
	return nil
}

// leaveIfIdle stops the supervisor if it has neither agents nor running jobs. Undelivered results stay in the spool,
// and need no supervisor.
func (s *server) leaveIfIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.conns) > 0 || s.engine.Running() > 0 {
		s.idle.Reset(s.idleExit)
		return
	}
	s.once.Do(func() { close(s.stop) })
}

// watchSpawner stops the supervisor if the agent that started it dies before connecting. The argument is a pipe whose
// other end the agent holds until it has connected.
func (s *server) watchSpawner(in *os.File) {
	if fi, err := in.Stat(); err != nil || fi.Mode()&os.ModeNamedPipe == 0 {
		return // the supervisor was started manually, not by an agent
	}
	_, _ = io.Copy(io.Discard, in) // wait for EOF
	s.leaveIfIdle()
}

// close stops serving, and closes the engine. Agents see their connections end only after that, so that nothing changes
// the state directory once a worker has stopped.
func (s *server) close() error {
	s.listener.Close()
	s.idle.Stop()
	s.mu.Lock()
	for conn := range s.conns {
		if duplicate, err := conn.(*net.UnixConn).File(); err == nil {
			defer duplicate.Close()
		}
		conn.Close()
	}
	s.mu.Unlock()
	return s.engine.Close()
}
