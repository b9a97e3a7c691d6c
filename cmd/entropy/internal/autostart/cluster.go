//go:build linux && cgo

package autostart

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/actors/worker/guards"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
)

// flags keep the cluster off the network and off the default ports.
const flags = "--listen 127.0.0.1:0 --nats-listen 127.0.0.1:0 --no-gossip --no-discovery --log-level warn"

// markerFile holds the URL of the last automatic start. Another URL in the data directory shows that the user has since
// started the cluster with flags of their own.
const markerFile = connect.AutostartDir + "/url"

// Resume starts the account's private cluster again, if it has one that has stopped.
func Resume(ctx context.Context, a *cli.App) error {
	if read(filepath.Join(a.DataDir(), markerFile)) == "" {
		return nil
	}
	return Cluster(ctx, a)
}

// Cluster is like [Resume], but also creates a private cluster if the account has never had a cluster.
// Both do nothing if another cluster is configured, even an unreachable one.
func Cluster(ctx context.Context, a *cli.App) error {
	data := a.DataDir()
	marker := filepath.Join(data, markerFile)
	if configured(a.Finder()) || (used(data) || hasService(a.Finder())) && !exists(marker) {
		return nil
	}
	if !exists(marker) && dirid.OnNetwork(data) {
		return cli.Usagef("cannot start a private cluster in %s: its databases are not safe on a network or FUSE file system", cli.Printable(data)).
			WithHint("log in to your lab's cluster with entropy login, or export XDG_STATE_HOME in your shell profile as a directory on a local disk")
	}
	lock, err := openLocked(marker)
	if err != nil {
		return fmt.Errorf("start a private cluster: %w", err)
	}
	defer lock.Close()
	published := filepath.Join(data, connect.URLFile)
	if url := read(published); url != "" && (url != read(marker) || !refuses(ctx, url)) || hasService(a.Finder()) {
		return nil
	}
	pid, err := start(data)
	err = cmp.Or(err, os.WriteFile(marker, []byte(read(published)), 0o600)) // a failed start may have published a URL too
	if err != nil {
		return fmt.Errorf("start a private cluster: %w", err)
	}
	a.Notef("started a private cluster in the background, with its data in %s; stop it with: kill %d", cli.Printable(data), pid)
	a.Notef("logging out of the desktop ends that cluster and its jobs; for one that keeps running, use: entropy service install")
	return nil
}

// configured reports whether flags, variables or a login name a cluster.
func configured(f *connect.Finder) bool {
	named := cmp.Or(f.Server, f.TokenFile, f.Getenv("ENTROPY_SERVER"), f.Getenv("ENTROPY_TOKEN"), f.Getenv("ENTROPY_TOKEN_FILE"), f.Getenv("ENTROPY_JOB_ID"))
	return named != "" || !filepath.IsAbs(f.DataDir()) || exists(filepath.Dir(f.LoginFile())) // the directory outlasts a logout
}

func hasService(f *connect.Finder) bool {
	dir, err := f.ControlDir()
	return err != nil || dir != f.DataDir() || f.ServiceAdvice() != ""
}

// used reports whether a control plane or a worker has run in a data directory.
func used(data string) bool {
	return slices.ContainsFunc([]string{fabric.JournalFile, connect.AdminTokenFile, connect.URLFile, "worker"},
		func(name string) bool { return exists(filepath.Join(data, name)) })
}

func exists(file string) bool {
	_, err := os.Lstat(file)
	return !errors.Is(err, fs.ErrNotExist)
}

func read(file string) string {
	text, _ := os.ReadFile(file) // a missing file counts as empty
	return strings.TrimSpace(string(text))
}

// openLocked creates a file if necessary, and waits for its lock.
func openLocked(file string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(file, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// refuses reports whether nothing listens at a control plane's URL.
func refuses(ctx context.Context, url string) bool {
	_, address, _ := strings.Cut(url, "://")
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

// keepJobAccounts records root's usual defaults in a new worker's directory. Otherwise a later entropy up, which may
// serve other users, would continue to run jobs as root.
func keepJobAccounts(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	_, err := guards.Open(dir, guards.Guards{Limits: true, RunAs: worker.RunAsJob})
	return err
}

// start runs entropy up in a session of its own, and waits until its worker has registered.
func start(data string) (pid int, err error) {
	args := append([]string{"up", "--data", data}, strings.Fields(flags)...)
	self, err := os.Executable()
	if err == nil && os.Geteuid() == 0 {
		args = append(args, "--run-as", worker.RunAsWorker) // root's jobs run under its own account, like any other user's
		err = keepJobAccounts(filepath.Join(data, "worker"))
	}
	if err != nil {
		return 0, err
	}
	log, err := os.OpenFile(filepath.Join(data, connect.AutostartDir, "log"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC|os.O_APPEND, 0o600)
	if err != nil {
		return 0, err
	}
	defer log.Close()
	up := exec.Command(self, args...)
	up.Dir, up.Stderr, up.SysProcAttr = "/", log, &syscall.SysProcAttr{Setsid: true}
	greeting, err := up.StdoutPipe()
	if err == nil {
		err = up.Start()
	}
	if err != nil {
		return 0, err
	}
	if _, err := bufio.NewReader(greeting).ReadString('\n'); err != nil {
		err = up.Wait()
		_, cause, _ := strings.Cut("\n"+read(log.Name()), "\nentropy: ")
		cause, _, _ = strings.Cut(cause, "\n")
		return 0, fmt.Errorf("%s; see %s", cmp.Or(cause, fmt.Sprint(err)), log.Name())
	}
	return up.Process.Pid, nil
}
