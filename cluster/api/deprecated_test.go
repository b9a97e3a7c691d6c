package api_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/entropytest"
)

// A server that sets the deprecated Config.Epoch instead of Config.Journal reports that epoch. It stops serving once a
// client reports a later one.
func TestConfigEpoch(t *testing.T) {
	var superseded []entropy.Position
	m := entropytest.NewMemory()
	w := newWorld(t, m, m, func(c *api.Config) {
		c.Epoch = 3
		c.Superseded = func(p entropy.Position) { superseded = append(superseded, p) }
	})
	for _, step := range []struct {
		seen   string
		status int
	}{{"", 200}, {"2", 200}, {"3", 200}, {"3:99", 200}, {"4", 503}, {"", 503}} {
		answer, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, w.url+"/v1/jobs", nil)
		r.Header.Set("Authorization", "Bearer "+w.admin)
		r.Header.Set(service.HeaderEpoch, step.seen)
		w.server.Handler().ServeHTTP(answer, r)
		if epoch := answer.Header().Get(service.HeaderEpoch); answer.Code != step.status || epoch != "3" {
			t.Errorf("having seen %q: status %d and epoch %q, want %d and 3", step.seen, answer.Code, epoch, step.status)
		}
	}
	if !slices.Equal(superseded, []entropy.Position{{Epoch: 4}}) {
		t.Errorf("superseded by %v, want epoch 4 once", superseded)
	}
}
