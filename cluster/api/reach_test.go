package api

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

type pairAt struct{ Pair }

func (pairAt) Addresses() []string { return []string{"a:1", "b:1"} }

func TestFailoverObstacle(t *testing.T) {
	for _, tc := range []struct{ searcher, report, want string }{
		{"", "true a:1 b:1", ""},
		{"", "false a:1 b:1", "unreachable"},
		{"", "true a:1 replaced:1", "not checked"},
		{"", "false", "not checked"},
		{"entropy", "", "older release"},
		{"Go-http-client/1.1", "", ""},
	} {
		s := &Server{conf: Config{Pair: pairAt{}}}
		r := httptest.NewRequest("GET", "/", nil)
		r.Header.Set("User-Agent", tc.searcher)
		r.Header.Set(service.HeaderReach, tc.report)
		for beat := range 9 { // simulate a worker that searches for the primary only after a heartbeat is refused
			if s.reach.noteHeartbeat(r.WithContext(core.WithPrincipal(t.Context(), core.Principal{Name: "w"})), 1) == nil {
				continue
			}
			if beat != 1 || tc.report != "" {
				t.Errorf("%+v: heartbeat %d was refused", tc, beat)
			}
			s.reach.noteSearch(r)
		}
		if got := s.FailoverObstacle(&entropy.WorkerInfo{Worker: jobs.Worker{ID: "w"}}); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}
