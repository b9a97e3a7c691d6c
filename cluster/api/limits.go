package api

import (
	"net/http"
	"sync"

	"github.com/entropy-fabric/entropy/api/core"
)

// requestClass is a class of requests with its own concurrency limit. Separate limits let a caller with hundreds of long
// polls or streams still make ordinary requests.
type requestClass uint8

const (
	classQuick    requestClass = iota // an ordinary request, answered immediately
	classLongPoll                     // a long poll
	classStream                       // a stream of events, or of a log
	classTransfer                     // an upload or a download
	numClasses
)

// classOf returns the class of a request.
func classOf(rt *route, r *http.Request) requestClass {
	switch {
	case rt.pace == transfer:
		return classTransfer
	case rt.pace == quick:
		return classQuick
	case acceptsStream(r):
		return classStream
	case r.Method != http.MethodGet && rt.pattern != "/v1/actions": // the wait time is in the body
		return classLongPoll
	}
	q := r.URL.Query()
	switch {
	case q.Has("follow"):
		return classStream
	case q.Has("wait") || q.Has("timeout"):
		return classLongPoll
	}
	return classQuick
}

// totalLimitFactor is the limit for all credentials together, as a multiple of the limit for one.
const totalLimitFactor = 8

// inFlight counts open requests by principal and class. An entry exists only while a request is open, so the number
// of connections bounds the map.
type inFlight struct {
	mu    sync.Mutex
	limit int
	open  map[inFlightKey]int
	all   [numClasses]int // totals per class; workers are exempt, so that other callers cannot lock them out
}

type inFlightKey struct {
	who core.Principal
	in  requestClass
}

func newInFlight(limit int) *inFlight { return &inFlight{limit: limit, open: map[inFlightKey]int{}} }

// enter counts a new request, or returns an error if a limit is reached.
func (f *inFlight) enter(s inFlightKey) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch worker := s.who.Role == core.RoleWorker; {
	case f.open[s] >= f.limit:
		return errBusy
	case worker:
	case f.all[s.in] >= totalLimitFactor*f.limit:
		return errTooManyClients
	default:
		f.all[s.in]++
	}
	f.open[s]++
	return nil
}

func (f *inFlight) leave(s inFlightKey) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.open[s]--; f.open[s] == 0 {
		delete(f.open, s)
	}
	if s.who.Role != core.RoleWorker {
		f.all[s.in]--
	}
}
