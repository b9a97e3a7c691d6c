package tunnel

import (
	"errors"
	"io"
	"sync"
)

// Window is how many bytes of a stream may be under way: written and not taken.
const Window = 256 << 10

// Positions in a stream count its bytes, and its end as one more.

// Outgoing is a stream from here to the other side. It is an io.WriteCloser whose
// Close marks the end. Its methods may be called from any goroutine.
type Outgoing struct {
	mu    *sync.Mutex // the peer's, over all that follows
	cond  *sync.Cond  // likewise
	free  bool        // writers are not held up; see Release
	ended bool

	base  uint64 // position of buf, which the other side has not taken
	buf   []byte
	sent  uint64 // position up to which this connection has it
	taken bool   // the end too
}

// Write implements [io.Writer]. It blocks while the reader is a Window behind.
func (o *Outgoing) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for n := 0; n < len(p); {
		for len(o.buf) >= Window && !o.free && !o.ended {
			o.cond.Wait()
		}
		if o.ended {
			return n, io.ErrClosedPipe
		}
		k := len(p) - n
		if !o.free {
			k = min(k, Window-len(o.buf))
		}
		o.buf = append(o.buf, p[n:n+k]...)
		n += k
		o.cond.Broadcast()
	}
	return len(p), nil
}

// Release holds writers up no longer: what the reader does not take is kept.
func (o *Outgoing) Release() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.free = true
	o.cond.Broadcast()
}

// Close ends the stream after what was written.
func (o *Outgoing) Close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ended = true
	o.cond.Broadcast()
	return nil
}

// resume goes on from what the other side has. The peer's lock is held.
func (o *Outgoing) resume(at uint64) error {
	if at < o.base || at > o.size() {
		return errors.New("the peer resumed at an offset that the stream does not have")
	}
	o.sent = at
	return nil
}

// size returns the position after all there is. The peer's lock is held.
func (o *Outgoing) size() uint64 {
	n := o.base + uint64(len(o.buf))
	if o.ended {
		n++
	}
	return n
}

// next returns what is to be sent next, as one frame, or nil. The peer's lock is held.
func (o *Outgoing) next(stream uint8) *frame {
	end := o.base + uint64(len(o.buf))
	switch {
	case o.sent < end && o.sent-o.base < Window:
		from := o.sent - o.base
		to := min(from+maxPayload, uint64(len(o.buf)), Window)
		o.sent = o.base + to
		return &frame{kindData, stream, o.buf[from:to]}
	case o.ended && o.sent == end:
		o.sent++
		return &frame{kind: kindEnd, stream: stream}
	}
	return nil
}

// take drops what the other side has taken. The peer's lock is held.
func (o *Outgoing) take(to uint64) error {
	if to > o.sent {
		return errors.New("the peer acknowledged more data than was sent")
	}
	if to <= o.base {
		return nil // of before the connection, or nothing yet
	}
	end := o.base + uint64(len(o.buf))
	o.taken = to > end
	n := min(to, end) - o.base
	o.base, o.buf = o.base+n, o.buf[n:]
	if len(o.buf) == 0 {
		o.buf = nil
	}
	o.cond.Broadcast()
	return nil
}

// incoming is a stream from the other side to a writer here.
type incoming struct {
	to       io.Writer
	buf      []byte // received and not taken yet
	received uint64
	ended    bool
	taken    uint64
	told     uint64 // the other side knows of this much that was taken
}

// receive keeps what has come until the writer takes it. The peer's lock is held.
func (in *incoming) receive(payload []byte) error {
	if in.ended || len(in.buf)+len(payload) > Window {
		return errors.New("the peer sent more data than was allowed")
	}
	in.buf = append(in.buf, payload...)
	in.received += uint64(len(payload))
	return nil
}

// over reports whether the writer has taken all, and the end. The peer's lock is held.
func (in *incoming) over() bool { return in.ended && in.taken == in.received }
