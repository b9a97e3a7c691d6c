package api

import (
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

const (
	// searchWindow is how long a GET /healthz from a host is remembered. If a worker's first heartbeats come from that host
	// within this time, the worker is assumed to have sent it while searching for the active control plane; see reachReports.
	searchWindow = time.Minute
	// maxSearches bounds the hosts whose searches are remembered.
	maxSearches = 1 << 14
	// promptBeat is the number of the one heartbeat that is deliberately rejected for a worker of an earlier release.
	// The worker's reaction shows whether it knows a second address; see reachReports. The first heartbeat is accepted,
	// so that the worker renews its leases.
	promptBeat = 2
)

var errSearchPrompt = entropy.Errorf(entropy.CodeUnavailable, "one heartbeat is refused, to check whether this older worker knows the standby's address")

// reachReports records whether each worker could reach the standby after a failover. The zero value is ready to use.
//
// Workers of earlier releases do not report this, so it is inferred. After a failed call, a worker with several server
// addresses searches for the active control plane with GET /healthz. A worker with one address never does.
type reachReports struct {
	mu       sync.Mutex
	workers  map[entropy.WorkerID]reachReport
	searches map[string]time.Time // time of the last search, by host
}

type reachReport struct {
	incarnation uint64
	header      string // the worker's last service.HeaderReach value
	searched    bool
	beats       int
}

// noteSearch records a health check, because it may come from an older worker that is searching for the control plane.
func (all *reachReports) noteSearch(r *http.Request) {
	if !strings.HasPrefix(r.UserAgent(), "Go-http-client/") {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.searches == nil {
		all.searches = make(map[string]time.Time)
	}
	if len(all.searches) >= maxSearches {
		maps.DeleteFunc(all.searches, func(_ string, at time.Time) bool { return time.Since(at) > searchWindow })
	}
	if len(all.searches) < maxSearches {
		all.searches[remote(r)] = time.Now()
	}
}

// noteHeartbeat records whether the calling worker could reach the standby after a failover. It returns an error if the
// heartbeat must be refused to find that out; see promptBeat.
func (all *reachReports) noteHeartbeat(r *http.Request, incarnation uint64) error {
	id := entropy.WorkerID(core.PrincipalFrom(r.Context()).Name)
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.workers == nil {
		all.workers = make(map[entropy.WorkerID]reachReport)
	}
	report := all.workers[id]
	if report.incarnation != incarnation {
		report = reachReport{incarnation: incarnation}
	}
	if report.beats++; report.beats <= promptBeat+1 && time.Since(all.searches[remote(r)]) < searchWindow {
		report.searched = true
	}
	report.header = r.Header.Get(service.HeaderReach)
	all.workers[id] = report
	if report.beats == promptBeat && report.header == "" && !report.searched {
		return errSearchPrompt
	}
	return nil
}

// FailoverObstacle explains why a live worker might not reconnect after a failover to the standby, and how to fix that.
// It returns "" if there is no known obstacle.
func (s *Server) FailoverObstacle(w *entropy.WorkerInfo) string {
	s.reach.mu.Lock()
	report, heard := s.reach.workers[w.ID]
	s.reach.mu.Unlock()
	reached, planes, _ := strings.Cut(report.header, " ")
	switch old := heard && report.header == ""; {
	case !heard && w.LastHeartbeat != nil: // the worker runs in the control plane's process
		return ""
	case old && report.searched:
		return ""
	case old:
		return "an older release does not learn the standby's address; upgrade, or put both addresses in --server"
	case planes != addressesOf(s.conf.Pair):
		return "the connection to the standby is not checked yet"
	case reached != "true":
		return "the standby's port was unreachable at the last heartbeat; if that lasts, open it, or add an address of the standby to --server"
	}
	return ""
}
