package snapshot

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/files/cachefile"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// stamp is file metadata that changes whenever the file's content does.
type stamp struct {
	name              string // set only on systems without inode numbers
	device, inode     uint64
	size              int64
	modified, changed int64 // nanoseconds
}

// Stat is like [os.Stat], but opens a regular file first. NFS refreshes a file's attributes only then, so it could
// otherwise miss an edit from another host.
func Stat(local string) (fs.FileInfo, error) {
	info, err := os.Stat(local)
	if err != nil || !info.Mode().IsRegular() {
		return info, err
	}
	f, err := os.Open(local)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Stat()
}

func stampOf(local string, info fs.FileInfo) stamp {
	s := stamp{size: info.Size(), modified: info.ModTime().UnixNano()}
	identify(&s, local, info)
	return s
}

// settlesAt returns the time after which any write will change the stamp. Two writes within one tick of the file
// system's clock can produce the same stamp.
func (s stamp) settlesAt() time.Time {
	last, tick := max(s.modified, s.changed), 50*time.Millisecond
	if last%1e9 == 0 {
		tick = 2 * time.Second
	}
	return time.Unix(0, last).Add(tick)
}

// hashTime estimates how long the file takes to hash, at 1 GB/s.
func (s stamp) hashTime() time.Duration { return time.Duration(s.size) }

// hashesKept is how long the hashes of a directory are kept after they last changed.
const hashesKept = 30 * 24 * time.Hour

// DefaultCacheDir returns the user's directory for [Options.CacheDir], or "" if there is none.
func DefaultCacheDir() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "entropy", "hashes")
}

// hashCache remembers the hashes of one directory's files and packs between runs. Losing it
// costs only time, so its errors are ignored. It is safe for concurrent use between load and save.
type hashCache struct {
	file  string // the path of the cache file; "" disables it
	began time.Time
	old   map[string]string

	mu       sync.Mutex
	lines    []byte // the new cache file's content: the hashes used in this run
	computed int
}

func newHashCache(dir, local string) *hashCache {
	c := &hashCache{began: time.Now()}
	if dir != "" {
		c.file = filepath.Join(dir, tree.Sum([]byte(local))[:32])
	}
	return c
}

func (c *hashCache) load() {
	text, _ := os.ReadFile(c.file)
	c.old = make(map[string]string, len(text)/128)
	for line := range strings.Lines(string(text)) {
		sum, key, _ := strings.Cut(line, " ")
		if key, whole := strings.CutSuffix(key, "\n"); whole && core.ValidSHA256(sum) {
			c.old[key] = sum
		}
	}
}

// of returns the hash cached under key, or calls compute if there is none.
func (c *hashCache) of(key string, compute func() (string, error)) (sum string, err error) {
	sum, known := c.old[key]
	if !known {
		if sum, err = compute(); err != nil {
			return "", err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lines = append(append(append(append(c.lines, sum...), ' '), key...), '\n')
	if !known {
		c.computed++
	}
	return sum, nil
}

// ofFile returns the hash of a file, from the cache or by calling compute. After reading the file, compute must verify
// that its metadata still matches s.
//
// A file that was just written could change again within the same clock tick, leaving its metadata the same. Before
// caching such a file's hash, ofFile waits for the tick to pass. If that would take longer than hashing the file again,
// it skips the cache.
func (c *hashCache) ofFile(s stamp, compute func() (string, error)) (string, error) {
	unsettled := s.settlesAt().Sub(c.began)
	if c.file == "" || unsettled > min(s.hashTime(), 2*time.Second) {
		return compute()
	}
	if unsettled > 0 {
		time.Sleep(time.Until(s.settlesAt()))
	}
	return c.of(fmt.Sprintf("%x %x %x %x %x %s", s.device, s.inode, s.size, s.modified, s.changed, s.name), compute)
}

func (c *hashCache) save() {
	if c.file != "" && c.computed > 0 {
		_ = cachefile.Write(c.file, c.lines, hashesKept)
	}
}
