package api

import (
	"net/http"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

// reachReports records whether each worker could reach the standby after a failover. The zero value is ready to use.
type reachReports struct {
	mu      sync.Mutex
	workers map[entropy.WorkerID]string // each worker's last service.HeaderReach value
}

// noteHeartbeat records the calling worker's report.
func (all *reachReports) noteHeartbeat(r *http.Request) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.workers == nil {
		all.workers = make(map[entropy.WorkerID]string)
	}
	all.workers[entropy.WorkerID(core.PrincipalFrom(r.Context()).Name)] = r.Header.Get(service.HeaderReach)
}

// FailoverObstacle explains why a live worker might not reconnect after a failover to the standby, and how to fix that.
// It returns "" if there is no known obstacle.
func (s *Server) FailoverObstacle(w *entropy.WorkerInfo) string {
	s.reach.mu.Lock()
	report, heard := s.reach.workers[w.ID]
	s.reach.mu.Unlock()
	reached, planes, _ := strings.Cut(report, " ")
	switch {
	case !heard && w.LastHeartbeat != nil: // the worker runs in the control plane's process
		return ""
	case planes != addressesOf(s.conf.Pair):
		return "the connection to the standby is not checked yet"
	case reached != "true":
		return "the standby's port was unreachable at the last heartbeat; if that lasts, open it, or add an address of the standby to --server"
	}
	return ""
}
