package jobs

import (
	"encoding/json"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// Commands lists the commands that [Register] registers, sorted.
var Commands = []string{"cancel_job", "drain_worker", "evacuate_worker", "for_each",
	"quarantine_worker", "restart_job", "resume_worker", "retry_step", "submit_job"}

// Concerns returns the kind and ID of the entity that a command acts on, taken from args or else from the request's
// target. kind is "" if the command needs no existing entity, and id is "" if none was specified.
func Concerns(command string, args json.RawMessage, target string) (kind, id string) {
	var named struct {
		Job    any `json:"job_id"`
		Worker any `json:"worker_id"`
	}
	_ = json.Unmarshal(args, &named) // treat malformed arguments as empty
	var name any
	switch command {
	case "restart_job", "retry_step", "cancel_job":
		kind, name = entropy.KindJob, named.Job
	case "drain_worker", "evacuate_worker", "quarantine_worker", "resume_worker":
		kind, name = core.KindWorker, named.Worker
	default:
		return "", ""
	}
	if id, _ = name.(string); id != "" {
		return kind, id
	}
	if of, id := entropy.SplitEntity(target); of == kind {
		return kind, id
	}
	return kind, ""
}
