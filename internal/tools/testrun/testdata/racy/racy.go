// Package racy causes a data race that the race detector reliably reports. The detector can miss simultaneous writes,
// so the two writes are ordered by a flag that it does not see.
package racy

import "runtime"

var (
	shared  int
	pending bool // the write of First has not happened yet
)

// First starts a goroutine that writes to a variable.
func First() {
	setPending(true)
	go func() {
		shared++
		setPending(false)
	}()
}

// Second waits for the write of First, if it was called, and writes to the same variable.
func Second() {
	for isPending() {
		runtime.Gosched()
	}
	shared++
}

//go:norace
func setPending(p bool) { pending = p }

//go:norace
func isPending() bool { return pending }
