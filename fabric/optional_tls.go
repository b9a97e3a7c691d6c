package fabric

import (
	"bufio"
	"crypto/tls"
	"net"
	"sync"
)

// optionalTLS serves TLS and plain HTTP on one loopback port. Any account can take that port while the control plane is
// stopped, so clients need TLS to verify it. Browsers and curl do not know the CA, and use plain HTTP.
type optionalTLS struct {
	net.Listener
	config *tls.Config
}

// Accept returns a connection that chooses its protocol at first use, so that a silent client delays no other.
func (l optionalTLS) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &optionalTLSConn{conn, sync.OnceValue(func() net.Conn {
		const handshakeRecord = 0x16
		plain := &peekedConn{conn, bufio.NewReaderSize(conn, 1)}
		if first, err := plain.reader.Peek(1); err == nil && first[0] == handshakeRecord {
			return tls.Server(plain, l.config)
		}
		return plain // after an error, the next read fails too
	})}, nil
}

type optionalTLSConn struct {
	net.Conn
	stream func() net.Conn // waits for the client's first byte
}

func (c *optionalTLSConn) Read(p []byte) (int, error)  { return c.stream().Read(p) }
func (c *optionalTLSConn) Write(p []byte) (int, error) { return c.stream().Write(p) }

// CloseWrite ends the output. Tunnels need it, and so does a response to a request whose body was not read.
func (c *optionalTLSConn) CloseWrite() error {
	conn := c.Conn
	if secure, ok := c.stream().(*tls.Conn); ok {
		conn = secure
	}
	return conn.(interface{ CloseWrite() error }).CloseWrite()
}

type peekedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c *peekedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
