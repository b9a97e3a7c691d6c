package own

import (
	"encoding/json"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// jobAttrs is what is read of a job's event.
type jobAttrs struct {
	Spec         *jobSpec       `json:"spec"`
	State        entropy.State  `json:"state"`
	AssignmentID string         `json:"assignment_id"`
	WorkerID     string         `json:"worker_id"`
	Reason       entropy.Reason `json:"reason"`
	Cause        entropy.Cause  `json:"cause"`
	Grant        *struct{}      `json:"grant"`
}

// jobSpec is the part of a spec that names a job.
type jobSpec struct {
	Name, Handler, Image, Queue string
	Command                     []string // may be left out where there is a Name
}

// readJobAttrs reads the attributes of a job's event, and reports whether they are valid.
func readJobAttrs(text []byte) (a jobAttrs, ok bool) {
	if len(text) == 0 || skim.Object(text, a.member) {
		return a, true
	}
	var decoded jobAttrs
	err := json.Unmarshal(text, &decoded)
	return decoded, err == nil
}

func (a *jobAttrs) member(name, value []byte) bool {
	switch string(name) {
	case "spec":
		a.Spec = new(jobSpec)
		return skim.Object(value, a.Spec.member)
	case "state":
		return skim.String(value, &a.State)
	case "assignment_id":
		return skim.String(value, &a.AssignmentID)
	case "worker_id":
		return skim.String(value, &a.WorkerID)
	case "reason":
		return skim.String(value, &a.Reason)
	case "cause":
		return skim.String(value, &a.Cause)
	case "grant":
		a.Grant = new(struct{})
	}
	return true
}

func (s *jobSpec) member(name, value []byte) bool {
	switch string(name) {
	case "name":
		return skim.String(value, &s.Name)
	case "handler":
		return skim.String(value, &s.Handler)
	case "image":
		return skim.String(value, &s.Image)
	case "queue":
		return skim.String(value, &s.Queue)
	case "command":
		return s.Name != "" || json.Unmarshal(value, &s.Command) == nil
	}
	return true
}
