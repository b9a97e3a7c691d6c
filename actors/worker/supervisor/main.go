package supervisor

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/guest"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// DefaultIdleExit is how long a supervisor waits for an agent with nothing to do:
// long enough for one that is restarted.
const DefaultIdleExit = 10 * time.Second

// lockPatience is how long a supervisor waits for one before it to leave.
const lockPatience = 10 * time.Second

const readyLine = "ready\n"

// Marker is the variable that a supervisor process finds in its environment. It tells
// a program that was started to be one from a program that was started by a person.
const Marker = "ENTROPY_SUPERVISOR"

// Wanted reports whether this process was started to be a supervisor.
func Wanted() bool { return os.Getenv(Marker) != "" }

// killPatience bounds the wait for a process that was killed.
const killPatience = 5 * time.Second

// Main is the supervisor process. Its arguments are flags; it returns the exit
// code. It says "ready" on standard output once it serves, or why it cannot.
func Main(args []string) int {
	if len(args) > 0 && args[0] == guest.Argument {
		_ = os.Unsetenv(Marker) // what it starts is no supervisor
		return guest.Main(args[1:])
	}
	if err := mainErr(args); err != nil {
		fmt.Fprintln(os.Stdout, "entropy supervisor:", err)
		return 1
	}
	return 0
}

func mainErr(args []string) error {
	flags := flag.NewFlagSet("supervisor", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	state := flags.String("state", "", "state directory of the worker")
	version := flags.String("release", "", "release of the worker that starts the supervisor")
	keeps := flags.String("keep", "", "stop this supervisor's containers when standard input closes")
	fosters := flags.Bool("foster", false, "start jobs for the supervisor connected to standard input")
	tries := flags.Int("try", -1, "report this process's limits, and allocate this many bytes of memory")
	idleExit := flags.Duration("idle-exit", DefaultIdleExit, "exit after this long without an agent or jobs")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *state == "" || flags.NArg() > 0 || *idleExit <= 0 {
		return errors.New("usage: supervisor --state DIR [--idle-exit D]; it is started by the worker")
	}
	if *tries >= 0 {
		return subject(*tries)
	}
	// Caught and left lying, not ignored: jobs would inherit that.
	signal.Notify(make(chan os.Signal, 1), unix.SIGHUP, unix.SIGINT, unix.SIGPIPE)
	term := make(chan os.Signal, 1)
	signal.Notify(term, unix.SIGTERM)
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	system.ReserveThreads()
	if *fosters {
		return foster()
	}
	if *keeps != "" {
		signal.Reset(unix.SIGTERM)
		return keep(*state, *keeps, os.Stdin, log)
	}
	system.PaceCollector(os.Getenv)                                // a supervisor never reaches the main function of its program
	self := slices.Clone(os.Args[:max(len(os.Args)-len(args), 1)]) // this program, and what led it here
	return serve(*state, *version, *idleExit, self, term, log)
}

// serve holds the state directory and serves agents until it is told to end.
func serve(state, version string, idleExit time.Duration, self []string, term <-chan os.Signal, log *slog.Logger) error {
	lock, err := awaitLock(filepath.Join(state, "supervisor.lock"))
	if err != nil {
		return err
	}
	defer lock.Close()
	e, err := OpenEngine(state, log)
	if err != nil {
		return err
	}
	e.boxes.keeper.command, e.parent.command = self, self
	l, err := listen(state)
	if err != nil {
		return fmt.Errorf("open the supervisor's socket: %w", err)
	}
	s := newServer(e, l, idleExit, log)
	s.version = version
	served := make(chan error, 1)
	go func() { served <- s.serve() }()
	go s.minds(os.Stdin)
	fmt.Print(readyLine)
	log.Info("supervisor serves", slog.Int("pid", os.Getpid()), slog.String("spool", e.spool.ID()))
	select {
	case err = <-served:
	case <-s.stop:
	case <-term:
		log.Warn("received SIGTERM; stopping all jobs on this worker")
		err = e.StopAll(context.Background())
	}
	s.close()
	return errors.Join(err, e.Close())
}

// awaitLock takes a lock that another supervisor may be about to give back.
func awaitLock(path string) (io.Closer, error) {
	for end := time.Now().Add(lockPatience); ; time.Sleep(10 * time.Millisecond) {
		lock, err := Lock(path)
		if entropy.ErrorCode(err) != entropy.CodeConflict || time.Now().After(end) {
			return lock, err
		}
	}
}

// Lock takes the lock file at path for this process, until it is closed or the
// process ends. CodeConflict when another process holds it.
func Lock(path string) (io.Closer, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		holder, _ := io.ReadAll(io.LimitReader(f, 20))
		f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, entropy.Errorf(entropy.CodeConflict, "%s is locked by process %s", path, strings.TrimSpace(string(holder))).
				WithHint("only one worker can use a data directory; stop the other one or choose another --data")
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	if err := f.Truncate(0); err == nil {
		_, _ = f.WriteAt(fmt.Appendf(nil, "%d\n", os.Getpid()), 0) // for people only
	}
	return f, nil
}

// Spawn starts a supervisor for a state directory and connects to it. It is its own
// session and outlives the caller, but not before it was connected to: if Spawn
// fails, or the caller dies in it, the new supervisor ends.
func Spawn(ctx context.Context, command []string, state, version string, idleExit time.Duration) (*Client, error) {
	program, err := exec.LookPath(command[0])
	if err == nil {
		program, err = filepath.Abs(program)
	}
	if err != nil {
		return nil, fmt.Errorf("find the supervisor's program: %w", err)
	}
	logFile, err := openLog(filepath.Join(state, "supervisor.log"))
	if err != nil {
		return nil, err
	}
	defer logFile.Close()
	args := append(append([]string{}, command[1:]...), "--state", state, "--release", version, "--idle-exit", idleExit.String())
	system.CloseOnExec()
	cmd := exec.Command(program, args...)
	cmd.Dir = state // it must not keep another file system busy
	cmd.Env = append(os.Environ(), Marker+"=1")
	cmd.Stderr = logFile
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	leash, err := cmd.StdinPipe() // see server.minds
	if err != nil {
		return nil, err
	}
	defer leash.Close()
	said, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer said.Close()
	cmd.Stdout = w
	err = cmd.Start()
	w.Close()
	if err != nil {
		return nil, fmt.Errorf("start the supervisor: %w", err)
	}
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait() // reaps it if it ends before this process does
		close(ended)
	}()
	var c *Client
	if err = awaitReady(ctx, said); err == nil {
		c, err = Dial(ctx, state)
	}
	if err != nil {
		_ = cmd.Process.Kill() // it runs nothing yet
		select {
		case <-ended:
		case <-time.After(killPatience):
		}
	}
	return c, err
}

// awaitReady reads what a new supervisor says about itself.
func awaitReady(ctx context.Context, r *os.File) error {
	stop := context.AfterFunc(ctx, func() { r.Close() })
	defer stop()
	b := make([]byte, 0, 4096)
	for len(b) < cap(b) {
		n, err := r.Read(b[len(b):cap(b)])
		b = b[:len(b)+n]
		if strings.HasPrefix(string(b), readyLine) {
			return nil
		}
		if err != nil {
			break
		}
	}
	if ctx.Err() != nil {
		return fmt.Errorf("the supervisor did not become ready: %w", ctx.Err())
	}
	return fmt.Errorf("the supervisor did not start: %s", strings.TrimSpace(string(b)))
}

// openLog opens the supervisor's own log, which begins anew when it is large.
func openLog(path string) (*os.File, error) {
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	if fi, err := os.Stat(path); err == nil && fi.Size() > 8<<20 {
		flags |= os.O_TRUNC
	}
	return os.OpenFile(path, flags, 0o600)
}
