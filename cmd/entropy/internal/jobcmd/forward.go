package jobcmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/internal/tunnel"
)

const forwardLong = `Forward a local TCP port to a job, for example to open a notebook that the job serves.
The command listens on 127.0.0.1 and forwards each connection to the same port on the
worker's loopback address. Traffic uses the worker's connection to the control plane, so
the worker does not have to be reachable from this machine.

LOCAL:PORT listens on a different local port; LOCAL 0 picks a free one. The command waits
for the job to start, and exits when the job ends or on Ctrl-C.` + cli.RefsHelp

const forwardExample = `  JOB=$(entropy submit --gpus 1 -- jupyter lab --no-browser --port 8888)
  entropy forward $JOB 8888        # then open the address that entropy logs $JOB shows
  entropy forward $JOB 9000:6006   # the job's port 6006 becomes http://127.0.0.1:9000`

func forwardCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "forward JOB [LOCAL:]PORT…",
		Short:   "Forward local ports to a running job",
		Long:    forwardLong,
		Example: forwardExample,
		Args:    cli.Argument(2, -1, "a job ID or a port"),
	}
	return a.Command(c, func(ctx context.Context, args []string) error { return forward(ctx, a, args[0], args[1:]) })
}

// portPair is a local port and the job's port that it forwards to.
type portPair struct{ local, remote int }

// parsePorts parses PORT or LOCAL:PORT.
func parsePorts(s string) (portPair, error) {
	here, there, two := strings.Cut(s, ":")
	if !two {
		there = here
	}
	local, err1 := strconv.Atoi(here)
	remote, err2 := strconv.Atoi(there)
	if err1 != nil || err2 != nil || local < 0 || local > 65535 || remote < 1 || remote > 65535 {
		return portPair{}, cli.Usagef("invalid port %q", s).WithHint("write 8888, or 9000:8888 to listen on local port 9000")
	}
	return portPair{local, remote}, nil
}

func forward(ctx context.Context, a *cli.App, job string, ports []string) (err error) {
	pairs := make([]portPair, len(ports))
	for i, p := range ports {
		if pairs[i], err = parsePorts(p); err != nil {
			return err
		}
	}
	service, id, err := cli.ConnectJob(ctx, a, job)
	if err != nil {
		return err
	}
	f := &forwarder{a: a, service: service, id: id, ref: string(id)}
	if err := f.awaitStart(ctx); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for _, p := range pairs {
		if err := f.listen(ctx, p); err != nil {
			return err
		}
	}
	return f.awaitEnd(ctx)
}

// forwarder forwards TCP connections to one job.
type forwarder struct {
	a        *cli.App
	service  cli.Client
	id       entropy.JobID
	ref      string   // job reference for messages
	reported sync.Map // errors already printed, since browsers retry constantly
}

// awaitStart blocks until the job is running. It prints a note once if it has to wait.
func (f *forwarder) awaitStart(ctx context.Context) error {
	p := f.a.NewPatience(cli.SendPatience)
	for said := false; ; said = true {
		var j *entropy.Job
		err := p.Do(ctx, func() (err error) {
			if said {
				_, err = f.service.Wait(ctx, []entropy.JobID{f.id}, time.Second)
			}
			if err == nil {
				j, err = f.service.Job(ctx, f.id)
			}
			return err
		})
		if err != nil {
			return err
		}
		switch f.ref = cli.JobRef(j); {
		case j.Array != nil:
			return cli.Usagef("%s is an array", f.ref).WithHint("specify one of its members, such as %s.%d", f.ref, j.Array.First)
		case j.State.Terminal():
			return entropy.Errorf(entropy.CodeConflict, "job %s has ended: %s", f.ref, EndOf(j))
		case j.State == entropy.Running:
			return nil
		case !said:
			f.a.Notef("job %s is %s; waiting for it to start (see why: entropy explain %s)", f.ref, j.State, f.ref)
		}
	}
}

// awaitEnd blocks until the job has ended.
func (f *forwarder) awaitEnd(ctx context.Context) error {
	r := &runner{a: f.a, service: f.service, id: f.id}
	j, err := r.await(ctx)
	if err == nil {
		f.a.Notef("job %s has ended: %s", f.ref, EndOf(j))
	}
	return err
}

// listen opens a local port and forwards its connections in the background until ctx is canceled.
func (f *forwarder) listen(ctx context.Context, p portPair) error {
	l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(p.local)))
	if err != nil {
		return entropy.Errorf(entropy.CodeConflict, "cannot listen on local port %d: %v", p.local, err).
			WithHint("choose another local port: entropy forward %s %d:%d", f.ref, (p.local+1)%65536, p.remote)
	}
	context.AfterFunc(ctx, func() { l.Close() })
	if err := f.a.Printf("http://%s forwards to port %d of job %s\n", l.Addr(), p.remote, f.ref); err != nil {
		return err
	}
	go func() {
		for {
			conn, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil { // a temporary error, such as too many open files
				time.Sleep(retry.FirstPause)
				continue
			}
			go f.forwardConn(ctx, conn, p.remote)
		}
	}()
	return nil
}

// forwardConn forwards one connection to the job.
func (f *forwarder) forwardConn(ctx context.Context, conn net.Conn, port int) {
	defer conn.Close()
	far, err := f.service.OpenTunnel(ctx, jobs.TunnelRequest{JobID: f.id, Port: port})
	if err == nil {
		defer context.AfterFunc(ctx, func() { far.Close() })()
		err = tunnel.Carry(far, conn)
		if _, refused := errors.AsType[*tunnel.Refusal](err); !refused {
			return // one side closed the connection, as browsers often do
		}
	}
	if ctx.Err() != nil {
		return
	}
	message, hint := cli.Describe(err)
	if _, again := f.reported.LoadOrStore(message, true); again {
		return
	}
	f.a.Notef("%s", message)
	if hint != "" {
		fmt.Fprintf(f.a.Stderr, "  next: %s\n", hint)
	}
}
