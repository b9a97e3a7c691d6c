package tunnel

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"

	"github.com/entropy-fabric/entropy"
)

// kind is the type of a frame.
type kind uint8

// Frame types. Unknown types are ignored, so that newer peers can add more.
const (
	kindHello    kind = iota + 1 // the first frame from each side; see hello
	kindData                     // bytes of a stream
	kindEnd                      // end of a stream
	kindTaken                    // acknowledgment: uint64 count of the bytes consumed from a stream; its end counts as one
	kindPing                     // keepalive, with no payload
	kindFail                     // a fatal entropy.Error; always the last frame
	kindResize                   // two uint16: rows and columns of the terminal
	kindSignal                   // the name of a signal for the job
	kindDownload                 // a Download; only before the job's hello
)

const (
	headerSize = 4
	maxPayload = 32 << 10
)

// frame is the unit of the wire format: one byte each for kind and stream, a two-byte length, and the payload.
type frame struct {
	kind    kind
	stream  uint8
	payload []byte
}

// append encodes f at the end of b.
func (f *frame) append(b []byte) []byte {
	b = append(b, byte(f.kind), f.stream)
	b = binary.BigEndian.AppendUint16(b, uint16(len(f.payload)))
	return append(b, f.payload...)
}

// readFrame reads a frame. Its payload is valid until the next call.
func readFrame(r *bufio.Reader) (frame, error) {
	h, err := r.Peek(headerSize)
	if err != nil {
		return frame{}, err
	}
	n := int(binary.BigEndian.Uint16(h[2:]))
	if n > maxPayload {
		return frame{}, fmt.Errorf("a frame of %d bytes, at most %d are allowed", n, maxPayload)
	}
	b, err := r.Peek(headerSize + n)
	if err != nil {
		return frame{}, err
	}
	_, _ = r.Discard(len(b)) // cannot fail: the bytes are buffered
	return frame{kind(b[0]), b[1], b[headerSize:]}, nil
}

// hello is the handshake of a connection. It reports how much of each stream the sender has received, and the other
// side resumes from there.
type hello struct {
	Attempt  int      `json:"attempt,omitempty"`  // the job's attempt number; set only by the job's side
	Received []uint64 `json:"received"`           // by stream; an end counts as one byte
	Detached bool     `json:"detached,omitempty"` // see Config.DetachAfter
	Window   int      `json:"window,omitempty"`   // how many unacknowledged bytes of a stream the sender accepts
}

// Download is the progress of a worker that is still downloading the job's files.
type Download struct {
	Worker string `json:"worker"`
	Done   int64  `json:"done"` // bytes
	Total  int64  `json:"total"`
}

// ReportDownload sends d over a connection that has no [Peer] at this end yet. Like a ping, it keeps the connection open.
func ReportDownload(conn io.Writer, d Download) error {
	b, _ := json.Marshal(d) // cannot fail: it has only a string and numbers
	f := frame{kind: kindDownload, payload: b}
	_, err := conn.Write(f.append(nil))
	return err
}

// Fail sends a fatal error to the other side, and closes the connection.
func Fail(conn io.WriteCloser, err error) {
	b, _ := json.Marshal(entropy.AsError(err)) // cannot fail: it has only strings
	f := frame{kind: kindFail, payload: b[:min(len(b), maxPayload)]}
	_, _ = conn.Write(f.append(nil)) // the other side may be gone
	_ = conn.Close()
}

// failure decodes the error that Fail sent.
func failure(payload []byte) error {
	e := new(entropy.Error)
	if err := json.Unmarshal(payload, e); err != nil {
		return fmt.Errorf("malformed failure: %w", err)
	}
	return &Refusal{e}
}

// Refusal is returned by [Peer.Serve] when the other side sent a fatal error. Reconnecting will not help.
type Refusal struct{ Said *entropy.Error }

// Error returns the other side's message.
func (r *Refusal) Error() string { return r.Said.Error() }

// Unwrap returns the other side's error.
func (r *Refusal) Unwrap() error { return r.Said }
