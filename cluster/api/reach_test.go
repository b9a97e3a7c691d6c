package api

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

type pairAt struct{ Pair }

func (pairAt) Addresses() []string { return []string{"a:1", "b:1"} }

func TestFailoverObstacle(t *testing.T) {
	for _, tc := range []struct{ report, want string }{
		{"true a:1 b:1", ""},
		{"false a:1 b:1", "unreachable"},
		{"true a:1 replaced:1", "not checked"},
		{"false", "not checked"},
	} {
		s := &Server{conf: Config{Pair: pairAt{}}}
		r := httptest.NewRequest("GET", "/", nil)
		r.Header.Set(service.HeaderReach, tc.report)
		s.reach.noteHeartbeat(r.WithContext(core.WithPrincipal(t.Context(), core.Principal{Name: "w"})))
		if got := s.FailoverObstacle(&entropy.WorkerInfo{ID: "w"}); (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}
