package cache

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// A disk can corrupt data silently, and a damaged entry would affect every later job. Entries are therefore hashed
// again before use. These constants limit the delay that this adds.
const (
	checkInterval   = time.Minute
	maxCheckedBytes = 256 << 20
	maxCheckedFiles = 10_000
)

// dropIfDamaged verifies an entry's hashes, at most once per checkInterval, and evicts the entry if it is damaged. It
// returns an error if other jobs still use the damaged entry.
func (c *Cache) dropIfDamaged(name string) error {
	c.mu.Lock()
	e := c.entries[name]
	ready := e != nil && e.ready()
	c.mu.Unlock()
	if !ready {
		return nil
	}
	e.checking.Lock()
	defer e.checking.Unlock()
	if time.Since(e.checked) < checkInterval {
		return nil
	}
	if c.intact(name, e.size) {
		e.checked = time.Now()
		return nil
	}
	moved, ok := c.drop(name, e)
	if !ok {
		return entropy.Errorf(entropy.CodeUnavailable, "the worker's copy of the input %s is damaged, and other jobs still use it; check its disk", name)
	}
	if moved != "" {
		_ = workspace.RemoveAll(moved) // leftovers are removed at the next start
	}
	return nil
}

// drop is like remove, but keeps an entry that is in use. Unlike remove, it deletes a file even if trees have hard links to it.
func (c *Cache) drop(name string, e *entry) (moved string, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries[name] != e {
		return "", true
	}
	if inUse, err := c.conf.Jobs.InUse(); err != nil || inUse[c.path(name)] || e.users > 0 {
		return "", false
	}
	if core.ValidSHA256(name) {
		_ = os.Remove(c.path(name)) // remove reports a failure
	}
	return c.remove(candidate{name, workspace.Cached{Path: c.path(name), Size: e.size}})
}

// intact reports whether an entry still matches its hashes. It skips content beyond maxCheckedBytes and maxCheckedFiles.
func (c *Cache) intact(name string, size int64) bool {
	if core.ValidSHA256(name) {
		return size > maxCheckedBytes || hasContent(name, c.path(name))
	}
	layer := workspace.Layer(c.path(name))
	m, err := layer.Manifest()
	if err != nil {
		return system.Shortage(err)
	}
	files, lengths := make([][]string, len(m.Blobs)), make([]int64, len(m.Blobs))
	slices.SortFunc(m.Entries, func(a, b tree.Entry) int { return cmp.Compare(a.Offset, b.Offset) })
	for _, e := range m.Entries {
		if e.Kind == tree.File && e.Blob >= 0 && e.Offset == lengths[e.Blob] {
			files[e.Blob], lengths[e.Blob] = append(files[e.Blob], layer.Files()+"/"+e.Path), e.Offset+e.Size
		}
	}
	bytes, count := int64(maxCheckedBytes), maxCheckedFiles
	for i, blob := range m.Blobs {
		if lengths[i] != blob.Size || blob.Size > bytes || len(files[i]) > count { // a tree may use only part of a pack
			continue
		}
		if bytes, count = bytes-blob.Size, count-len(files[i]); !hasContent(blob.SHA256, files[i]...) {
			return false
		}
	}
	return true
}

// hasContent reports whether the concatenation of the named files has the given hash. It also reports true if a
// shortage of file descriptors or memory prevents the check.
func hasContent(hash string, names ...string) bool {
	h, buffer := sha256.New(), make([]byte, 64<<10)
	for _, name := range names {
		f, err := os.Open(name)
		if err == nil {
			_, err = io.CopyBuffer(h, struct{ io.Reader }{f}, buffer) // File.WriteTo would allocate for each file
			f.Close()
		}
		if err != nil {
			return system.Shortage(err)
		}
	}
	return hex.EncodeToString(h.Sum(nil)) == hash
}
