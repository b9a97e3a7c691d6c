package journeys

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/service"
)

// The size of the file whose transfer is held, and the number of bytes after which that happens.
const (
	largeFile = 20 << 20
	holdAfter = 14 << 20
)

// link is a worker's connection to the control plane. It can be cut, and it can hold one kind of transfer part way.
type link struct {
	*httptest.Server
	opened chan struct{}

	mu     sync.Mutex
	target *url.URL
	route  string          // the method and the path prefix of the transfers that are held; "" for none
	bytes  map[string]int  // what those transfers have moved, by job; downloads of inputs have the key ""
	log    []string        // the requests and responses of those transfers
	asked  int             // the number of those requests
	up     context.Context // canceled by a cut
	cut    context.CancelFunc
}

func newLink(t *testing.T, target string) *link {
	l := &link{opened: make(chan struct{}), bytes: map[string]int{}}
	l.connect(target)
	l.Server = httptest.NewServer(l)
	t.Cleanup(func() {
		l.disconnect()
		l.Close()
	})
	return l
}

func (l *link) connect(target string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.target = &url.URL{Scheme: "http", Host: strings.TrimPrefix(target, "http://")}
	l.up, l.cut = context.WithCancel(context.Background())
}

func (l *link) disconnect() {
	l.mu.Lock()
	l.cut()
	l.mu.Unlock()
	l.CloseClientConnections()
}

// hold makes the link hold each job's transfers on a route once they have moved holdAfter bytes, until opened is closed.
func (l *link) hold(route string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.route = route
}

// holding returns how many jobs' transfers have reached the point where they are held.
func (l *link) holding() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, moved := range l.bytes {
		if moved >= holdAfter {
			n++
		}
	}
	return n
}

// requested returns how many requests the held route has had.
func (l *link) requested() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.asked
}

// most returns the largest number of bytes that one job's transfers have moved.
func (l *link) most() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, moved := range l.bytes {
		n = max(n, moved)
	}
	return n
}

// record adds a step of a job's transfer to the log.
func (l *link) record(job, step string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.log = append(l.log, fmt.Sprintf("%s job %s, after %d bytes: %s", time.Now().Format(time.StampMilli), job, l.bytes[job], step))
}

// history returns the log, for the message of a failed test.
func (l *link) history() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.log, "\n")
}

func (l *link) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	l.mu.Lock()
	target, up, held := l.target, l.up, l.route != "" && strings.HasPrefix(r.Method+" "+r.URL.Path, l.route)
	if held {
		l.asked++
	}
	l.mu.Unlock()
	if up.Err() != nil {
		panic(http.ErrAbortHandler)
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(up, cancel)()
	job := r.URL.Query().Get("job")
	if held {
		l.record(job, r.URL.RequestURI()+" "+r.Header.Get("Range"))
	}
	if held && r.ContentLength != 0 {
		r.Body = &heldBody{r.Body, ctx, l, job}
	}
	(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = target.Scheme, target.Host },
		ModifyResponse: func(answer *http.Response) error {
			answer.Header.Del(service.HeaderPlanes) // the worker must not learn a way around the link
			if held {
				l.record(job, answer.Status)
			}
			if held && r.Method == http.MethodGet {
				answer.Body = &heldBody{answer.Body, ctx, l, job}
			}
			return nil
		},
		FlushInterval: -1,
		ErrorLog:      log.New(io.Discard, "", 0),
		ErrorHandler:  func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}).ServeHTTP(w, r.WithContext(ctx))
}

// heldBody is the body of a transfer that the link may hold.
type heldBody struct {
	io.ReadCloser
	ctx  context.Context
	link *link
	job  string
}

func (b *heldBody) Read(p []byte) (int, error) {
	l := b.link
	l.mu.Lock()
	due := l.bytes[b.job] >= holdAfter
	l.mu.Unlock()
	if due {
		select {
		case <-l.opened:
		case <-b.ctx.Done():
		}
	}
	if err := b.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := b.ReadCloser.Read(p)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes[b.job] += n
	return n, err
}
