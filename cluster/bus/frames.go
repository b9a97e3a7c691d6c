package bus

import (
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/entropy-fabric/entropy/cluster/cloudevent"
)

// The NATS client takes headers only as a map, and filling, checking and encoding that map costs
// more than the rest of a fact. So long runs of facts are encoded here, and written to the pipe
// that connects the client with the embedded server. The client writes only whole messages, and a
// pipe never interleaves two writes.

const (
	// leastFramed is how many facts are worth the round trip that empties the client's buffer.
	leastFramed = 16
	// frameBytes is the size from which frames are written.
	frameBytes = 32 << 10
)

// pipeFor returns the pipe that messages may be written to, or nil if they need the client.
func (b *Bus) pipeFor(messages []Message) net.Conn {
	if b.embedded == nil || len(messages) < leastFramed {
		return nil
	}
	for i := range messages {
		if m := &messages[i]; m.fact == nil || m.ID == "" || strings.ContainsAny(m.ID, " \t\r\n") {
			return nil
		}
	}
	pipe, _ := b.embedded.pipe.Load().(net.Conn)
	return pipe
}

// writeFacts sends facts that follow the stream's sequence after, behind all that the client has
// published. It asks for no answers.
func (b *Bus) writeFacts(ctx context.Context, pipe net.Conn, facts []Message, after uint64) error {
	if err := b.nc.FlushWithContext(ctx); err != nil { // after this, the pipe is authenticated or closed
		return err
	}
	defer time.AfterFunc(publishTimeout, func() { pipe.Close() }).Stop() // the client would reset a deadline
	var header []byte
	frames, limit := make([]byte, 0, frameBytes+4096), int(b.nc.MaxPayload())
	for i := range facts {
		m := &facts[i]
		if header = m.appendHeader(header[:0], after+uint64(i)); len(header)+len(m.Data) > limit {
			return nats.ErrMaxPayload
		}
		if frames = m.appendFrame(frames, header); len(frames) < frameBytes && i < len(facts)-1 {
			continue
		}
		if _, err := pipe.Write(frames); err != nil {
			pipe.Close() // it may end within a message; the client reconnects
			return errors.Join(nats.ErrDisconnected, err)
		}
		frames = frames[:0]
	}
	return nil
}

// appendHeader appends the headers that [Bus.fill] gives a fact, and the sequence that it follows.
func (m *Message) appendHeader(b []byte, after uint64) []byte {
	b = cloudevent.AppendHeaders(append(b, "NATS/1.0\r\n"...), m.fact)
	b = append(append(b, headerPosition+": "...), m.pos.String()...)
	b = append(append(b, "\r\n"+headerID+": "...), m.ID...)
	b = strconv.AppendUint(append(b, "\r\n"+headerExpectSeq+": "...), after, 10)
	return append(b, "\r\n\r\n"...)
}

// appendFrame appends the message as an HPUB operation of the NATS protocol.
func (m *Message) appendFrame(b, header []byte) []byte {
	b = append(append(b, "HPUB "...), m.Subject...)
	b = strconv.AppendInt(append(b, ' '), int64(len(header)), 10)
	b = strconv.AppendInt(append(b, ' '), int64(len(header)+len(m.Data)), 10)
	return append(append(append(append(b, "\r\n"...), header...), m.Data...), "\r\n"...)
}
