package problems

import (
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/presence"
)

// Problem is one open problem. The notifier stores it, so its JSON is a file format.
type Problem struct {
	// Key identifies the problem. It has no start time, so it outlasts a correction. The alarms of several tenants about
	// one fault of a worker have the same key.
	Key    string `json:"key"`
	Kind   string `json:"kind"`             // a row of the table in package alarms
	Group  string `json:"group"`            // the problems of a group share a message; usually the entity
	Fault  string `json:"fault,omitempty"`  // the key without the case; set only for a problem of one case
	Tenant string `json:"tenant,omitempty"` // "" for the whole cluster
	Worker string `json:"worker,omitempty"`

	Subject string            `json:"subject"` // names the problem after its end, as in "worker w was failing"
	Text    string            `json:"text"`
	Page    string            `json:"page"`             // the path of its page in the console
	Fields  map[string]string `json:"fields"`           // for a webhook, with the message's "kind"
	Size    float64           `json:"size,omitempty"`   // see [analysis.DeviationAttrs]
	Began   time.Time         `json:"began,omitzero"`   // by the time of its events
	Raised  time.Time         `json:"raised,omitzero"`  // likewise; a dismissal up to this time hides it
	Since   time.Time         `json:"since,omitzero"`   // Wait counts from this time, or else from when it is first listed
	Wait    time.Duration     `json:"wait,omitempty"`   // how long its first message waits
	Moment  time.Duration     `json:"moment,omitempty"` // set if it has no end: how long its repeats send no message
	// Symptom is set if the fault of a worker may explain it.
	Symptom bool `json:"symptom,omitempty"`
	// Restarts is set for a stuck job that is restarted, and may hang again.
	Restarts bool `json:"restarts,omitempty"`

	// Postponed is set while it must cause no message, as during a mute.
	Postponed bool `json:"-"`
	// Muted is set while a mute covers its deviation.
	Muted bool `json:"-"`

	// Its source, if that is not the status.
	Deviation *entropy.Deviation  `json:"-"`
	Lost      *entropy.WorkerInfo `json:"-"`
	Waiting   *jobs.Waiting       `json:"-"`
}

// lossWait lets a worker return, as after a restart, before its loss is reported.
const lossWait = 10 * time.Second

func workerPage(name string) string { return "/ui/workers/" + url.PathEscape(name) }

// ofAlarm describes an alarm of the status of a control plane that started at the given time.
func ofAlarm(a service.Alarm, started time.Time) Problem {
	t, parts := alarms.TraitsOf(a.Kind), strings.Split(a.Subject, "/")
	p := Problem{Key: alarms.Key(a), Kind: a.Kind, Group: a.Kind, Subject: a.Text, Text: alarms.Line(a), Page: "/",
		Fields: map[string]string{"kind": "status"}, Since: started, Wait: t.Grace, Symptom: t.Symptom}
	if t.Worker {
		p.Worker, p.Group, p.Page = parts[0], core.Entity(core.KindWorker, parts[0]), workerPage(parts[0])
	}
	if t.Audience != alarms.Operators && len(parts) > 1 {
		p.Tenant = parts[1]
	}
	return p
}

// OfLoss describes a lost worker of a control plane that started at the given time.
func OfLoss(w *entropy.WorkerInfo, started time.Time) Problem {
	name := string(w.ID)
	p := Problem{Key: alarms.Lost + ":" + name, Kind: alarms.Lost, Group: core.Entity(core.KindWorker, name), Worker: name,
		Subject: fmt.Sprintf("worker %s was lost", name), Text: fmt.Sprintf("worker %s is lost: %s", name, w.Reason), Page: workerPage(name),
		Fields: map[string]string{"kind": alarms.Lost, "worker": name}, Since: started, Wait: lossWait, Lost: w,
		Postponed: w.LostAt == nil || presence.LossExpected(&w.Worker)}
	if w.LostAt != nil {
		if p.Raised = *w.LostAt; p.Raised.After(started) {
			p.Since = p.Raised
		}
	}
	return p
}
