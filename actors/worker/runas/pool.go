package runas

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// The UID range for per-job accounts. systemd uses it for DynamicUser services too, so no distribution assigns it to
// regular users. See https://systemd.io/UIDS-GIDS.
const (
	firstUID = 61184
	lastUID  = 65519
)

// lockFile coordinates the workers on a host: byte N is locked while UID N is allocated.
var lockFile = "/run/entropy-users"

// systemdUsers has a file for each UID that systemd has allocated.
const systemdUsers = "/run/systemd/dynamic-uid/"

// ErrNone means that no UID is free.
var ErrNone = errors.New("no free user ID is left for a per-job account")

// batch is how many users are looked up at once.
const batch = 128

// Pool allocates unused UIDs to jobs. It cycles through its range, so a returned UID is reused as late as possible.
// It is safe for concurrent use.
type Pool struct {
	// Taken reports which of the IDs exist in the machine's user or group database. It is called with small batches,
	// because the lookup may use the network.
	Taken func(ids []int) map[int]bool

	mu          sync.Mutex
	lock        *os.File
	first, last int
	next        int
	known       int // taken is valid for IDs in [next, known)
	taken, lent map[int]bool
	ahead       chan map[int]bool // delivers the prefetched batch of IDs that starts at p.known; may be nil
}

// Range returns the first and last UID available for jobs. This is systemd's dynamic range or, in a container that
// does not map it, the highest mapped IDs. It returns an error if there are none.
func Range() (first, last int, err error) {
	if r := knownRange.Load(); r != nil {
		return r[0], r[1], nil
	}
	first, last = firstUID, lastUID
	for _, file := range []string{"/proc/self/uid_map", "/proc/self/gid_map"} {
		b, err := os.ReadFile(file)
		if err != nil {
			return 0, 0, err
		}
		last = min(last, mapped(string(b)))
	}
	if first > last {
		first = max(last-(lastUID-firstUID), 1000)
	}
	if first > last {
		return 0, 0, fmt.Errorf("this container has no other user IDs (see /proc/self/uid_map): %w", ErrNone)
	}
	knownRange.Store(&[2]int{first, last})
	return first, last, nil
}

// knownRange caches the result of Range. A namespace's ID maps never change.
var knownRange atomic.Pointer[[2]int]

// mapped returns the last ID of the contiguous mapped range that starts at 0; see user_namespaces(7).
func mapped(text string) int {
	end := 0
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) != 3 {
			continue
		}
		from, err1 := strconv.Atoi(f[0])
		n, err2 := strconv.Atoi(f[2])
		if err1 == nil && err2 == nil && from <= end {
			end = max(end, from+n)
		}
	}
	return end - 1
}

// Lend allocates an ID that is unused both as a UID and as a GID.
func (p *Pool) Lend() (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last == 0 {
		if err := p.open(); err != nil {
			return 0, err
		}
	}
	for range p.last - p.first + 1 {
		id := p.next
		p.loadTaken(id)
		if p.next++; p.next > p.last {
			p.next, p.known = p.first, 0
		}
		if p.lent[id] || p.taken[id] || !p.lockID(id) {
			continue
		}
		if _, err := os.Lstat(systemdUsers + strconv.Itoa(id)); err == nil {
			p.unlockID(id)
			continue
		}
		p.lent[id] = true
		return id, nil
	}
	return 0, ErrNone
}

// open initializes the pool. It starts at an offset derived from the PID, to avoid other workers on this host.
func (p *Pool) open() (err error) {
	if p.first, p.last, err = Range(); err != nil {
		return err
	}
	p.lock, err = os.OpenFile(lockFile, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		p.last = 0
		return fmt.Errorf("record the user IDs in use: %w", err)
	}
	p.lent = map[int]bool{}
	p.next = p.first + os.Getpid()%(p.last-p.first+1)
	return nil
}

// loadTaken ensures that p.taken records whether id belongs to an existing account. Near the end of a batch of IDs it
// prefetches the next batch, because a lookup takes as long as many short jobs.
func (p *Pool) loadTaken(id int) {
	if id >= p.known {
		if p.ahead == nil {
			p.ask(id)
		}
		p.taken, p.ahead, p.known = <-p.ahead, nil, id+batch
	}
	if id == p.known-batch/8 && p.known <= p.last {
		p.ask(p.known)
	}
}

// ask starts a background lookup of the batch of IDs that begins at id.
func (p *Pool) ask(id int) {
	ids, answer := make([]int, 0, batch), make(chan map[int]bool, 1)
	for ; id <= p.last && len(ids) < batch; id++ {
		ids = append(ids, id)
	}
	p.ahead = answer
	go func() { answer <- p.Taken(ids) }()
}

// Return releases a UID. All its processes must have exited.
func (p *Pool) Return(id int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lent[id] {
		delete(p.lent, id)
		p.unlockID(id)
	}
}

func (p *Pool) lockID(id int) bool { return p.setLock(id, unix.F_WRLCK) == nil }
func (p *Pool) unlockID(id int)    { _ = p.setLock(id, unix.F_UNLCK) }

// Close closes the pool. UIDs that are still allocated stay reserved until the process exits.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lock != nil && len(p.lent) == 0 {
		p.lock.Close()
	}
}
