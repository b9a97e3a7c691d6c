package tunnel

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	// Silence is the idle timeout of a connection. To keep the connection open, each side sends a ping every Silence/3.
	Silence = 45 * time.Second
	// maxOrders limits the number of queued signal and resize frames.
	maxOrders = 64
)

// Config describes the streams and callbacks of a [Peer].
type Config struct {
	// Out is the number of outgoing streams. It must equal the length of the other side's In.
	Out int
	// In holds a writer for each incoming stream. A writer that is an io.Closer is closed at the end of its stream.
	// After a write error, the rest of that stream is discarded.
	In []io.Writer
	// OnlyOut makes the tunnel finish as soon as its outgoing streams have ended, even if incoming ones are still open.
	// OnlyIn does the reverse.
	OnlyOut, OnlyIn bool
	// Terminal keeps little output in transit, so that the output stops soon after Ctrl-C.
	Terminal bool
	// Attempt is the job's attempt number, which is sent to the other side.
	Attempt int
	// Resize and Signal handle the other side's requests, one call at a time. If nil, such requests are ignored.
	Resize func(rows, cols int)
	Signal func(name string)
	// Download, if not nil, receives the reports of [ReportDownload].
	Download func(Download)
	// Connected, if not nil, is called when the other side has answered on a connection, before any data from it is delivered.
	Connected func()
	// DetachAfter, if not 0, is how long the other side may be disconnected before it no longer blocks a writer. From the
	// first write that would block, all outgoing streams discard their data, and only report their ends.
	DetachAfter time.Duration
	// Detached, if not nil, is called on each connection to a side that has begun to discard data, with its attempt number.
	Detached func(attempt int)
}

// Peer is one end of a tunnel. Its methods may be called from any goroutine.
type Peer struct {
	conf Config
	mu   sync.Mutex
	cond *sync.Cond // uses mu; broadcast when any field below changes

	out    []*Outgoing
	in     []*incoming
	orders [][]byte // encoded signal and resize frames waiting to be sent
	link   *link    // nil while disconnected
	since  time.Time
	closed bool
	done   chan struct{}
	over   bool // the channel done has been closed

	met     chan struct{} // closed after the first handshake
	attempt int           // as reported by the other side

	absence  *time.Timer // wakes the writers after Config.DetachAfter; nil without that
	detached bool
}

// link is one connection.
type link struct {
	conn io.ReadWriteCloser
	gone chan struct{} // closed when its goroutines have exited
	end  bool          // it is closed, or about to be
	met  bool          // the other side's hello has arrived
	ping bool
}

// New returns a peer that has no connection yet.
func New(conf Config) *Peer {
	p := &Peer{conf: conf, done: make(chan struct{}), met: make(chan struct{}), since: time.Now()}
	p.cond = sync.NewCond(&p.mu)
	window := Window
	if conf.Terminal {
		window = shortWindow
	}
	for range conf.Out {
		p.out = append(p.out, &Outgoing{mu: &p.mu, cond: p.cond, discards: p.discards, window: window})
	}
	if conf.DetachAfter > 0 {
		p.absence = time.AfterFunc(conf.DetachAfter, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.cond.Broadcast()
		})
	}
	for _, w := range conf.In {
		in := &incoming{to: w}
		p.in = append(p.in, in)
		go p.deliver(in)
	}
	return p
}

// discards reports whether a write must discard its data, given whether its stream's window is full. The lock is held.
func (p *Peer) discards(full bool) bool {
	if full && p.absence != nil && p.link == nil && time.Since(p.since) >= p.conf.DetachAfter {
		p.detached = true
	}
	return p.detached
}

// Out returns the i-th outgoing stream.
func (p *Peer) Out(i int) *Outgoing { return p.out[i] }

// Done returns a channel that is closed when all required streams have been delivered completely.
func (p *Peer) Done() <-chan struct{} { return p.done }

// Met returns a channel that is closed after the first handshake with the other side.
func (p *Peer) Met() <-chan struct{} { return p.met }

// Attempt returns the attempt number that the other side reported, or 0 before the first connection.
func (p *Peer) Attempt() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.attempt
}

// Alone returns how long the peer has been disconnected, or 0 while it is connected.
func (p *Peer) Alone() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.link != nil {
		return 0
	}
	return time.Since(p.since)
}

// Resize tells the other side the size of the terminal.
func (p *Peer) Resize(rows, cols int) {
	b := binary.BigEndian.AppendUint16(nil, uint16(rows))
	p.order(frame{kind: kindResize, payload: binary.BigEndian.AppendUint16(b, uint16(cols))})
}

// Signal asks the other side to send the job a signal, such as "SIGINT". While disconnected, the request is queued.
func (p *Peer) Signal(name string) { p.order(frame{kind: kindSignal, payload: []byte(name)}) }

func (p *Peer) order(f frame) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.orders) < maxOrders {
		p.orders = append(p.orders, f.append(nil))
	}
	p.cond.Broadcast()
}

// Close abandons the tunnel. Later writes fail, and undelivered data is discarded.
func (p *Peer) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, o := range p.out {
		o.ended = true
	}
	if p.link != nil {
		p.link.close()
	}
	p.cond.Broadcast()
}

// close ends the connection. The peer's lock is held.
func (l *link) close() {
	if !l.end {
		l.end = true
		_ = l.conn.Close() // this unblocks its reader and writer
	}
}

// deliver copies an incoming stream to its writer.
func (p *Peer) deliver(in *incoming) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for refused := false; ; {
		for in.buf.size == 0 && !in.ended && !p.closed {
			p.cond.Wait()
		}
		if p.closed {
			return
		}
		if in.buf.size == 0 { // an empty buffer here means that the stream has ended
			break
		}
		piece := in.buf.at(0)
		p.mu.Unlock()
		if !refused {
			_, err := in.to.Write(piece)
			refused = err != nil
		}
		p.mu.Lock()
		in.buf.drop(len(piece))
		in.taken += uint64(len(piece))
		p.cond.Broadcast()
	}
	if c, ok := in.to.(io.Closer); ok {
		p.mu.Unlock()
		_ = c.Close() // all data has been written already
		p.mu.Lock()
	}
	in.taken++
	p.settle()
	p.cond.Broadcast()
}

// settle closes p.done if the tunnel has finished. The lock is held.
func (p *Peer) settle() {
	over := true
	for _, o := range p.out {
		over = over && (o.taken || p.conf.OnlyIn)
	}
	for _, in := range p.in {
		over = over && (in.over() || p.conf.OnlyOut)
	}
	if over && !p.over {
		p.over = true
		close(p.done)
	}
}

// Serve exchanges frames over a connection, and returns nil when the tunnel has finished. If the connection breaks, call
// Serve again with a new one to resume, unless the error is a [Refusal]. Serve first closes any previous connection
// that is still in use, and closes conn before it returns.
func (p *Peer) Serve(conn io.ReadWriteCloser) error {
	l := &link{conn: conn, gone: make(chan struct{})}
	greeting, err := p.begin(l)
	if err != nil {
		conn.Close()
		return err
	}
	silence := time.AfterFunc(Silence, func() { conn.Close() })
	pings := time.NewTicker(Silence / 3)
	stop := make(chan struct{})
	var helpers sync.WaitGroup
	helpers.Go(func() { p.ping(l, pings.C, stop) })
	sent := make(chan error, 1)
	helpers.Go(func() { sent <- p.send(l, greeting) })
	err = p.receive(l, silence)

	p.mu.Lock()
	l.close()
	if p.link, p.since = nil, time.Now(); p.absence != nil {
		p.absence.Reset(p.conf.DetachAfter)
	}
	over := p.over
	p.cond.Broadcast()
	p.mu.Unlock()
	close(stop)
	silence.Stop()
	pings.Stop()
	helpers.Wait()
	close(l.gone)
	if _, refused := errors.AsType[*Refusal](err); !refused {
		if over {
			return nil
		}
		err = errors.Join(err, <-sent)
	}
	return err
}

// begin makes l the only connection and returns the first frame for it.
func (p *Peer) begin(l *link) (greeting []byte, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.link != nil {
		old := p.link
		old.close()
		p.mu.Unlock()
		<-old.gone
		p.mu.Lock()
	}
	if p.closed {
		return nil, errors.New("the tunnel was abandoned")
	}
	p.link = l
	h := hello{Attempt: p.conf.Attempt, Received: make([]uint64, len(p.in)), Detached: p.detached, Window: Window}
	for i, in := range p.in {
		h.Received[i], in.told = in.received, 0
	}
	b, err := json.Marshal(h)
	f := frame{kind: kindHello, payload: b}
	return f.append(nil), err
}

func (p *Peer) ping(l *link, tick <-chan time.Time, stop <-chan struct{}) {
	for {
		select {
		case <-tick:
			p.mu.Lock()
			l.ping = true
			p.cond.Broadcast()
			p.mu.Unlock()
		case <-stop:
			return
		}
	}
}

// send writes pending frames until the tunnel has finished or l is closed.
func (p *Peer) send(l *link, b []byte) error {
	for {
		if _, err := l.conn.Write(b); err != nil {
			return err
		}
		p.mu.Lock()
		b = p.pending(l, b[:0])
		for len(b) == 0 && !l.end && (!p.over || !l.met) {
			p.cond.Wait()
			b = p.pending(l, b)
		}
		if len(b) == 0 { // nothing more will need to be sent
			l.close()
			p.mu.Unlock()
			return nil
		}
		p.mu.Unlock()
	}
}

// pending appends the frames that are due. The lock is held.
func (p *Peer) pending(l *link, b []byte) []byte {
	if l.end { // another connection may have taken over
		return b
	}
	if l.ping {
		b, l.ping = (&frame{kind: kindPing}).append(b), false
	}
	if !l.met {
		return b
	}
	for _, o := range p.orders {
		b = append(b, o...)
	}
	p.orders = nil
	for i, in := range p.in {
		if in.told != in.taken {
			in.told = in.taken
			b = (&frame{kindTaken, uint8(i), binary.BigEndian.AppendUint64(nil, in.taken)}).append(b)
		}
	}
	for i, o := range p.out {
		for full := len(b) + blockSize; len(b) < full; {
			f := o.next(uint8(i))
			if f == nil {
				break
			}
			b = f.append(b)
		}
	}
	return b
}

// receive acts on frames until the connection ends.
func (p *Peer) receive(l *link, silence *time.Timer) error {
	r := bufio.NewReaderSize(l.conn, blockSize+maxPayload)
	for {
		f, err := readFrame(r)
		if err != nil {
			return err
		}
		silence.Reset(Silence)
		if err := p.accept(l, f); err != nil {
			return err
		}
	}
}

// accept acts on one frame.
func (p *Peer) accept(l *link, f frame) error {
	switch f.kind {
	case kindFail:
		return failure(f.payload)
	case kindResize:
		if len(f.payload) == 4 && p.conf.Resize != nil {
			p.conf.Resize(int(binary.BigEndian.Uint16(f.payload)), int(binary.BigEndian.Uint16(f.payload[2:])))
		}
		return nil
	case kindSignal:
		if p.conf.Signal != nil {
			p.conf.Signal(string(f.payload))
		}
		return nil
	case kindDownload:
		var d Download
		if p.conf.Download != nil && json.Unmarshal(f.payload, &d) == nil {
			p.conf.Download(d)
		}
		return nil
	case kindHello:
		if p.conf.Connected != nil {
			p.conf.Connected()
		}
		if h := new(hello); p.conf.Detached != nil && json.Unmarshal(f.payload, h) == nil && h.Detached {
			p.conf.Detached(h.Attempt)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.cond.Broadcast()
	switch f.kind {
	case kindHello:
		return p.handleHello(l, f.payload)
	case kindData, kindEnd:
		if int(f.stream) >= len(p.in) {
			return fmt.Errorf("unknown stream %d", f.stream)
		}
		in := p.in[f.stream]
		err := in.receive(f.payload)
		if f.kind == kindEnd && err == nil {
			in.ended = true
			in.received++
		}
		return err
	case kindTaken:
		if int(f.stream) >= len(p.out) || len(f.payload) != 8 {
			return fmt.Errorf("malformed receipt of stream %d", f.stream)
		}
		err := p.out[f.stream].acknowledge(binary.BigEndian.Uint64(f.payload))
		p.settle()
		return err
	}
	return nil // a ping, or an unknown frame from a newer release
}

// handleHello handles the other side's hello, and resumes each outgoing stream at the reported position. The lock is held.
func (p *Peer) handleHello(l *link, payload []byte) error {
	var h hello
	if err := json.Unmarshal(payload, &h); err != nil {
		return fmt.Errorf("malformed greeting: %w", err)
	}
	if len(h.Received) != len(p.out) || l.met {
		return errors.New("the peer is not an endpoint of this tunnel")
	}
	for i, o := range p.out {
		if err := o.resume(h.Received[i], max(h.Window, shortWindow)); err != nil {
			return err
		}
	}
	p.attempt, l.met = h.Attempt, true
	select {
	case <-p.met:
	default:
		close(p.met)
	}
	return nil
}
