package api_test

import (
	"fmt"
	"net/http"
	"strconv"
	"testing"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// proves P-4 (upgrades): a worker of a later release can register and renew its leases, although its requests have new
// fields. One of release 0.6.0 gets the flags without which it drops a project's files.
func TestWorkersOfOtherLevels(t *testing.T) {
	w, _ := memoryWorld(t)
	key := w.key("w1")
	call := func(level int, path, body string) request {
		return request{method: "POST", path: "/v1/worker/" + path, token: key, body: body, header: map[string]string{service.HeaderAPILevel: strconv.Itoa(level)}}
	}
	w.knowWorker("w1")
	registration := fmt.Sprintf(`{"nonce":"n","boot_id":"b","spool_id":"s","slots":1,"key_hash":%q,"novelty":1}`, identity.Hash(key))
	const beat = `{"incarnation":1,"seq":1,"novelty":1}`
	w.want(call(core.Level, "register", registration), http.StatusBadRequest, "novelty")
	w.want(call(core.Level+1, "register", registration), http.StatusOK, `"files_follow":true`, fmt.Sprintf(`"level":%d`, core.Level))
	w.want(call(core.Level, "heartbeat", beat), http.StatusBadRequest, "novelty")
	w.want(call(core.Level+1, "heartbeat", beat), http.StatusOK)
	w.want(call(core.Level+1, "heartbeat", `{"seq":"one"}`), http.StatusBadRequest, "upgrade the control plane")
}
