package supervisor

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/grantqueue"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/fastjson"
)

// ErrGone is wrapped by every error that a client returns after its connection to the supervisor has broken.
var ErrGone = errors.New("the supervisor is gone")

// Client is an agent's connection to the supervisor. Its methods mirror those of [Engine], and are safe for
// concurrent use. When the connection breaks, pending and later calls fail with [ErrGone].
type Client struct {
	conn  net.Conn
	hello Hello
	gone  chan struct{}

	write sync.Mutex

	mu      sync.Mutex
	next    uint64
	waiting map[uint64]chan message
	err     error
}

// Dial connects to the supervisor of a state directory.
func Dial(ctx context.Context, state string) (*Client, error) {
	conn, err := connect(ctx, state)
	if err != nil {
		return nil, err
	}
	c := &Client{conn: conn, gone: make(chan struct{}), waiting: map[uint64]chan message{}}
	go c.receive()
	var hello struct {
		Hello
		Reuse bool `json:"reuse"` // marks release 0.6.0, which states no level
	}
	if err := c.call(ctx, opHello, nil, &hello); err != nil {
		conn.Close()
		return nil, fmt.Errorf("connect to the supervisor: %w", err)
	}
	if c.hello = hello.Hello; hello.Reuse {
		c.hello.Level = 1
	}
	if c.hello.Protocol != protocolVersion {
		conn.Close()
		return nil, entropy.Errorf(entropy.CodeConflict, "the running supervisor (pid %d) uses protocol %d, but this release uses protocol %d",
			c.hello.PID, c.hello.Protocol, protocolVersion).
			WithHint("let its jobs finish under the release that started it, then start this release")
	}
	return c, nil
}

func connect(ctx context.Context, state string) (conn net.Conn, err error) {
	err = withSocket(state, func(path string) (err error) {
		var d net.Dialer
		conn, err = d.DialContext(ctx, "unix", path)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("connect to the supervisor: %w", err)
	}
	return conn, nil
}

// Hello returns the supervisor's handshake, with its identity and capabilities.
func (c *Client) Hello() Hello { return c.hello }

// Gone returns a channel that is closed when the connection breaks.
func (c *Client) Gone() <-chan struct{} { return c.gone }

// Close closes the connection. The supervisor and its jobs keep running.
func (c *Client) Close() error {
	err := c.conn.Close()
	<-c.gone
	return err
}

func (c *Client) receive() {
	r := bufio.NewReaderSize(c.conn, 64<<10)
	for {
		m, err := readMessage(r)
		c.mu.Lock()
		if err != nil {
			c.err = fmt.Errorf("%w: %w", ErrGone, err)
			c.waiting = nil
			c.mu.Unlock()
			close(c.gone)
			return
		}
		reply := c.waiting[m.ID]
		delete(c.waiting, m.ID)
		c.mu.Unlock()
		if reply != nil {
			reply <- m // buffered, so this never blocks
		}
	}
}

// call sends a request, and decodes the reply into out, which must be nil or point to a zero value.
func (c *Client) call(ctx context.Context, op string, body, out any) error {
	b, err := fastjson.Marshal(body)
	if err != nil {
		return err
	}
	reply := make(chan message, 1)
	c.mu.Lock()
	if c.waiting == nil {
		defer c.mu.Unlock()
		return c.err
	}
	c.next++
	id := c.next
	c.waiting[id] = reply
	c.mu.Unlock()
	if err := c.send(&message{ID: id, Op: op, Body: b}); err != nil {
		c.forget(id)
		return fmt.Errorf("%w: %w", ErrGone, err)
	}
	select {
	case m := <-reply:
		if m.Error != nil {
			return m.Error
		}
		if out == nil {
			return nil
		}
		return fastjson.Unmarshal(m.Body, out)
	case <-c.gone:
		return c.err
	case <-ctx.Done():
		c.forget(id)
		return fmt.Errorf("the supervisor did not answer %s: %w", op, ctx.Err())
	}
}

// send writes a request. It closes the connection if the write fails or times out, because a partial message would
// corrupt the stream.
func (c *Client) send(m *message) error {
	c.write.Lock()
	defer c.write.Unlock()
	_ = c.conn.SetWriteDeadline(time.Now().Add(30 * time.Second)) // fails only if the connection is closed
	err := writeMessage(c.conn, m)
	if err != nil {
		c.conn.Close()
	}
	return err
}

func (c *Client) forget(id uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.waiting, id)
}

// Start begins assignments; see [Engine.Start].
func (c *Client) Start(ctx context.Context, items []StartItem) ([]*entropy.Error, error) {
	var reply startReply
	err := c.call(ctx, opStart, startBody{items}, &reply)
	if err == nil && len(reply.Errors) != len(items) {
		err = fmt.Errorf("the supervisor answered %d of %d starts", len(reply.Errors), len(items))
	}
	return reply.Errors, err
}

// UpdateGrants adds or recalls granted jobs in the supervisor's queue. It requires Hello.Grants.
func (c *Client) UpdateGrants(ctx context.Context, o grantqueue.Order[StartItem]) (r grantqueue.Report, err error) {
	err = c.call(ctx, opGrants, o, &r)
	return r, err
}

// Stop asks assignments to end; see [Engine.Stop].
func (c *Client) Stop(ctx context.Context, stops []jobs.StopDirective) error {
	return c.call(ctx, opStop, stopBody{stops}, nil)
}

// Renew extends the boot clock time until which the assignments' leases can be relied on; see [Engine.Renew].
func (c *Client) Renew(ctx context.Context, ids []entropy.AssignmentID, trust time.Duration) error {
	return c.call(ctx, opRenew, renewBody{ids, trust}, nil)
}

// Shorten makes a run's lease count as valid until the given boot clock time at the latest. It reports whether the
// supervisor confirmed that.
func (c *Client) Shorten(ctx context.Context, id entropy.AssignmentID, trust time.Duration) bool {
	var done bool
	return c.call(ctx, opShorten, shortenBody{id, trust}, &done) == nil && done
}

// Held returns the supervisor's assignments; see [Engine.Held]. A timeout means that the supervisor is hung.
func (c *Client) Held(ctx context.Context) ([]entropy.Held, error) {
	wait := time.Minute
	if d, ok := ctx.Deadline(); ok {
		wait = time.Until(d)
	}
	var reply heldReply
	err := c.call(ctx, opHeld, heldBody{wait}, &reply)
	return reply.Held, err
}

// Exits returns the exits with a sequence number greater than `after`, up to the given limit. It blocks until there is
// one or ctx ends; see [spool.Spool.Exits].
func (c *Client) Exits(ctx context.Context, after uint64, limit int) ([]spool.Exit, error) {
	return c.GatherExits(ctx, after, limit, 0)
}

// GatherExits is like Exits, but first waits up to delay for more exits; see [spool.Spool.Gather].
func (c *Client) GatherExits(ctx context.Context, after uint64, limit int, delay time.Duration) ([]spool.Exit, error) {
	for {
		var reply exitsReply
		err := c.call(ctx, opExits, exitsBody{After: after, Limit: limit, Wait: 30 * time.Second, Delay: delay}, &reply)
		if err != nil || len(reply.Exits) > 0 {
			return reply.Exits, err
		}
	}
}

// Ends returns the assignments that have ended; see [spool.Spool.Ends].
func (c *Client) Ends(ctx context.Context, after uint64) ([]entropy.AssignmentID, uint64, error) {
	var reply endsReply
	err := c.call(ctx, opEnds, endsBody{after}, &reply)
	return reply.IDs, reply.Last, err
}

// Amend replaces an exit; see [spool.Spool.Amend].
func (c *Client) Amend(ctx context.Context, x spool.Exit) error { return c.call(ctx, opAmend, x, nil) }

// Decide removes assignments that have received a final verdict; see [Engine.Decide].
func (c *Client) Decide(ctx context.Context, ds []spool.Decision) error {
	return c.call(ctx, opDecide, decideBody{ds}, nil)
}

// Tell stores the agent's settings in the supervisor, which returns them in [Trial].
func (c *Client) Tell(ctx context.Context, word any) error { return c.call(ctx, opTell, word, nil) }

// Try tests which limits the supervisor enforces; see [Engine.Try].
func (c *Client) Try(ctx context.Context) (t Trial, err error) {
	err = c.call(ctx, opTry, nil, &t)
	return t, err
}

// MemoryProblem returns why memory limits cannot be enforced, or "" if they can. Unlike [Client.Try], it starts no process.
// It enables the cgroup controllers, so call it only if limits are on.
func (c *Client) MemoryProblem(ctx context.Context) (problem string, err error) {
	err = c.call(ctx, opMemory, nil, &problem)
	return problem, err
}

// Shutdown stops an idle supervisor, and waits until it has cleaned up or ctx ends. It returns CodeConflict if jobs are running.
func (c *Client) Shutdown(ctx context.Context) error {
	if err := c.call(ctx, opShutdown, nil, nil); err != nil && !errors.Is(err, ErrGone) {
		return err
	}
	select {
	case <-c.gone:
	case <-ctx.Done(): // the supervisor has accepted the request, and finishes alone
	}
	return nil
}
