package main

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// shellLab is the lab for plain shell tools, which need no servers.
type shellLab struct{}

func (shellLab) start(context.Context, string) error { return nil }
func (shellLab) environment() []string               { return os.Environ() }
func (shellLab) stop()                               {}

// servers are the processes of a lab, and the environment of its scripts.
type servers struct {
	running []*server
	env     []string
}

func (s *servers) environment() []string { return s.env }

// add starts the server given by argv, and then repeats the shell script "ready" until it succeeds.
func (s *servers) add(ctx context.Context, dir, ready string, argv ...string) error {
	one, err := serve(ctx, filepath.Join(dir, strconv.Itoa(len(s.running))+".log"), func() error {
		_, err := shell(ctx, dir, s.env, ready)
		return err
	}, argv[0], argv[1:]...)
	if err == nil {
		s.running = append(s.running, one)
	}
	return err
}

func (s *servers) stop() {
	for _, one := range slices.Backward(s.running) {
		one.stop()
	}
}

// freeAddresses returns loopback addresses that nobody listens on.
func freeAddresses(n int) (all []string, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close() //nolint:errcheck // it only held the port
		all = append(all, l.Addr().String())
	}
	return all, nil
}

// slowFlushes is a command prefix that adds 10 ms to each disk flush of a command and its children.
const slowFlushes = "strace -f --seccomp-bpf -qq -o /dev/null -e signal=none -e trace=fsync,fdatasync,syncfs -e inject=fsync,fdatasync,syncfs:delay_exit=10000"

// asService gives a worker the privileges of the installed service. The path is relative to this package's directory.
const asService = "../scripts/as-service"

// entropyLab is a control plane and a worker with the settings of a new installation.
type entropyLab struct {
	servers
	program      string
	variables    []string // for the servers
	far          bool     // add 10 ms to each disk flush in both processes, and 20 ms to the worker's calls
	defaultSlots bool     // the worker chooses its number of slots

	address string
	link    net.Listener
}

func (l *entropyLab) start(ctx context.Context, dir string) error {
	at, err := freeAddresses(3)
	if err == nil {
		err = os.Chmod(dir, 0o755) //nolint:gosec // jobs that run by their own accounts have their directories here
	}
	if err != nil {
		return err
	}
	control, server, argv := filepath.Join(dir, "control"), at[0], append([]string{"env", "HOME=" + dir}, l.variables...)
	l.address = at[0]
	l.env = append(os.Environ(), "E="+l.program, "HOME="+dir, "ENTROPY_SERVER=http://"+server, "ENTROPY_TOKEN_FILE="+filepath.Join(control, "admin.token"))
	if l.far {
		argv = append(strings.Fields(slowFlushes), argv...)
		if l.link, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			return err
		}
		go relay(l.link, server, 10*time.Millisecond)
		server = l.link.Addr().String()
	}
	err = l.add(ctx, dir, "curl -fs $ENTROPY_SERVER/readyz",
		slices.Concat(argv, []string{l.program, "control", "--data", control, "--listen", at[0],
			"--gossip-listen", at[1], "--nats-listen", at[2], "--no-discovery"})...)
	if err != nil {
		return err
	}
	argv = append(argv, asService, l.program, "worker", "--data", filepath.Join(dir, "worker"),
		"--server", "http://"+server, "--token-file", filepath.Join(control, "worker.token"))
	if !l.defaultSlots {
		argv = append(argv, "--slots", strconv.Itoa(slots))
	}
	return l.add(ctx, dir, "$E submit --wait --wait-timeout 20s -- true", argv...)
}

func (l *entropyLab) stop() {
	l.servers.stop()
	if l.link != nil {
		_ = l.link.Close()
	}
}

// relay passes connections on to an address, with a delay in each direction.
func relay(l net.Listener, to string, delay time.Duration) {
	for {
		near, err := l.Accept()
		if err != nil {
			return
		}
		far, err := net.Dial("tcp", to)
		if err != nil {
			_ = near.Close()
			continue
		}
		go copyLate(far, near, delay)
		go copyLate(near, far, delay)
	}
}

// copyLate copies a stream and delays each chunk. The delays overlap, like network latency.
func copyLate(to io.WriteCloser, from io.Reader, delay time.Duration) {
	type piece struct {
		data []byte
		due  time.Time
	}
	pieces := make(chan piece, 1024)
	go func() {
		defer close(pieces)
		for buf := make([]byte, 64<<10); ; {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			pieces <- piece{slices.Clone(buf[:n]), time.Now().Add(delay)}
		}
	}()
	for p := range pieces {
		time.Sleep(time.Until(p.due))
		_, _ = to.Write(p.data) // the other direction notices a closed connection
	}
	_ = to.Close()
}

// daskLab is a Dask scheduler and one worker with a thread for each slot.
type daskLab struct{ servers }

func (l *daskLab) start(ctx context.Context, dir string) error {
	const python = "/usr/bin/python3" // the interpreter that sees Debian's Python packages
	at, err := freeAddresses(1)
	if err != nil {
		return err
	}
	_, port, _ := net.SplitHostPort(at[0]) // cannot fail for a listener's address
	l.env = append(os.Environ(), "DASK_PYTHON="+python, "DASK_SCHEDULER="+at[0])
	return l.add(ctx, dir, "N=4; export N; true </dev/tcp/127.0.0.1/"+port+"; "+daskArray+"true", python, "-c", `
import distributed, sys, threading
cluster = distributed.LocalCluster(host="127.0.0.1", scheduler_port=int(sys.argv[1]), dashboard_address="127.0.0.1:0",
    n_workers=1, threads_per_worker=int(sys.argv[2]), local_directory=sys.argv[3])
threading.Event().wait()`, port, strconv.Itoa(slots), dir)
}
