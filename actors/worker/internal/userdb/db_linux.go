package userdb

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// expiryInterval is how often the current namespace is checked. An idle one is dropped, because it would keep file
// systems busy that the host has unmounted, if the host's mounts do not propagate.
const expiryInterval = 2 * time.Second

// DB holds the accounts of one worker's running jobs. It is safe for concurrent use.
type DB struct {
	dir string

	mu       sync.Mutex
	unusable error       // why this process can never name an account
	thread   chan func() // runs functions on the thread that switches namespaces
	changes  *os.File    // inotify events of /etc; nil before the first job
	mounts   int         // the host's mountinfo, outside Go's poller, which would consume its events
	tables   [2]table
	live     []*view
	current  *view // the one for new jobs, or nil
	jobs     map[string]member
}

type member struct {
	entries [2]string
	in      *view
}

// New returns a DB that keeps its files in an existing directory.
func New(dir string) *DB { return &DB{dir: dir, jobs: map[string]member{}} }

// Add lists a job's account until [DB.Remove], and returns the namespace to start its processes in.
// It replaces the job's earlier account. It also names setupGroup, the GID of the tenant's environments, unless that is 0.
func (db *DB) Add(job string, a *runas.Account, setupGroup int) (Namespace, error) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.remove(job)
	if err := db.prepare(); err != nil {
		return 0, err
	}
	m := member{Entries(a), db.current}
	if setupGroup != 0 {
		m.entries[1] += fmt.Sprintf("setup%d:x:%[1]d:\n", setupGroup)
	}
	db.jobs[job] = m
	m.in.users++
	if err := cmp.Or(db.tables[0].add(m.entries[0]), db.tables[1].add(m.entries[1])); err != nil {
		db.remove(job)
		return 0, err
	}
	return m.in.fd, nil
}

// Remove removes a job's account, if it is listed.
func (db *DB) Remove(job string) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.remove(job)
}

func (db *DB) remove(job string) {
	if m, ok := db.jobs[job]; ok {
		delete(db.jobs, job)
		for i, line := range m.entries {
			db.tables[i].remove(line)
		}
		db.release(m.in)
	}
}

// Check returns the reason why accounts cannot be named, or nil.
func (db *DB) Check() error {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.prepare()
}

// prepare ensures that db.current has the host's present mounts and users.
func (db *DB) prepare() error {
	if err := db.open(); err != nil {
		return err
	}
	// Mounts propagate only if the host shares them, as systemd does. Elsewhere, it takes a new namespace to see them.
	if changed, _ := unix.Poll([]unix.PollFd{{Fd: int32(db.mounts), Events: unix.POLLPRI}}, 0); changed != 0 && db.current.stale() {
		db.retire(db.current)
	}
	if db.current == nil {
		var n *view
		if err := db.onThread(func() (err error) { n, err = newView(); return err }); err != nil {
			return err
		}
		db.current, db.live, n.users = n, append(db.live, n), 1
		db.expireLater(n)
	}
	return db.sync()
}

// expireLater retires n once it is idle or stale.
func (db *DB) expireLater(n *view) {
	time.AfterFunc(expiryInterval, func() {
		db.mu.Lock()
		defer db.mu.Unlock()
		if n == db.current && n.users > 1 && !n.stale() {
			db.expireLater(n)
		} else {
			db.retire(n)
		}
	})
}

// retire stops giving n to new jobs.
func (db *DB) retire(n *view) {
	if n != nil && n == db.current {
		db.current = nil
		db.release(n)
	}
}

func (db *DB) release(n *view) {
	if n.users--; n.users == 0 {
		db.live = slices.DeleteFunc(db.live, func(other *view) bool { return other == n })
		go unix.Close(int(n.fd)) // the kernel may take milliseconds to remove its mounts
	}
}

// sync brings the host's changes into every namespace.
func (db *DB) sync() (err error) {
	for i := range db.tables {
		t := &db.tables[i]
		if err := t.sync(); err != nil {
			return err
		}
		for _, n := range db.live {
			if n.mounted[i] != t.file {
				err = cmp.Or(err, db.onThread(func() error { return n.mount(i, t) }))
			}
		}
	}
	return err
}

func (db *DB) onThread(f func() error) error {
	done := make(chan error)
	db.thread <- func() { done <- f() }
	return <-done
}

// open starts the thread and the watches, unless they run.
func (db *DB) open() error {
	if db.changes != nil || db.unusable != nil {
		return db.unusable
	}
	dir, err := filepath.Abs(db.dir)
	if err != nil {
		return err
	}
	for i, host := range Files {
		db.tables[i] = table{host: host, path: filepath.Join(dir, filepath.Base(host))}
	}
	if db.thread == nil {
		db.thread = make(chan func())
		go func(calls <-chan func()) {
			runtime.LockOSThread()
			for f := range calls {
				f()
			}
		}(db.thread)
	}
	if err := db.onThread(probe); err != nil {
		if !system.Shortage(err) {
			db.unusable = err
		}
		return err
	}
	if db.mounts, err = unix.Open("/proc/self/mountinfo", unix.O_RDONLY|unix.O_CLOEXEC, 0); err != nil {
		return err
	}
	if db.changes, err = notifyOfChanges(); err != nil {
		unix.Close(db.mounts)
		return sysctlLimit("watch /etc with inotify", err)
	}
	go db.watch(db.changes)
	return nil
}

// notifyOfChanges returns a file that becomes readable when a file in /etc is written or replaced.
func notifyOfChanges() (*os.File, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil, err
	}
	if _, err := unix.InotifyAddWatch(fd, "/etc", unix.IN_MOVED_TO|unix.IN_CLOSE_WRITE); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), "inotify"), nil
}

// watch keeps the running jobs' files current. Programs such as useradd replace the host's files, which makes the kernel
// remove the mounts on them from every namespace.
func (db *DB) watch(changes *os.File) {
	events := make([]byte, 4096)
	for {
		if _, err := changes.Read(events); err != nil && !os.IsTimeout(err) {
			return
		}
		var retry time.Time
		db.mu.Lock()
		if len(db.live) > 0 && db.sync() != nil {
			retry = time.Now().Add(time.Second)
		}
		db.mu.Unlock()
		_ = changes.SetReadDeadline(retry) // if the file is closed, the next read fails
	}
}

// Close removes all accounts and releases the DB's resources.
func (db *DB) Close() {
	db.mu.Lock()
	defer db.mu.Unlock()
	for job := range db.jobs {
		db.remove(job)
	}
	db.retire(db.current)
	if db.thread != nil {
		close(db.thread)
	}
	if db.changes != nil {
		db.changes.Close()
		unix.Close(db.mounts)
		for i := range db.tables {
			db.tables[i].file.Close()
			os.Remove(db.tables[i].path)
		}
	}
	db.unusable, db.thread, db.changes = os.ErrClosed, nil, nil
}
