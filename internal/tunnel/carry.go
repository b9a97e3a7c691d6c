package tunnel

import (
	"io"
	"net"
)

// Carry proxies between a tunnel and a local TCP connection until both directions have ended or one fails.
// It closes both connections.
func Carry(conn io.ReadWriteCloser, local net.Conn) error {
	defer local.Close()
	p := New(Config{Out: 1, In: []io.Writer{half{local}}})
	defer p.Close()
	go func() {
		Copy(p.Out(0), local) // on error, the other side sees the stream end
		_ = p.Out(0).Close()
	}()
	return p.Serve(conn)
}

// Copy copies from src to dst until either ends or fails, in pieces that are large enough for a fast link.
func Copy(dst io.Writer, src io.Reader) {
	_, _ = io.CopyBuffer(struct{ io.Writer }{dst}, struct{ io.Reader }{src}, make([]byte, blockSize))
}

// half is the writing half of a TCP connection.
type half struct{ net.Conn }

// Close shuts down the writing half, and leaves the reading half open.
func (h half) Close() error {
	if c, ok := h.Conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return nil
}
