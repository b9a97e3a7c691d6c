package worker

import (
	"context"
	"io"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

const (
	// maxTunnels limits the number of concurrent tunnels to this worker.
	maxTunnels = 256
	// clientGrace is how long a job waits for its disconnected client. It counts only while the control plane is
	// reachable, because the client cannot reconnect otherwise.
	clientGrace = 2 * time.Minute
	// downloadReportInterval is how often a waiting client is sent the progress of its job's download.
	downloadReportInterval = 500 * time.Millisecond
)

// tunnels polls the control plane for tunnel requests and opens a connection for each. Each poll also reports the
// jobs that their clients have abandoned.
func (s *session) tunnels() {
	if s.n.exec == nil {
		return
	}
	room := make(chan struct{}, maxTunnels)
	wait, since := newBackoff(), time.Now()
	for s.awaitPoll(s.polls.tunnels) {
		ctx, cancel := context.WithTimeout(s.ctx, longPoll+pollSlack)
		reply, err := s.n.conf.Service.TunnelOrders(ctx, jobs.TunnelPoll{Wait: entropy.Duration(longPoll), Abandoned: s.abandoned(ctx, since)})
		cancel()
		if s.ctx.Err() != nil {
			return
		}
		if err != nil {
			s.endIfStale(err)
			s.n.logCallError("cannot open tunnels", err)
			wait.Wait(s.ctx)
			since = time.Now()
			continue
		}
		wait.Reset()
		s.n.noteContact()
		for _, o := range reply.Orders {
			if o.Probe != nil { // keep polling: the next probe may come when there is no open claim to wake the worker
				s.polls.wake()
			}
			select {
			case room <- struct{}{}:
				s.work.Go(func() {
					defer func() { <-room }()
					s.tunnel(o)
				})
			default:
				s.n.log.Warn("too many tunnels; refusing a new one", slog.Int("limit", maxTunnels))
			}
		}
	}
}

// abandoned returns the interactive jobs whose clients have been disconnected for at least clientGrace. The since
// argument is the time from which the control plane has been continuously reachable.
func (s *session) abandoned(ctx context.Context, since time.Time) []entropy.Held {
	if time.Since(since) < clientGrace {
		return nil
	}
	var list []entropy.Held
	for _, l := range s.n.exec.unattended(ctx) {
		if l.For >= clientGrace && len(list) < entropy.MaxBatch {
			list = append(list, l.Held)
		}
	}
	return list
}

// tunnel carries one tunnel until either side ends.
func (s *session) tunnel(o jobs.TunnelOrder) {
	ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
	defer cancel()
	conn, err := s.n.conf.Service.AnswerTunnel(ctx, o.ID)
	if err != nil {
		if s.ctx.Err() == nil && entropy.ErrorCode(err) != entropy.CodeNotFound { // NotFound means that the client has given up
			s.n.logCallError("a tunnel could not be opened", err)
		}
		return
	}
	defer context.AfterFunc(s.ctx, func() { conn.Close() })()
	if o.Probe != nil {
		s.n.answerProbe(conn, o.Probe)
		return
	}
	if o.Signal != "" {
		s.n.answerSignal(ctx, conn, &o)
		return
	}
	switch {
	case o.Exec != nil:
		err = s.n.execInJob(ctx, conn, &o)
	case o.Port != 0:
		err = s.n.forward(ctx, conn, &o)
	default:
		if err = s.n.awaitInputs(conn, o.AssignmentID); err == nil {
			err = s.n.exec.attach(s.ctx, conn, o.AssignmentID)
		}
	}
	if err != nil {
		tunnel.Fail(conn, err)
	}
}

// awaitInputs waits until an assignment's inputs have been downloaded, however long that takes, because the job has no
// console before. It sends the client the progress, and returns an error if the connection or the attempt has ended.
func (n *Node) awaitInputs(client io.Writer, id entropy.AssignmentID) error {
	f := n.fetches.find(id)
	if f == nil {
		return nil
	}
	tick := time.NewTicker(downloadReportInterval)
	defer tick.Stop()
	for {
		select {
		case <-f.done:
			if f.halt.why != "" {
				return entropy.Errorf(entropy.CodeNotFound, "the attempt did not start: %s", f.halt.why)
			}
			return nil
		case <-tick.C:
		}
		done, total := f.meter.Bytes()
		if err := tunnel.ReportDownload(client, tunnel.Download{Worker: string(n.conf.Name), Done: done, Total: total}); err != nil {
			return err
		}
	}
}

// attach connects a tunnel to a job's console. It returns an error only if it cannot establish the connection.
func (r *remote) attach(ctx context.Context, conn io.ReadWriteCloser, id entropy.AssignmentID) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := r.connected(ctx); err != nil {
		return err
	}
	job, err := supervisor.Attach(ctx, r.conf.DataDir, id)
	if err != nil {
		return err
	}
	splice(conn, job)
	return nil
}

// execInJob connects a tunnel to a new command beside a job. It returns an error only if it cannot establish the connection.
func (n *Node) execInJob(ctx context.Context, conn io.ReadWriteCloser, o *jobs.TunnelOrder) (err error) {
	allowlist := n.conf.Allow
	if allowlist != "" {
		if allowlist, err = filepath.Abs(allowlist); err != nil {
			return err
		}
	}
	command, err := supervisor.Exec(ctx, n.exec.conf.DataDir, o, allowlist)
	if err == nil {
		splice(conn, command)
	}
	return err
}

// splice copies in both directions until either connection ends, and closes both.
func splice(conn, job io.ReadWriteCloser) {
	back := make(chan struct{})
	go func() {
		defer close(back)
		tunnel.Copy(conn, job)
		conn.Close()
	}()
	tunnel.Copy(job, conn)
	job.Close()
	<-back
}

// unattended returns the interactive jobs that have no client connected.
func (r *remote) unattended(ctx context.Context) []supervisor.Lonely {
	c, err := r.connected(ctx)
	if err != nil {
		return nil
	}
	list, err := c.Lonely(ctx)
	if err != nil {
		r.conf.Logger.Debug("the supervisor did not say whose clients are gone", slog.Any("error", err))
	}
	return list
}
