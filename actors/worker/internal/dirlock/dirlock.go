// Package dirlock keeps two copies of a batch job from running in one shared directory.
//
// The lock is a file whose holder touches it every second while another attempt asks for that.
// A lock of the kernel would not do. NFSv3 keeps the byte-range locks of
// a dead host until the host returns, NFSv4 for 90 s or more, and with the mount option nolock other hosts do
// not see it; see fcntl(2) and nfs(5). This one needs only exclusive creation, and that opening a file fetches
// its attributes (close-to-open consistency). It compares no clocks of two hosts.
//
// A holder only reads until it is asked, because tar and the like notice any change, and most jobs have
// no file until then. The question is an empty directory beside the file.
// The file is the .gitignore of a directory of its own, so that Git neither shows, commits nor stashes it.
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
	// MaxSilence is how long a holder may go without a renewal before its lease is in doubt. It is less
	// than a replacement waits for an answer, which is probeTime and then staleAfter.
	MaxSilence = 7 * time.Second
	maxContent = 512
)

// Lock is one attempt's view of its job's lock.
type Lock struct {
	path    string
	content string  // a line for people, the assignment, and a pattern for Git
	awaited []*Lock // those of the jobs before it
	as      runas.Account

	afterLoss bool // the attempt before may still run, so a missing file proves nothing yet
	always    bool // the file is there from the start

	// Tests replace these.
	now   func() time.Duration
	touch func() error
}

// For returns the lock of an assignment, or nil if it needs none.
func For(a *entropy.Assignment, worker entropy.WorkerID, as runas.Account) *Lock {
	s := &a.Spec
	if s.Batch == nil || s.Cwd == "" || a.Rank > 0 || workspace.Enclosing(s.Cwd) != "" {
		return nil
	}
	lost := map[string]bool{}
	for _, d := range s.After { // an array whose members take turns has a file while one runs
		if d.On == entropy.OnEnd || d.On == entropy.OnFailure {
			lost[string(d.Job)] = false
		}
	}
	for _, name := range a.LostLocks {
		lost[name] = true
	}
	own := lockname.Of(a.JobID, s)
	path, shared := pathOf(s.Cwd, own), own != string(a.JobID)
	if s.Disconnect.Worker == entropy.DisconnectStop && !shared && len(lost) == 0 { // it ends with its lease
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

// watch asks for the holder, and returns it as soon as the file changes or appears, or "" if it does
// not within d. It counts looks, so a file server's outage is left out.
func (l *Lock) watch(ctx context.Context, d time.Duration) (holder string, err error) {
	defer func() { _ = l.remove(l.question()) }() // otherwise the holder does
	last, err := l.read()
	for ; d > 0 && (err == nil || gone(err)); d -= pollInterval {
		if err := cmp.Or(l.ask(), retry.Sleep(ctx, pollInterval)); err != nil { // each time: the job may clean its directory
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

// mayBeHeld reports whether there is a reason to ask for a holder.
func (l *Lock) mayBeHeld() bool {
	l.refresh()
	_, err := l.read()
	return l.afterLoss || !gone(err)
}

// watchAll watches locks side by side, and returns a holder of any.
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

// contested returns those that may be held, of the lock and the awaited ones.
func (l *Lock) contested() []*Lock {
	return slices.DeleteFunc(append([]*Lock{l}, l.awaited...), func(l *Lock) bool { return !l.mayBeHeld() })
}

// Holder describes a live attempt that holds the lock or an awaited one, or returns "" if none shows within
// probeTime. It returns when ctx ends, even if the file system hangs.
func (l *Lock) Holder(ctx context.Context) string {
	found := make(chan string, 1)
	go func() {
		holder, _ := watchAll(ctx, l.contested(), probeTime) // Acquire reports a problem
		found <- holder
	}()
	select {
	case holder := <-found:
		return holder
	case <-ctx.Done():
		return ""
	}
}

// Acquire takes the lock when it and the awaited ones are free or stale. It calls waiting whenever
// it sees that a holder is alive.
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

// Hold keeps an acquired lock until ctx ends, and then releases it. It returns the first error that kept
// it from showing the lock.
//
// A holder may have been replaced if it was frozen or cut off from the file server, finds another's file,
// or cannot answer. Only the control plane knows, so if the lease is in doubt, Hold calls suspend. That
// must keep the job from running, and return when the lease was renewed or ctx has ended.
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
			if err := l.show(own); err != nil && !gone(err) { // a directory that was just removed is created next time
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
		_, _ = l.remove(l.question()), l.remove(l.path) // otherwise it goes stale
	}
	return failure
}

// show changes the file. Own says that it exists and is this attempt's.
func (l *Lock) show(own bool) error {
	if own {
		return l.as.Do(l.touch)
	}
	_ = l.remove(l.path) // the job may have restored an older lock; create reports a problem
	return l.create()
}
