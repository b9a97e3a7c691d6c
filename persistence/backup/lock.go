package backup

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// ErrLocked is matched by the error of a backup or scrub that did not start because another
// one is using the location.
var ErrLocked = errors.New("the location is locked")

const (
	lockFolder = "lock"
	// lockTTL is how long after its last refresh a lock may be broken.
	lockTTL     = 15 * time.Minute
	lockRefresh = lockTTL / 5
	// unlockTimeout keeps a dead server from delaying a shutdown; the lock expires anyway.
	unlockTimeout = 5 * time.Second
)

// process identifies a process on this host.
type process struct {
	PID     int    `json:"pid"`
	Started uint64 `json:"started"`
}

func thisProcess() process {
	p, _ := system.ProcessOf(os.Getpid()) // if the start time is unavailable here, other processes cannot read it either
	return process{os.Getpid(), p.Started}
}

func (p process) alive() bool {
	now, ok := system.ProcessOf(p.PID)
	return p == thisProcess() || ok && !now.Ended && now.Started == p.Started
}

// lineage identifies the data directory for which a lock is held. It is zero if that is unknown,
// as in the locks of earlier releases.
type lineage struct {
	Cluster    string `json:"cluster,omitempty"`
	Generation uint64 `json:"generation,omitempty"`
}

func lineageOf(info Info) lineage {
	pos, _ := core.ParsePosition(info.Position) //nolint:errcheck // an unknown epoch counts as 0
	return lineage{info.ClusterID, core.Generation(pos.Epoch)}
}

// replaces reports whether l has superseded old, an earlier data directory of the same cluster, through a failover or
// restore.
func (l lineage) replaces(old lineage) bool {
	return l.Cluster == old.Cluster && l.Generation > old.Generation
}

// holder is the content of a lock file.
type holder struct {
	process
	lineage
	Host string    `json:"host"`
	ID   string    `json:"id"`
	At   time.Time `json:"at"` // the time of the last refresh
	// Waiting is set until the process has the lock.
	Waiting bool `json:"waiting,omitempty"`
}

// heldHere contains the IDs of the locks that this process holds. Any other lock file from this process is a
// leftover that could not be removed during an outage.
var heldHere sync.Map

// expired reports whether the lock may be broken. A lock dated far in the future also counts as expired.
func (h *holder) expired(me *holder) bool {
	if h.Host == me.Host {
		if _, held := heldHere.Load(h.ID); !h.alive() || h.process == me.process && !held {
			return true
		}
	}
	return me.replaces(h.lineage) || me.At.Sub(h.At).Abs() > lockTTL
}

// lock is the exclusive right to change a location. It needs no conditional write: each
// contender writes a file of its own, then lists the folder, and yields if another is live.
//
// Safety does not depend on clocks, which only decide when a lock counts as expired. A contender removes an expired
// lock file before it proceeds, and the holder confirms that its own file exists before it publishes or removes
// anything. So a wrong clock can at worst make a backup fail. For the same reason, a control plane may safely break the
// lock of the control plane that it replaced, even if that one is still running.
type lock struct {
	in   target
	now  func() time.Time
	mu   sync.Mutex
	me   holder
	name string // the current lock file
}

// withLock calls the function work while holding and refreshing the location's lock. The function's context is
// canceled if a refresh fails.
func withLock(ctx context.Context, s *storage, of lineage, now func() time.Time, work func(context.Context, *lock) error) error {
	host, _ := os.Hostname() // without a host name, hosts may break each other's locks, which is safe
	l := &lock{in: s.raw, now: now, me: holder{process: thisProcess(), lineage: of, Host: host, ID: rand.Text()}}
	heldHere.Store(l.me.ID, true)
	defer heldHere.Delete(l.me.ID)
	defer l.release(ctx)
	if err := l.acquire(ctx, s.place); err != nil {
		return err
	}
	held, stop := context.WithCancelCause(ctx)
	var refresher sync.WaitGroup
	defer refresher.Wait()
	defer stop(nil)
	refresher.Go(func() {
		for retry.Sleep(held, lockRefresh) == nil {
			if err := l.refresh(held); err != nil {
				stop(err)
			}
		}
	})
	err := work(held, l)
	if err != nil && held.Err() != nil {
		return context.Cause(held)
	}
	return err
}

// acquire takes the lock. If several processes try at once, the one with the lowest ID waits for the others to give up.
// That wait is limited, because one of the others may have crashed.
func (l *lock) acquire(ctx context.Context, place string) error {
	const tries, pause = 600, 50 * time.Millisecond
	l.me.Waiting = true
	if err := l.write(ctx); err != nil {
		return err
	}
	for try := 1; ; try++ {
		switch other, err := l.rival(ctx); {
		case err != nil:
			return err
		case other == nil:
			l.me.Waiting = false
			return l.refresh(ctx)
		case !other.Waiting || other.ID < l.me.ID || try == tries:
			return marked{entropy.Errorf(entropy.CodeConflict, "another backup or scrub is using %s: process %d on %.100q", place, other.PID, other.Host).
				WithHint("try again when it has finished; if it has crashed, its lock expires within %d minutes", lockTTL/time.Minute), ErrLocked}
		}
		if err := retry.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// write stores the lock under a new name.
func (l *lock) write(ctx context.Context) error {
	l.me.At, l.name = l.now().UTC(), path.Join(lockFolder, rand.Text())
	b, err := json.Marshal(l.me)
	if err != nil {
		return err
	}
	return l.in.put(ctx, l.name, b)
}

// rival removes expired locks and returns the holder of a live one, or nil.
func (l *lock) rival(ctx context.Context) (*holder, error) {
	for {
		locks, err := l.in.list(ctx, lockFolder)
		if err != nil {
			return nil, err
		}
		alone := true
		for _, name := range locks.names() {
			if name == l.name {
				continue
			}
			alone = false // list again: its holder may have refreshed it under a new name
			if other, err := l.breakExpired(ctx, name); err != nil || other != nil {
				return other, err
			}
		}
		if alone {
			return nil, nil //nolint:nilnil // there is no rival
		}
		if err := retry.Sleep(ctx, 10*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// breakExpired removes an expired lock file. If the lock is still live, it returns the holder instead.
func (l *lock) breakExpired(ctx context.Context, name string) (*holder, error) {
	b, err := l.in.get(ctx, name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if h := new(holder); json.Unmarshal(b, h) == nil && !h.expired(&l.me) {
		return h, nil
	}
	return nil, l.in.remove(ctx, name)
}

// refresh renews the lock. It writes a new lock file before checking that the old one still exists, so it never
// reacquires a lock that another process has broken.
func (l *lock) refresh(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.name
	err := l.write(ctx)
	if err == nil {
		err = l.exists(ctx, old)
	}
	if err == nil {
		err = l.in.remove(ctx, old)
	}
	if err != nil {
		l.me.ID = "" // the lock is permanently lost, even if the new file exists
		return fmt.Errorf("refresh the backup lock: %w", err)
	}
	return nil
}

// confirm returns an error unless the lock is still held.
func (l *lock) confirm(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.exists(ctx, l.name)
}

func (l *lock) exists(ctx context.Context, name string) error {
	_, err := l.in.get(ctx, name)
	if errors.Is(err, fs.ErrNotExist) || l.me.ID == "" {
		return entropy.Errorf(entropy.CodeConflict,
			"the lock on the backup location was lost: another process took it after a timeout or failover, or the disk was unmounted").
			WithHint("try again; if it recurs, check the clocks of the hosts that use the location")
	}
	return err
}

func (l *lock) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), unlockTimeout)
	defer cancel()
	_ = l.in.remove(ctx, l.name) //nolint:errcheck // a lock that stays expires
}

// remove removes a file of the location if the lock is still held.
func (l *lock) remove(ctx context.Context, t target, name string) error {
	if err := l.confirm(ctx); err != nil {
		return err
	}
	return t.remove(ctx, name)
}
