// Package link connects the two control planes of a pair, and their witness, on the port of
// the API. Both ends prove by TLS that they hold a key derived from the pair's secret, so a
// link needs neither a running control plane nor the cluster's CA.
package link

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"math/big"
	"net"
	"os"
	"time"

	"github.com/entropy-fabric/entropy/cluster/identity"
)

const (
	// marker is the first byte of a link. Neither HTTP nor TLS starts with it.
	marker = 0
	// helloTimeout is the timeout for dialing and for the first exchange of messages.
	helloTimeout = 3 * time.Second
)

// PlaneKey returns the key of a pair's control planes.
func PlaneKey(secret []byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(identity.Derive(secret, "pair/plane"))
}

// WitnessKey returns the key that the named worker uses as the pair's witness.
func WitnessKey(secret []byte, name string) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(identity.Derive(secret, "pair/witness/"+name))
}

// Conn carries lines of JSON, and the replication stream.
type Conn struct {
	net.Conn
	raw  net.Conn
	in   *bufio.Reader
	peer ed25519.PublicKey
	stop func() bool
}

// Dial opens a link to the host whose public key is peer. The link is closed when ctx is done. It has a deadline
// for the first exchange, which the caller may replace.
func Dial(ctx context.Context, address string, key ed25519.PrivateKey, peer ed25519.PublicKey) (*Conn, error) {
	raw, err := (&net.Dialer{Timeout: helloTimeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if _, err := raw.Write([]byte{marker}); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	c, err := handshake(ctx, raw, key, tls.Client)
	if err == nil && !c.peer.Equal(peer) {
		return nil, errors.Join(ErrStranger, c.Close())
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, errors.Join(ErrStranger, err)
	}
	return c, err
}

// ErrStranger means that the address accepts connections, but not as a member of this pair.
var ErrStranger = errors.New("not a member of this pair")

// Accept performs the server handshake on a connection that [Listener] identified as a link. The caller must
// authenticate the peer with [Conn.Is].
func Accept(ctx context.Context, raw net.Conn, key ed25519.PrivateKey) (*Conn, error) {
	if _, err := io.ReadFull(raw, make([]byte, 1)); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return handshake(ctx, raw, key, tls.Server)
}

func handshake(ctx context.Context, raw net.Conn, key ed25519.PrivateKey, side func(net.Conn, *tls.Config) *tls.Conn) (*Conn, error) {
	if tcp, ok := raw.(*net.TCPConn); ok { // if keep-alive fails, the caller's deadlines still detect a dead host
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 3 * time.Second, Interval: time.Second, Count: 4})
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	secure := side(raw, &tls.Config{MinVersion: tls.VersionTLS13, ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true,
		InsecureSkipVerify: true, // the public key is compared instead
		Certificates:       []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}}})
	c := &Conn{Conn: secure, raw: raw, in: bufio.NewReaderSize(secure, 16<<10), stop: context.AfterFunc(ctx, func() { raw.Close() })}
	c.Within(helloTimeout)
	if err := secure.Handshake(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	c.peer, _ = secure.ConnectionState().PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	return c, nil
}

// Is reports whether the other end holds key.
func (c *Conn) Is(key ed25519.PrivateKey) bool { return c.peer.Equal(key.Public()) }

// Within sets the deadline for reads and writes to d from now.
func (c *Conn) Within(d time.Duration) {
	_ = c.SetDeadline(time.Now().Add(d)) // it fails only on a closed connection
}

// Send writes a message.
func (c *Conn) Send(v any) error { return json.NewEncoder(c.Conn).Encode(v) }

// Receive reads a message of at most 16 KiB.
func (c *Conn) Receive(v any) error {
	line, err := c.in.ReadSlice('\n')
	if err != nil {
		return err
	}
	return json.Unmarshal(line, v)
}

// ReceiveLong reads a message of any size. Call it only after [Conn.Is] has authenticated the peer.
func (c *Conn) ReceiveLong(v any) error {
	line, err := c.in.ReadBytes('\n')
	if err != nil {
		return err
	}
	return json.Unmarshal(line, v)
}

// Read implements [io.Reader].
func (c *Conn) Read(p []byte) (int, error) { return c.in.Read(p) }

// Close closes the link without waiting for the other end.
func (c *Conn) Close() error {
	c.stop()
	return c.raw.Close()
}
