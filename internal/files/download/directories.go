package download

import (
	"os"
	"sync"
)

// maxOpen bounds the directories that stay open.
const maxOpen = 64

// directories creates the directories of a transfer, and keeps some open. That saves system calls, because os.Root opens
// every component of a path on each call.
type directories struct {
	id    string   // begins the names of temporary files; see removeLeftovers
	root  *os.Root // confines all paths and symbolic links
	parts sync.Map // the directory and the hash of each part that a draft has claimed

	mu   sync.Mutex
	made map[string]*os.Root
}

// open creates a directory. It returns a handle for it, or else the root.
func (c *directories) open(name string) (_ *os.Root, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	dir := c.made[name]
	if dir != nil {
		return dir, nil
	}
	if dir = c.root; name == "." {
		return dir, nil
	}
	if err = c.root.MkdirAll(name, 0o755); err == nil && len(c.made) < maxOpen {
		dir, err = c.root.OpenRoot(name)
	}
	if err != nil {
		return nil, err
	}
	if c.made == nil {
		c.made = map[string]*os.Root{}
	}
	c.made[name] = dir
	return dir, nil
}

func (c *directories) close() {
	for _, dir := range c.made {
		if dir != c.root {
			dir.Close()
		}
	}
}
