package supervisor

import (
	"context"
	"encoding/json"
	"io"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

// execBody requests a command beside a running job.
type execBody struct {
	jobs.TunnelOrder
	Allow string `json:"allow,omitempty"`
}

// Exec runs an order's command beside its job, until the returned connection closes. The connection carries the frames of
// package tunnel. allowlist is the absolute path of the worker's allowlist, or "": the supervisor applies it, because only it
// can find the program as the job would.
func Exec(ctx context.Context, state string, o *jobs.TunnelOrder, allowlist string) (io.ReadWriteCloser, error) {
	return openTunnel(ctx, state, opExec, execBody{*o, allowlist})
}

// exec hands an agent's connection over to a new command.
func (s *server) exec(ctx context.Context, conn io.ReadWriteCloser, m *message) {
	var body execBody
	err := json.Unmarshal(m.Body, &body)
	if err == nil && body.Exec == nil {
		err = entropy.Errorf(entropy.CodeInvalid, "the order has no command")
	}
	if writeMessage(conn, &message{ID: m.ID, Error: entropy.AsError(err)}) == nil && err == nil {
		s.engine.exec(ctx, conn, &body)
	}
}

// exec runs a command for the client at the other end of conn, and sends it the output and the exit status.
func (e *Engine) exec(ctx context.Context, conn io.ReadWriteCloser, body *execBody) {
	ctx, disconnected := context.WithCancel(ctx)
	x := &execution{request: body, id: entropy.NewID(), signals: make(chan string, 8), abort: make(chan struct{}), gone: make(chan struct{})}
	size := body.Exec.Console
	c := &console{tty: size.TTY, rows: size.Rows, cols: size.Cols, fed: make(chan struct{})}
	c.peer = tunnel.New(tunnel.Config{Out: tunnel.ExitStream + 1, In: []io.Writer{(*consoleInput)(c)}, OnlyOut: true, Terminal: c.tty,
		Resize: c.resize, Signal: x.queueSignal})
	x.streams.console = c
	defer c.end(ctx.Done())
	go func() {
		defer disconnected()
		defer c.peer.Close()
		_ = c.peer.Serve(conn) // the client reports a broken connection
	}()
	select {
	case <-c.peer.Met():
	case <-ctx.Done():
		return
	}
	code, err := x.execute(ctx, e)
	x.streams.drain()
	status := c.peer.Out(tunnel.ExitStream)
	_ = json.NewEncoder(status).Encode(tunnel.Exit{Code: code, Error: entropy.AsError(err)}) // the client may be gone
	_ = status.Close()
}
