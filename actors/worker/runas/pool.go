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

// The users that systemd lends to services (DynamicUser), too: no distribution gives them
// to people. See https://systemd.io/UIDS-GIDS.
const (
	firstUID = 61184
	lastUID  = 65519
)

// lockFile has a lock on byte N while user N is lent: several workers may run on a host.
var lockFile = "/run/entropy-users"

// systemdUsers has a file for each user that systemd has lent.
const systemdUsers = "/run/systemd/dynamic-uid/"

// ErrNone means that no user can be lent.
var ErrNone = errors.New("no free user ID is left for a per-job account")

// batch is how many users are looked up at once.
const batch = 128

// Pool lends users that belong to nobody. One that was given back is lent again only when
// all the others were. Its methods may be called from any goroutine.
type Pool struct {
	// Taken returns those of some users that the machine has given to somebody. It is asked
	// for few at a time: the answer may come from the network.
	Taken func(ids []int) map[int]bool

	mu          sync.Mutex
	lock        *os.File
	first, last int
	next        int
	known       int // up to which user, from next on, taken is complete
	taken, lent map[int]bool
	ahead       chan map[int]bool // receives the answer for the batch from known on; may be nil
}

// Range returns the first and the last user that can be lent here: those of systemd's, or
// in a container that has fewer, its last ones. An error says why there is none.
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

// knownRange is what Range has found. The maps of a namespace never change.
var knownRange atomic.Pointer[[2]int]

// mapped returns the last of the IDs that are there without a gap from 0 on; see
// user_namespaces(7).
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

// Lend returns a user that nobody has, whose group has the same number and nobody else.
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
		p.look(id)
		if p.next++; p.next > p.last {
			p.next, p.known = p.first, 0
		}
		if p.lent[id] || p.taken[id] || !p.hold(id) {
			continue
		}
		if _, err := os.Lstat(systemdUsers + strconv.Itoa(id)); err == nil {
			p.let(id)
			continue
		}
		p.lent[id] = true
		return id, nil
	}
	return 0, ErrNone
}

// open begins where no other worker of this host is likely to be.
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

// look makes taken complete for id. Near the end of a batch it asks for the next one in the
// background, because the answer takes as long as many short jobs.
func (p *Pool) look(id int) {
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

// ask starts to look up the batch that begins with id.
func (p *Pool) ask(id int) {
	ids, answer := make([]int, 0, batch), make(chan map[int]bool, 1)
	for ; id <= p.last && len(ids) < batch; id++ {
		ids = append(ids, id)
	}
	p.ahead = answer
	go func() { answer <- p.Taken(ids) }()
}

// Return takes a user back. None of its processes is left.
func (p *Pool) Return(id int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lent[id] {
		delete(p.lent, id)
		p.let(id)
	}
}

func (p *Pool) hold(id int) bool { return p.setLock(id, unix.F_WRLCK) == nil }
func (p *Pool) let(id int)       { _ = p.setLock(id, unix.F_UNLCK) }

// Close ends the pool. What is lent stays so until the process ends.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lock != nil && len(p.lent) == 0 {
		p.lock.Close()
	}
}
