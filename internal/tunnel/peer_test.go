package tunnel

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
)

// brittle is a connection that breaks after a number of written bytes.
type brittle struct {
	net.Conn
	mu   sync.Mutex
	left int
}

func (b *brittle) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(p) > b.left {
		n, _ := b.Conn.Write(p[:b.left])
		b.Conn.Close()
		return n, io.ErrClosedPipe
	}
	b.left -= len(p)
	return b.Conn.Write(p)
}

// pair connects two peers again and again until both are done. Each connection carries a random number of bytes, with
// roughly the given mean.
func pair(t *testing.T, a, b *Peer, mean int) (connections int) {
	t.Helper()
	for connections < 10_000 {
		connections++
		x, y := net.Pipe()
		var both sync.WaitGroup
		var errA, errB error
		both.Go(func() { errA = a.Serve(&brittle{Conn: x, left: rand.N(2 * mean)}) })
		both.Go(func() { errB = b.Serve(&brittle{Conn: y, left: rand.N(2 * mean)}) })
		both.Wait()
		if errA == nil && errB == nil {
			return connections
		}
	}
	t.Fatal("the peers do not come to an end")
	return connections
}

// Every byte arrives once and in order, however often the connection breaks.
func TestStreamsSurviveTheirConnections(t *testing.T) {
	data := [3][]byte{}
	for i := range data {
		data[i] = make([]byte, 700_000+i)
		for j := range data[i] {
			data[i][j] = byte(rand.Uint32())
		}
	}
	var got [3]bytes.Buffer
	client := New(Config{Out: 1, In: []io.Writer{&got[1], &got[2]}})
	job := New(Config{Out: 2, In: []io.Writer{&got[0]}, Attempt: 7})
	for i, o := range []*Outgoing{client.Out(0), job.Out(0), job.Out(1)} {
		go func() {
			for rest := data[i]; len(rest) > 0; {
				n := min(len(rest), 1+rand.N(50_000))
				_, _ = o.Write(rest[:n])
				rest = rest[n:]
			}
			_ = o.Close()
		}()
	}
	n := pair(t, client, job, 200_000)
	for i := range data {
		if !bytes.Equal(got[i].Bytes(), data[i]) {
			t.Errorf("stream %d: %d bytes arrived of %d, or others", i, got[i].Len(), len(data[i]))
		}
	}
	if client.Attempt() != 7 {
		t.Errorf("attempt %d", client.Attempt())
	}
	t.Log(n, "connections")
}

// stuck is a writer that blocks until the test releases it through its channel.
type stuck struct{ let chan struct{} }

func (s stuck) Write(p []byte) (int, error) { <-s.let; return len(p), nil }

// A stream that is not read blocks its writer after Window bytes, and does not block other streams.
func TestSlowReaderHoldsUpItsOwnStreamOnly(t *testing.T) {
	slow, quick := stuck{make(chan struct{})}, new(bytes.Buffer)
	client := New(Config{In: []io.Writer{slow, quick}})
	job := New(Config{Out: 2})
	x, y := net.Pipe()
	ended := make(chan error, 2)
	go func() { ended <- client.Serve(x) }()
	go func() { ended <- job.Serve(y) }()
	wrote := make(chan struct{})
	go func() {
		_, _ = job.Out(0).Write(make([]byte, 10*Window))
		_ = job.Out(0).Close()
		close(wrote)
	}()
	_, _ = io.Copy(job.Out(1), strings.NewReader(strings.Repeat("x", 3*Window))) // would hang if the unread stream blocked this one
	_ = job.Out(1).Close()
	select {
	case <-wrote:
		t.Error("nothing held up the writer of a stream that nobody reads")
	default:
	}
	close(slow.let)
	<-wrote
	for range 2 {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
	if quick.Len() != 3*Window {
		t.Errorf("%d bytes of the other stream arrived", quick.Len())
	}
}

// Signal and resize requests are queued until there is a connection. A client finishes when the job's output streams
// end, even if its own outgoing stream is still open.
func TestOrdersWaitForAConnection(t *testing.T) {
	var asked []string
	client := New(Config{Out: 1, In: []io.Writer{io.Discard}, OnlyIn: true})
	job := New(Config{Out: 1, In: []io.Writer{io.Discard}, OnlyOut: true,
		Resize: func(rows, cols int) {
			if rows == 40 && cols == 132 {
				asked = append(asked, "size")
			}
		},
		Signal: func(name string) { asked = append(asked, name) }})
	client.Resize(40, 132)
	client.Signal("SIGINT")
	_ = job.Out(0).Close()
	x, y := net.Pipe()
	ended := make(chan error, 1)
	go func() { ended <- client.Serve(x) }()
	if err := errors.Join(job.Serve(y), <-ended); err != nil || !slices.Equal(asked, []string{"size", "SIGINT"}) {
		t.Errorf("asked for %q, %v", asked, err)
	}
}

func TestRefusalArrivesWhole(t *testing.T) {
	client := New(Config{In: []io.Writer{io.Discard}})
	defer client.Close()
	x, y := net.Pipe()
	go Fail(y, entropy.Errorf(entropy.CodeNotFound, "nothing listens on port 1").WithHint("start it"))
	err := client.Serve(x)
	if e, ok := errors.AsType[*Refusal](err); !ok || entropy.ErrorCode(err) != entropy.CodeNotFound || e.Said.Hint != "start it" {
		t.Errorf("got %v", err)
	}
}

// A job whose client has gone blocks for DetachAfter, and then never again. A client that returns learns of that, and
// still gets the data from before, and the end.
func TestDetach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got bytes.Buffer
		detached := 0
		client := New(Config{In: []io.Writer{&got}, Detached: func(attempt int) { detached = attempt }})
		job := New(Config{Out: 1, Attempt: 2, DetachAfter: time.Minute})
		began := time.Now()
		for range 2 {
			if n, err := job.Out(0).Write(make([]byte, 3*Window)); n != 3*Window || err != nil || time.Since(began) != time.Minute {
				t.Errorf("wrote %d bytes in %s: %v", n, time.Since(began), err)
			}
		}
		_ = job.Out(0).Close()
		pair(t, client, job, 100*Window)
		if detached != 2 || got.Len() != Window {
			t.Errorf("the client got %d bytes, and was told of attempt %d", got.Len(), detached)
		}
	})
}

// Nothing is discarded while the client is connected, however slow it is, or while the output fits the window.
func TestDetachOnlyIfBlockedAndAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := stuck{make(chan struct{})}
		var got bytes.Buffer
		client := New(Config{In: []io.Writer{io.MultiWriter(slow, &got)}, Detached: func(int) { t.Error("the job has detached") }})
		job := New(Config{Out: 1, DetachAfter: time.Minute})
		<-time.After(time.Hour)
		_, _ = job.Out(0).Write(make([]byte, Window))
		x, y := net.Pipe()
		var all sync.WaitGroup
		all.Go(func() { _ = client.Serve(x) })
		all.Go(func() { _ = job.Serve(y) })
		synctest.Wait()
		all.Go(func() {
			_, _ = job.Out(0).Write(make([]byte, 2*Window))
			_ = job.Out(0).Close()
		})
		<-time.After(time.Hour)
		close(slow.let)
		if all.Wait(); got.Len() != 3*Window {
			t.Errorf("the client got %d bytes", got.Len())
		}
	})
}

// A stream sends no more than the other end accepts, and a terminal keeps little output in transit.
func TestWindows(t *testing.T) {
	for _, c := range []struct {
		hello    string
		terminal bool
		want     int
	}{
		{`{"received":[0],"window":4194304}`, false, Window},
		{`{"received":[0],"window":4194304}`, true, shortWindow},
		{`{"received":[0]}`, false, shortWindow},
	} {
		synctest.Test(t, func(t *testing.T) {
			job := New(Config{Out: 1, Terminal: c.terminal})
			x, y := net.Pipe()
			var all sync.WaitGroup
			all.Go(func() { _ = job.Serve(y) })
			all.Go(func() { _, _ = job.Out(0).Write(make([]byte, 2*Window)) })
			all.Go(func() { _, _ = x.Write((&frame{kind: kindHello, payload: []byte(c.hello)}).append(nil)) })
			got := 0
			all.Go(func() {
				for r := bufio.NewReaderSize(x, blockSize); ; {
					f, err := readFrame(r)
					if err != nil {
						return
					} else if f.kind == kindData {
						got += len(f.payload)
					}
				}
			})
			synctest.Wait()
			job.Close()
			if all.Wait(); got != c.want {
				t.Errorf("%+v: %d bytes were sent without an acknowledgment", c, got)
			}
		})
	}
}
