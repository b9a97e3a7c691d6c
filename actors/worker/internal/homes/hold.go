package homes

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
)

// Holds protects the homes of running jobs. An account's jobs share one lock, so waiting jobs use no file descriptors. The
// zero value is ready, and it is safe for concurrent use.
type Holds struct {
	mu    sync.Mutex
	locks map[string]*sharedLock // by home
}

type sharedLock struct {
	jobs   int
	unlock func()
}

// Hold prepares the home of an admitted account for a job. No worker removes anything from it until release is called.
func (h *Holds) Hold(as *runas.Account) (release func(), err error) {
	if release, err = h.share(as); err != nil {
		return nil, fmt.Errorf("lock the home directory %s: %w", as.Home, err)
	}
	if err := makeHome(as); err != nil {
		release()
		return nil, fmt.Errorf("prepare the home directory %s: %w", as.Home, err)
	}
	return release, nil
}

func (h *Holds) share(as *runas.Account) (release func(), err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.locks == nil {
		h.locks = map[string]*sharedLock{}
	}
	l := cmp.Or(h.locks[as.Home], new(sharedLock))
	if h.locks[as.Home] = l; l.jobs == 0 {
		if l.unlock, err = lock(as, unix.LOCK_SH); err != nil {
			return nil, err
		}
	}
	l.jobs++
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if l.jobs--; l.jobs == 0 {
			l.unlock()
		}
	}, nil
}

// makeHome ensures that the home exists and is private. The account cannot replace it, because the worker owns its parent.
func makeHome(as *runas.Account) error {
	var st unix.Stat_t
	if unix.Lstat(as.Home, &st) == nil && st.Mode == unix.S_IFDIR|0o700 && int(st.Uid) == as.UID {
		return nil
	}
	if err := unix.Mkdir(as.Home, 0o700); err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	return cmp.Or(unix.Chown(as.Home, as.UID, as.GID), unix.Chmod(as.Home, 0o700))
}

// lock locks an account's record, which its jobs cannot open.
func lock(as *runas.Account, how int) (unlock func(), err error) {
	fd, err := unix.Open(recordFile(filepath.Dir(as.Home), as.UID), unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		err = unix.Flock(fd, how)
	}
	if err != nil {
		_ = unix.Close(fd)
		return nil, err
	}
	return func() {
		_ = unix.Flock(fd, unix.LOCK_UN) // a child that is being started may share the descriptor
		_ = unix.Close(fd)
	}, nil
}
