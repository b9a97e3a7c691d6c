package api

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// readFromAnyLevel is like readWorker, but ignores the unknown fields of a worker that is ahead of the control plane.
// Such a worker must be able to register and renew its leases.
func readFromAnyLevel(w *response, r *http.Request, limit int64, v any) error {
	if level, _ := strconv.Atoi(r.Header.Get(service.HeaderAPILevel)); level <= core.Level {
		return readWorker(w, r, limit, v)
	}
	return cmp.Or(noQuery(r), readWith(decodeNewer, w, r, limit, v))
}

func decodeNewer(b []byte, v any) error {
	if err := json.Unmarshal(b, v); err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "cannot read the request of a newer worker: %v", err).WithHint("upgrade the control plane")
	}
	return nil
}

// This stops compiling when workers of release 0.6.0 get no more jobs. Then delete withFlags, the label that entropy run
// requires, and in the supervisor StartItem.FilesFollow and the test for that release.
const _ = uint(1 - core.OldestLevel)

// withFlags adds the feature flags that a worker of release 0.6.0 reads. It takes a missing one for an old control plane:
// without files_follow, it reports a project's job as succeeded and drops its files.
func withFlags(reply jobs.Registered) json.RawMessage {
	b, _ := json.Marshal(reply) // plain data always encodes
	return append(b[:len(b)-1], `,"loads":true,"progress":true,"evacuations":true,"conditions":true,"clocks":true,"rests":true,`+
		`"save_schedules":true,"ahead":true,"attachments":true,"files_follow":true,"checkpoint_follows":true,"samples":true,"grants":true}`...)
}
