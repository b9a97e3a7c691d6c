package tunnel

import (
	"errors"
	"io"
	"sync"
)

const (
	// Window is the flow control window: the maximum number of unacknowledged bytes in a stream. It carries 200 MiB a
	// second over a link with a round trip of 20 ms.
	Window = 4 << 20
	// shortWindow is the window of a terminal's output, and of an end whose hello states none.
	shortWindow = 256 << 10
)

// A position in a stream is a byte count, in which the end of the stream counts as one more byte.

// Outgoing is a stream from here to the other side. It is an io.WriteCloser whose
// Close marks the end. Its methods may be called from any goroutine.
type Outgoing struct {
	mu    *sync.Mutex // the peer's lock; guards the fields below
	cond  *sync.Cond  // the peer's condition variable
	free  bool        // writes never block; see Release
	ended bool

	discards func(full bool) bool // see Peer.discards

	window  int // how much buf may hold
	allowed int // how much of that the other side accepts

	base  uint64 // stream position of buf, which holds the unacknowledged data
	buf   queue
	sent  uint64 // position sent so far on the current connection
	taken bool   // the end of the stream has been acknowledged
}

// Write implements [io.Writer]. It blocks while a window of bytes is unacknowledged.
func (o *Outgoing) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for n := 0; n < len(p); {
		for o.buf.size >= o.window && !o.free && !o.ended && !o.discards(true) {
			o.cond.Wait()
		}
		if o.ended {
			return n, io.ErrClosedPipe
		}
		if o.discards(false) {
			break
		}
		k := len(p) - n
		if !o.free {
			k = min(k, o.window-o.buf.size)
		}
		o.buf.push(p[n : n+k])
		n += k
		o.cond.Broadcast()
	}
	return len(p), nil
}

// Release stops writes from blocking. Unacknowledged data is then buffered without limit.
func (o *Outgoing) Release() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.free = true
	o.cond.Broadcast()
}

// Close ends the stream. Data that was already written is still delivered.
func (o *Outgoing) Close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ended = true
	o.cond.Broadcast()
	return nil
}

// resume continues sending from the position that the other side has received. The peer's lock is held.
func (o *Outgoing) resume(at uint64, allowed int) error {
	if at < o.base || at > o.size() {
		return errors.New("the peer resumed at an offset that the stream does not have")
	}
	o.sent, o.allowed = at, allowed
	return nil
}

// size returns the position after everything written so far. The peer's lock is held.
func (o *Outgoing) size() uint64 {
	n := o.base + uint64(o.buf.size)
	if o.ended {
		n++
	}
	return n
}

// next returns the next frame to send, or nil. The peer's lock is held.
func (o *Outgoing) next(stream uint8) *frame {
	end := o.base + uint64(o.buf.size)
	switch {
	case o.sent < end && int(o.sent-o.base) < o.allowed:
		from := int(o.sent - o.base)
		piece := o.buf.at(from)
		piece = piece[:min(len(piece), maxPayload, o.allowed-from)]
		o.sent += uint64(len(piece))
		return &frame{kindData, stream, piece}
	case o.ended && o.sent == end:
		o.sent++
		return &frame{kind: kindEnd, stream: stream}
	}
	return nil
}

// acknowledge discards the data that the other side has acknowledged. The peer's lock is held.
func (o *Outgoing) acknowledge(to uint64) error {
	if to > o.sent {
		return errors.New("the peer acknowledged more data than was sent")
	}
	if to <= o.base {
		return nil // an old or empty acknowledgment
	}
	end := o.base + uint64(o.buf.size)
	o.taken = to > end
	n := min(to, end) - o.base
	o.base += n
	o.buf.drop(int(n))
	o.cond.Broadcast()
	return nil
}

// incoming is a stream that is received from the other side and copied to a local writer.
type incoming struct {
	to       io.Writer
	buf      queue // received but not yet written
	received uint64
	ended    bool
	taken    uint64
	told     uint64 // the last position acknowledged to the other side
}

// receive buffers incoming data for the writer. The peer's lock is held.
func (in *incoming) receive(payload []byte) error {
	if in.ended || in.buf.size+len(payload) > Window {
		return errors.New("the peer sent more data than was allowed")
	}
	in.buf.push(payload)
	in.received += uint64(len(payload))
	return nil
}

// over reports whether the whole stream, including its end, has been delivered. The peer's lock is held.
func (in *incoming) over() bool { return in.ended && in.taken == in.received }
