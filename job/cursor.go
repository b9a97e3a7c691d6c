package job

import "sync/atomic"

// cursor tracks how far one [Receive] loop has read the mailbox. All loops of an attempt also share one position, so
// that each item goes to only one of them.
type cursor struct {
	shared *atomic.Pointer[uint64]
	seen   *uint64 // the shared position as this loop last read or set it
	after  *uint64 // where the loop continues; see jobs.MailQuery
}

func newCursor(shared *atomic.Pointer[uint64]) cursor {
	at := shared.Load()
	return cursor{shared, at, at}
}

// catchUp advances past the items that other loops have taken, and reports whether there were any.
func (c *cursor) catchUp() bool {
	at := c.shared.Load()
	if at == c.seen {
		return false
	}
	c.seen, c.after = at, at
	return true
}

// take claims an item by advancing the shared position. It reports false if another loop already took the item.
func (c *cursor) take(item uint64) bool {
	for {
		at := c.shared.Load()
		if at != c.seen && item <= *at {
			return false
		}
		if c.shared.CompareAndSwap(at, &item) {
			c.seen, c.after = &item, &item
			return true
		}
	}
}
