package workspace

import (
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// Renaming an unused directory costs the disk less than removing it and making another. A renamed
// directory keeps its inode, and with it its attributes and any descriptors and watches. So it is
// reused only if it is like a new one, and only by the same owner.

// Owner says whose job uses a directory. Jobs with the same owner can reach each other's files anyway.
type Owner struct {
	Tenant  string
	UID     int  // of the account; 0 for the worker's, and with OwnUser
	OwnUser bool // each job borrows a user
}

// maxSpares bounds the directories of one kind that are kept. A workspace stays until its result is
// decided, so a busy worker has several for each slot.
const maxSpares = 1024

// spares are the unused directories of one kind. They are guarded by Root.mu.
type spares struct {
	list  []spare // the newest last
	fresh string  // the attributes of a new directory; "" while they are unknown
}

type spare struct {
	path  string
	owner Owner
}

// takeSpare removes a directory of an owner from s and returns it, or "".
func (r *Root) takeSpare(s *spares, owner Owner) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, d := range slices.Backward(s.list) {
		if d.owner == owner {
			s.list = slices.Delete(s.list, i, i+1)
			return d.path
		}
	}
	return ""
}

// keepSpare adds a directory to s. It returns the oldest one if that has to go, or "".
func (r *Root) keepSpare(s *spares, d spare) (evicted string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.list = append(s.list, d); len(s.list) > maxSpares {
		evicted, s.list = s.list[0].path, s.list[1:]
	}
	return evicted
}

// noteFresh learns from a directory that no job has had what a new one of its kind is like.
func (r *Root) noteFresh(s *spares, dir string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.fresh != "" {
		return
	}
	if fd, err := openDir(dir); err == nil {
		s.fresh = attributes(fd)
		unix.Close(fd)
	}
}

// likeNew reports whether a directory has n entries and is otherwise like a new one of s. With
// given, it may belong to another user.
func (r *Root) likeNew(s *spares, dir string, n int, given bool) bool {
	r.mu.Lock()
	fresh := s.fresh
	r.mu.Unlock()
	fd, err := openDir(dir)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return fresh != "" && holds(fd, n, given) && attributes(fd) == fresh
}

// untouched reports whether a workspace is as Make made it, but for the user that it was given to.
func (r *Root) untouched(d Dir) bool {
	return r.likeNew(&r.free, d.Scratch(), 0, d.shared) && r.likeNew(&r.free, d.Artifacts(), 0, d.shared) && r.likeNew(&r.free, d.path, 2, false)
}

func openDir(dir string) (int, error) {
	return unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
}

// holds reports whether an open directory is this user's, or given to another, closed to
// others, and has exactly n entries.
func holds(fd, n int, given bool) bool {
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Mode&0o7777 != 0o700 || !given && int(st.Uid) != os.Geteuid() {
		return false
	}
	var b [1024]byte
	size, err := unix.ReadDirent(fd, b[:])
	if err != nil {
		return false
	}
	_, count, _ := unix.ParseDirent(b[:size], n+1, nil)
	return count == n
}
