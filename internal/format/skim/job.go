package skim

import (
	"encoding/json"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// JobAttrs holds the attributes that the analyzer reads from a job event.
type JobAttrs struct {
	Spec         *JobSpec       `json:"spec"`
	Number       float64        `json:"number"`
	State        entropy.State  `json:"state"`
	AssignmentID string         `json:"assignment_id"`
	WorkerID     string         `json:"worker_id"`
	Reason       entropy.Reason `json:"reason"`
	Cause        jobs.Cause     `json:"cause"`
	Grant        *struct{}      `json:"grant"`
}

// JobSpec holds the fields of a spec from which the analyzer derives a job's series.
type JobSpec struct {
	Name, Handler, Image, Queue, Tenant string
	Command                             []string  // may be skipped if Name is set
	Pool                                *struct{} // set for a call of a Python pool
	Named                               *struct{} // set for a named actor
}

// Job reads the attributes of a job's event, and reports whether they are valid.
func Job(text []byte) (a JobAttrs, ok bool) {
	if len(text) == 0 || Object(text, a.member) {
		return a, true
	}
	var decoded JobAttrs
	err := json.Unmarshal(text, &decoded)
	return decoded, err == nil
}

func (a *JobAttrs) member(name, value []byte) bool {
	switch string(name) {
	case "spec":
		a.Spec = new(JobSpec)
		return Object(value, a.Spec.member)
	case "number":
		return Float(value, &a.Number)
	case "state":
		return String(value, &a.State)
	case "assignment_id":
		return String(value, &a.AssignmentID)
	case "worker_id":
		return String(value, &a.WorkerID)
	case "reason":
		return String(value, &a.Reason)
	case "cause":
		return String(value, &a.Cause)
	case "grant":
		a.Grant = new(struct{})
	}
	return true
}

func (s *JobSpec) member(name, value []byte) bool {
	switch string(name) {
	case "name":
		return String(value, &s.Name)
	case "named":
		return json.Unmarshal(value, &s.Named) == nil
	case "handler":
		return String(value, &s.Handler)
	case "image":
		return String(value, &s.Image)
	case "tenant":
		return String(value, &s.Tenant)
	case "queue":
		return String(value, &s.Queue)
	case "pool":
		if string(value) != "null" {
			s.Pool = new(struct{})
		}
	case "command":
		return s.Name != "" || json.Unmarshal(value, &s.Command) == nil
	}
	return true
}
