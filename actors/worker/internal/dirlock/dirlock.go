// Package dirlock keeps two attempts of a job from running in one shared directory.
//
// The lock is a file that its holder touches every second while another attempt probes it. Kernel locks are
// unsuitable: NFSv3 keeps a dead host's byte-range locks until the host returns, NFSv4 keeps them for 90 s or more,
// and with the mount option nolock other hosts do not see them; see fcntl(2) and nfs(5). This lock needs only
// exclusive creation and close-to-open consistency (opening a file fetches its attributes). It never compares the
// clocks of two hosts.
//
// An NFSv4 server can still delay a replacement: opening a file that it delegated to the dead host blocks until the
// delegation expires. With a Linux 6.12 server, the replacement ran after 15 s on NFSv3 and 124 s on NFSv4.2.
//
// An attempt probes the lock by creating an empty directory next to the file. Until then the holder writes nothing,
// because tools such as tar notice any change, so most jobs never have a lock file. The file is named .gitignore and
// has its own directory, so that Git neither shows, commits nor stashes it.
package dirlock

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/lockname"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/mountguard"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	touchInterval = time.Second
	pollInterval  = 200 * time.Millisecond
	// probeTime is how long a probe waits for the holder to touch the lock file. It is long enough even if file times
	// have a resolution of one second.
	probeTime = 3 * time.Second
	// staleAfter is how long Acquire watches an untouched lock before it breaks it.
	staleAfter = 7 * time.Second
	// MaxSilence is how long the lock's holder may go without a lease renewal before it must assume that another
	// attempt could replace it. It is shorter than probeTime plus staleAfter, the time that a new attempt waits before
	// it breaks the lock.
	MaxSilence = 7 * time.Second
	maxContent = 512
)

// Lock is one attempt's view of its job's lock.
type Lock struct {
	path    string
	content string  // three lines: a description of the holder, the assignment ID, and an ignore pattern for Git
	awaited []*Lock // locks of predecessor jobs, which must be free too
	as      runas.Account

	afterLoss bool // the previous attempt was lost and may still run, so a missing file does not mean that the lock is free
	always    bool // create the file on Acquire, without waiting for a probe

	// Tests replace these.
	now   func() time.Duration
	touch func() error
}

// For returns the lock of an assignment that runs in its submitter's directory, or nil if it needs none.
func For(a *jobs.Assignment, worker entropy.WorkerID, as runas.Account) *Lock {
	s := &a.Spec
	if s.Cwd == "" || a.Rank > 0 || workspace.Enclosing(s.Cwd) != "" {
		return nil
	}
	lost := map[string]bool{}
	for _, d := range s.After { // jobs of a one-at-a-time array share a lock, whose file exists while any of them runs
		if d.On == jobs.OnEnd || d.On == jobs.OnFailure {
			lost[string(d.Job)] = false
		}
	}
	for _, name := range a.LostLocks {
		lost[name] = true
	}
	own := lockname.Of(a.JobID, s)
	path, shared := pathOf(s.Cwd, own), own != string(a.JobID)
	if s.Disconnect.Worker == jobs.DisconnectStop && !shared && len(lost) == 0 { // the job stops before its lease expires, so attempts cannot overlap
		return nil
	}
	l := &Lock{path: path, as: as, now: boottime.Now, afterLoss: lost[own], always: lost[own] || shared,
		content: fmt.Sprintf("attempt %d of job %d on worker %s\n%s\n*\n", a.Attempt, a.Number, worker, a.AssignmentID),
		touch:   func() error { return unix.UtimesNanoAt(unix.AT_FDCWD, path, nil, unix.AT_SYMLINK_NOFOLLOW) }}
	delete(lost, own)
	for name, afterLoss := range lost {
		l.awaited = append(l.awaited, &Lock{path: pathOf(s.Cwd, name), as: as, afterLoss: afterLoss})
	}
	return l
}

func pathOf(dir, key string) string {
	return filepath.Join(dir, fmt.Sprintf("%s%.8x", slurm.LockPrefix, sha256.Sum256([]byte(key))), ".gitignore")
}

// watch asks the lock's holder to touch the lock file, and polls that file. It returns a description of the holder as
// soon as the file changes or appears, or "" if that does not happen within d. It counts polls rather than elapsed
// time, so a file server outage does not count toward d.
func (l *Lock) watch(ctx context.Context, d time.Duration) (holder string, err error) {
	defer func() { _ = l.remove(l.probePath()) }() // if this fails, the holder removes the probe on release
	last, err := l.read()
	for ; d > 0 && (err == nil || gone(err)); d -= pollInterval {
		if err := cmp.Or(l.ask(), retry.Sleep(ctx, pollInterval)); err != nil { // probe on every poll, because the job may clean its directory
			return "", err
		}
		l.refresh()
		var next state
		if next, err = l.read(); err == nil && next != last && next.content != "" {
			return next.holder(), nil
		}
		last = next
	}
	if gone(err) {
		return "", nil
	}
	return "", err
}

// mayBeHeld reports whether the lock could have a holder, and so must be probed.
func (l *Lock) mayBeHeld() bool {
	l.refresh()
	_, err := l.read()
	return l.afterLoss || !gone(err)
}

// watchAll probes locks concurrently, and returns the holder of any of them.
func watchAll(ctx context.Context, locks []*Lock, d time.Duration) (holder string, err error) {
	holders, errs := make([]string, len(locks)), make([]error, len(locks))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var all sync.WaitGroup
	for i, l := range locks {
		all.Go(func() {
			if holders[i], errs[i] = l.watch(ctx, d); holders[i] != "" {
				cancel()
			}
		})
	}
	all.Wait()
	if holder = cmp.Or(holders...); holder != "" {
		return holder, nil
	}
	return "", cmp.Or(errs...)
}

// contested returns the locks among l and l.awaited that may be held.
func (l *Lock) contested() []*Lock {
	return slices.DeleteFunc(append([]*Lock{l}, l.awaited...), func(l *Lock) bool { return !l.mayBeHeld() })
}

// Holder describes a live attempt that holds the lock or a predecessor's lock. It returns "" if none responds within
// probeTime. It returns when ctx ends, even if the file system hangs.
func (l *Lock) Holder(ctx context.Context) string {
	// After an error, Acquire fails later and reports it.
	holder, _ := mountguard.Within(ctx, func() (string, error) { return watchAll(ctx, l.contested(), probeTime) })
	return holder
}

// Acquire waits until this lock and those of the job's predecessors are free or stale, and then takes this lock. It
// calls the `waiting` callback whenever it sees a live holder.
func (l *Lock) Acquire(ctx context.Context, waiting func(holder string)) error {
	for locks := l.contested(); ; {
		holder, err := watchAll(ctx, locks, staleAfter)
		if holder != "" {
			waiting(holder)
			continue
		}
		if err == nil && slices.Contains(locks, l) {
			err = l.remove(l.path)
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
		locks = []*Lock{l}
	}
}

// Hold keeps an acquired lock until ctx ends, and then releases it. It returns the first error in reading or updating
// the lock file.
//
// Another attempt may have replaced this one in three cases: this host was frozen or cut off from the file server, the
// lock file names another attempt, or this attempt cannot answer a probe. Only the control plane knows for sure. So if
// inDoubt also reports that the lease renewal is overdue, Hold calls the suspend callback. That must pause the job, and
// return when the lease is renewed or ctx ends.
func (l *Lock) Hold(ctx context.Context, inDoubt func() bool, suspend func(why string)) (failure error) {
	for checked := l.now(); retry.Sleep(ctx, touchInterval) == nil; {
		l.refresh()
		s, err := l.read()
		if err != nil && !gone(err) {
			failure = cmp.Or(failure, err)
			continue
		}
		own, asked, why := err == nil && s.content == l.content, l.asked(), ""
		away := l.now() - checked
		switch checked += away; {
		case away > staleAfter && inDoubt():
			why = "its host was asleep, frozen or cut off from the file server"
		case err == nil && !own && inDoubt():
			why = s.holder() + " has its lock"
		case asked || l.always && !own:
			if err := l.answerProbe(own); err != nil && !gone(err) { // if the directory was just removed, the next iteration recreates it
				if failure = cmp.Or(failure, err); asked && inDoubt() {
					why = "it cannot write its lock: " + err.Error()
				}
			}
		}
		if why != "" {
			suspend(why)
			checked = l.now()
		}
	}
	if s, err := l.read(); err == nil && (s.content == l.content || !inDoubt()) {
		_, _ = l.remove(l.probePath()), l.remove(l.path) // if this fails, the lock goes stale
	}
	return failure
}

// answerProbe proves that the holder is alive. It touches the file if this attempt owns it, and otherwise recreates it.
func (l *Lock) answerProbe(own bool) error {
	if own {
		return l.as.Do(l.touch)
	}
	_ = l.remove(l.path) // the job may have restored an old lock file; if this fails, create returns the error
	return l.create()
}
