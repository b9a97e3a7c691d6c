package api

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

// tunnelIdle is the idle timeout of a tunnel. Both ends send keep-alives far more often.
const tunnelIdle = 2 * time.Minute

var errNoTunnels = entropy.Errorf(entropy.CodeNotFound, "this control plane does not support tunnels")

func wantsTunnel(r *http.Request) error {
	if strings.EqualFold(r.Header.Get("Upgrade"), service.UpgradeTunnel) {
		return nil
	}
	return &statusError{status: http.StatusUpgradeRequired, Err: entropy.Errorf(entropy.CodeInvalid, "this route requires a connection upgrade").
		WithHint("use entropy run or entropy forward, or send Connection: Upgrade and Upgrade: %s", service.UpgradeTunnel)}
}

// openTunnel connects a client to a job on a worker.
func (s *Server) openTunnel(w *response, r *http.Request) error {
	id, err := jobID(r)
	q := newQuery(r)
	t := jobs.TunnelRequest{JobID: id, Port: int(q.number("port", 0, 65535)), After: int(q.number("after", 0, math.MaxInt32)), Wait: q.wait("wait")}
	if err := cmp.Or(err, q.err(), wantsTunnel(r)); err != nil {
		return err
	}
	return s.serveTunnel(w, r, t)
}

// execInJob connects a client to a new command beside a running job.
func (s *Server) execInJob(w *response, r *http.Request) error {
	id, err := jobID(r)
	var x jobs.Exec
	if err := cmp.Or(err, noQuery(r), readJSON(w, r, smallBody, &x), wantsTunnel(r)); err != nil {
		return err
	}
	return s.serveTunnel(w, r, jobs.TunnelRequest{JobID: id, Exec: &x})
}

func (s *Server) serveTunnel(w *response, r *http.Request, t jobs.TunnelRequest) error {
	if s.conf.Tunnels == nil {
		return errNoTunnels
	}
	conn, err := s.conf.Tunnels.OpenTunnel(r.Context(), t)
	if err != nil {
		return err
	}
	return s.connect(w, r, conn)
}

func (s *Server) tunnelOrders(w *response, r *http.Request) error {
	var body jobs.TunnelPoll
	if err := readWorker(w, r, batchBody, &body); err != nil {
		return err
	}
	body.Wait = clampWait(body.Wait)
	return w.result(s.conf.Worker.TunnelOrders(r.Context(), body))
}

func (s *Server) answerTunnel(w *response, r *http.Request) error {
	if err := cmp.Or(noQuery(r), wantsTunnel(r)); err != nil {
		return err
	}
	conn, err := s.conf.Worker.AnswerTunnel(r.Context(), r.PathValue("id"))
	if err != nil {
		return err
	}
	return s.connect(w, r, conn)
}

// connect hijacks the request's connection and relays data between it and the "other" connection, until either side
// closes, the server stops or the credential is revoked.
func (s *Server) connect(w *response, r *http.Request, other io.ReadWriteCloser) error {
	defer other.Close()
	w.awaitStandby()
	conn, buffered, err := w.rc.Hijack()
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "cannot upgrade this connection to a tunnel: %v", err).WithHint("use HTTP/1.1")
	}
	defer conn.Close()
	w.status = http.StatusSwitchingProtocols
	_ = conn.SetDeadline(time.Time{}) // clear the HTTP server's request deadlines
	header := w.Header().Clone()
	header.Set("Connection", "Upgrade")
	header.Set("Upgrade", service.UpgradeTunnel)
	fmt.Fprintf(buffered, "HTTP/1.1 101 Switching Protocols\r\n")
	_ = header.Write(buffered)
	fmt.Fprint(buffered, "\r\n")
	if err := buffered.Flush(); err != nil {
		return nil // the client is gone
	}
	shut := func() { conn.Close(); other.Close() }
	defer context.AfterFunc(r.Context(), shut)()
	idle := time.AfterFunc(tunnelIdle, shut)
	defer idle.Stop()
	back := make(chan struct{})
	go func() {
		defer close(back)
		defer shut()
		tunnel.Copy(conn, &idleReader{other, idle}) // the tunnel's endpoints detect failures themselves
	}()
	tunnel.Copy(other, &idleReader{buffered, idle})
	shut()
	<-back
	return nil
}

// idleReader resets a tunnel's idle timer after each read.
type idleReader struct {
	io.Reader
	idle *time.Timer
}

// Read resets the idle timer whenever data arrives.
func (l *idleReader) Read(p []byte) (int, error) {
	n, err := l.Reader.Read(p)
	if n > 0 {
		l.idle.Reset(tunnelIdle)
	}
	return n, err
}
