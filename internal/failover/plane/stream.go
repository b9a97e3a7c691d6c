//go:build unix

package plane

import (
	"encoding/json"
	"io"
	"time"

	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// holdings lists the files and database page checksums that a standby already has.
type holdings struct {
	Files []backup.Stamp    `json:"files"`
	Pages map[string][]byte `json:"pages"`
}

// stream is one end of the replication stream. It distinguishes local delays and errors from those of the partner
// and the network. It is not safe for concurrent use.
type stream struct {
	p    *Plane
	conn *link.Conn

	failed   bool      // the link returned an error
	tooSlow  bool      // this standby is so slow that it blocks the primary's replies
	rounds   int       // the number of completed rounds
	resumed  time.Time // when the last wait for the link ended
	lastSent time.Time // when the standby last sent anything
	measured time.Time // when the standby last measured its disk
	received int       // bytes since then
}

const (
	progressInterval = time.Second / 2
	// Local work that holds up the stream for longer than stall counts as a stall. A standby that stalls twice in a
	// minute may not pair again for stallWindow, because it would soon be dropped as too slow.
	stall       = 1500 * time.Millisecond
	stallWindow = 30 * time.Second
)

func (p *Plane) openStream(c *link.Conn) *stream {
	p.update(func() { p.stream, p.trouble = c, "" })
	return &stream{p: p, conn: c, resumed: time.Now()}
}

func (s *stream) close() { s.p.update(func() { s.p.stream, s.p.ship, s.p.working = nil, nil, false }) }

// wait runs op, a read or write on the link. The time since the previous operation was spent on local work, so wait
// adds it to the deadline after which the partner counts as unresponsive.
func (s *stream) wait(op func() error) error {
	p := s.p
	p.mu.Lock()
	p.claimAt, p.working = p.claimAt.Add(time.Since(s.resumed)), false
	if s.rounds > 2 && time.Since(s.resumed) > stall { // the first rounds are slow because they catch up
		p.stalls.add()
		s.tooSlow = time.Since(s.resumed) > refuseAfter && p.stalls.has(2, crashWindow)
	}
	p.mu.Unlock()
	s.conn.Within(streamTimeout)
	err := op()
	s.failed, s.resumed = s.failed || err != nil, time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.working = true
	return err
}

func (s *stream) send(v any) error {
	s.lastSent = time.Now()
	return s.wait(func() error { return s.conn.Send(v) })
}

// Write writes to the link. The primary sends its rounds through it.
func (s *stream) Write(b []byte) (n int, err error) {
	err = s.wait(func() error { n, err = s.conn.Write(b); return err })
	return n, err
}

// Read receives rounds on the standby. During a long round it sends spaces to the primary as a keep-alive.
func (s *stream) Read(b []byte) (n int, err error) {
	if err = s.wait(func() error { n, err = s.conn.Read(b); return err }); err != nil {
		return n, err
	}
	s.received += n
	s.p.mu.Lock()
	s.p.recordContact(failover.Standby)
	s.p.mu.Unlock()
	if time.Since(s.lastSent) > progressInterval {
		s.lastSent = time.Now()
		_, err = s.Write([]byte{' '})
	}
	return n, err
}

// confirmations reads the standby's answers until the link ends, and then closes the channel.
func (s *stream) confirmations() <-chan hello {
	answers := make(chan hello, 1) // one answer per round
	go func() {
		defer close(answers)
		for in := json.NewDecoder(progress{s.p, s.conn}); ; {
			var h hello
			if in.Decode(&h) != nil {
				return
			}
			answers <- h
		}
	}()
	return answers
}

// progress wraps the primary's reads from the standby. Any data shows that the standby is alive, so it postpones the
// time at which the primary asks the witness to continue alone.
type progress struct {
	p *Plane
	io.Reader
}

func (r progress) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	if due := time.Now().Add(primaryClaims); n > 0 && due.After(r.p.claimAt) {
		r.p.claimAt = due
	}
	return n, err
}
