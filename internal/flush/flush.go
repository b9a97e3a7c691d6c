// Package flush makes many small files durable with one flush of their file system.
package flush

import (
	"os"
	"sync"
)

// alone is how many callers at a time flush their own files. Only beyond that is it worth
// flushing everything else on the file system too.
const alone = 8

// Group flushes files of one file system. The zero value is ready, and it is safe for concurrent use.
type Group struct {
	work sync.Mutex // held by the caller that flushes a batch

	mu      sync.Mutex
	callers int
	next    *batch // what the next flush will cover; nil when nobody waits
}

// batch is guarded by Group.work.
type batch struct {
	done bool
	err  error
}

// Sync is [os.File.Sync]. When many call it at once, they share a flush.
func (g *Group) Sync(f *os.File) error {
	b := g.join()
	defer g.leave()
	if b == nil {
		return f.Sync()
	}
	g.work.Lock()
	if !b.done {
		g.mu.Lock()
		g.next = nil
		g.mu.Unlock()
		b.done, b.err = true, syncFileSystem(f)
	}
	err := b.err
	g.work.Unlock()
	if err != nil { // it may be about another file
		return f.Sync()
	}
	return writeError(f)
}

func (g *Group) join() *batch {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.callers++; g.callers <= alone || !canShare {
		return nil
	}
	if g.next == nil {
		g.next = new(batch)
	}
	return g.next
}

func (g *Group) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.callers--
}
