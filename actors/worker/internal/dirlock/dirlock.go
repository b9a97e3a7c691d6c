// Package dirlock keeps two copies of a batch job from running in one shared directory.
//
// The lock is a file whose holder touches it every second. A lock of the kernel would not do: NFSv3 keeps that
// of a dead host until the host returns, NFSv4 for 90 s or more, and with the mount option nolock other hosts do
// not see it; see fcntl(2) and nfs(5). This one needs only exclusive creation, and that opening a file fetches
// its attributes (close-to-open consistency). It compares no clocks of two hosts.
//
// Most jobs have the file only once their lease has been in doubt, because tar, git clone and the like notice it.
// It is the .gitignore of a directory of its own, so that Git neither shows, commits nor stashes it.
package dirlock

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	touchInterval = time.Second
	pollInterval  = 200 * time.Millisecond
	// probeTime is long enough to see a touch, also where file times have whole seconds.
	probeTime = 3 * time.Second
	// staleAfter is how long Acquire watches an untouched lock before it breaks it.
	staleAfter = 7 * time.Second
	// MaxSilence is how long a holder may go without a renewal before it shows its lock. It is less than a
	// replacement looks for that, which is probeTime and then staleAfter.
	MaxSilence = 7 * time.Second
	maxContent = 512
)

// Lock is one attempt's view of its job's lock.
type Lock struct {
	path    string
	content string   // a line for people, the assignment, and a pattern for Git
	awaited []string // the locks of dependencies, which may have ended on a worker that was lost
	as      runas.Account

	afterLoss bool // the attempt before may still run, so a missing file proves nothing yet
	always    bool // the file is there from the start

	// Tests replace these.
	now   func() time.Duration
	touch func() error
}

// For returns the lock of an assignment, or nil if it needs none. A job shares its lock with its retry,
// a singleton with the singletons of its name, and a member of an array with the others if they take turns.
func For(a *entropy.Assignment, worker entropy.WorkerID, as runas.Account) *Lock {
	s := &a.Spec
	if s.Batch == nil || s.Cwd == "" || a.Rank > 0 || workspace.Enclosing(s.Cwd) != "" {
		return nil
	}
	own := string(cmp.Or(s.RetryOf, a.JobID))
	key := own
	if slurm.IsSingleton(s.Batch.Variables) {
		key = fmt.Sprintf("%q %q %q", s.Tenant, s.Batch.User, s.Name)
	} else if s.Array != nil && s.Array.MaxRunning == 1 {
		key = string(s.Array.Of)
	} else if s.Disconnect.Worker == entropy.DisconnectStop && len(s.After) == 0 { // it ends with its lease
		return nil
	}
	path, awaited := pathOf(s.Cwd, key), []string(nil)
	for _, d := range s.After {
		if d.On == entropy.OnEnd || d.On == entropy.OnFailure {
			awaited = append(awaited, pathOf(s.Cwd, string(d.Job)))
		}
	}
	return &Lock{path: path, awaited: awaited, as: as, now: boottime.Now, afterLoss: a.AfterLoss, always: a.AfterLoss || key != own,
		content: fmt.Sprintf("attempt %d of job %d on worker %s\n%s\n*\n", a.Attempt, a.Number, worker, a.AssignmentID),
		touch:   func() error { return unix.UtimesNanoAt(unix.AT_FDCWD, path, nil, unix.AT_SYMLINK_NOFOLLOW) }}
}

func pathOf(dir, key string) string {
	return filepath.Join(dir, fmt.Sprintf("%s%.8x", slurm.LockPrefix, sha256.Sum256([]byte(key))), ".gitignore")
}

// state is what a look at the file shows.
type state struct {
	content string
	touched int64
}

// holder returns the line for people. Anyone who can write to the directory may have written it.
func (s state) holder() string {
	line, _, _ := strings.Cut(s.content, "\n")
	if line == "" || strings.ContainsFunc(line, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "another attempt"
	}
	return line
}

func (l *Lock) read() (s state, err error) {
	err = l.as.Do(func() error {
		f, err := os.OpenFile(l.path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil || !info.Mode().IsRegular() {
			return cmp.Or(err, fmt.Errorf("%s is not a regular file", l.path))
		}
		content, err := io.ReadAll(io.LimitReader(f, maxContent))
		s = state{string(content), info.ModTime().UnixNano()}
		return err
	})
	return s, err
}

// gone reports whether an error means that the file was removed, here or by another NFS client.
func gone(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESTALE) }

// refresh makes an NFS client forget that the file did not exist.
func (l *Lock) refresh() {
	_ = l.as.Do(func() error { // the next read reports a problem
		for _, name := range []string{filepath.Dir(filepath.Dir(l.path)), filepath.Dir(l.path)} {
			dir, err := os.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY, 0)
			if err != nil {
				return err
			}
			dir.Close()
		}
		return nil
	})
}

func (l *Lock) create() error {
	return l.as.Do(func() error {
		if err := l.makeDir(); err != nil {
			return err
		}
		f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err != nil {
			return err
		}
		_ = f.Chmod(0o644) // the next attempt may have another account; some file systems have no modes
		_, err = f.WriteString(l.content)
		if err = errors.Join(err, f.Close()); err != nil {
			_ = os.Remove(l.path) // otherwise it goes stale
		}
		return err
	})
}

// makeDir creates the lock's directory, which is as writable as the job's.
func (l *Lock) makeDir() error {
	dir := filepath.Dir(l.path)
	outer, err := os.Stat(filepath.Dir(dir))
	if err == nil {
		err = os.Mkdir(dir, 0o755)
	}
	if err == nil {
		if f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0); err == nil {
			_ = f.Chmod(outer.Mode().Perm() | 0o755) // some file systems have no modes
			f.Close()
		}
	} else if errors.Is(err, fs.ErrExist) {
		if info, err := os.Lstat(dir); err == nil && !info.IsDir() { // a link could lead to a .gitignore of the user's
			return fmt.Errorf("%s is not a directory", dir)
		}
		return nil
	}
	return err
}

func (l *Lock) remove() error {
	return l.as.Do(func() error {
		if info, err := os.Lstat(filepath.Dir(l.path)); err != nil || !info.IsDir() { // a link could lead to a .gitignore of the user's
			return cmp.Or(err, error(unix.ENOTDIR))
		}
		err := os.Remove(l.path)
		_ = unix.Rmdir(filepath.Dir(l.path)) // the next holder may have it already
		return err
	})
}

// watch returns the holder as soon as the file changes or appears, or "" if it does not within d. Unless it
// is patient, a missing file ends it at once. It counts looks, so a file server's outage is left out.
func (l *Lock) watch(ctx context.Context, d time.Duration, patient bool) (holder string, err error) {
	l.refresh()
	last, err := l.read()
	for patient = patient || err == nil; d > 0 && (err == nil || gone(err) && patient); d -= pollInterval {
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return "", err
		}
		if err != nil { // the holder may have cleaned its directory
			l.refresh()
		}
		var next state
		if next, err = l.read(); err == nil && next != last {
			return next.holder(), nil
		}
		last = next
	}
	return "", err
}

// Holder describes a live attempt that holds the lock or that of a dependency, or returns "" if none shows within
// probeTime. It returns when ctx ends, even if the file system hangs.
func (l *Lock) Holder(ctx context.Context) string {
	found := make(chan string, 1)
	go func() {
		holder, _ := l.watch(ctx, probeTime, l.afterLoss) // Acquire reports a problem
		for i := 0; i < len(l.awaited) && holder == ""; i++ {
			holder, _ = (&Lock{path: l.awaited[i], as: l.as}).watch(ctx, probeTime, false)
		}
		found <- holder
	}()
	select {
	case holder := <-found:
		return holder
	case <-ctx.Done():
		return ""
	}
}

// Acquire takes the lock when it is free or stale. It calls waiting whenever it sees that the holder is alive.
func (l *Lock) Acquire(ctx context.Context, waiting func(holder string)) error {
	for patient := l.afterLoss; ; patient = true {
		holder, err := l.watch(ctx, staleAfter, patient)
		if holder != "" {
			waiting(holder)
			continue
		}
		if err == nil {
			err = l.remove()
		}
		if err != nil && !gone(err) {
			return err
		}
		if !l.always {
			return l.as.Do(func() error {
				return unix.Faccessat(unix.AT_FDCWD, filepath.Join(l.path, "../.."), unix.W_OK, unix.AT_EACCESS)
			})
		}
		if err := l.create(); !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
}

// Hold keeps an acquired lock until ctx ends, and then releases it.
//
// A holder that was frozen or cut off from the file server, or that finds another's file, may have
// been replaced. Only the control plane knows, so if the lease is in doubt, Hold calls suspend. That
// must keep the job from running, and return when the lease was renewed or ctx has ended.
func (l *Lock) Hold(ctx context.Context, inDoubt func() bool, suspend func()) {
	shown := l.always
	for checked := l.now(); retry.Sleep(ctx, touchInterval) == nil; {
		if shown = shown || inDoubt(); !shown {
			checked = l.now()
			continue
		}
		s, err := l.read()
		if err != nil && !gone(err) {
			continue
		}
		foreign := err == nil && s.content != l.content
		if (foreign || l.now()-checked > staleAfter) && inDoubt() {
			suspend()
			checked = l.now()
			continue
		}
		if checked = l.now(); err == nil && !foreign {
			_ = l.as.Do(l.touch) // the next turn tries again
		} else { // the job has cleaned its directory, or restored it with an older lock
			_, _ = l.remove(), l.create() // likewise
		}
	}
	if !shown {
		return
	}
	if s, err := l.read(); err == nil && (s.content == l.content || !inDoubt()) {
		_ = l.remove() // otherwise it goes stale
	}
}
