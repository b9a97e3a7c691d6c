package problems

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/own"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

const (
	// GroupWait is how long an anomaly of jobs waits, in case others follow or an alarm names the worker.
	GroupWait = time.Minute
	// deliveryWait lets the delivery that wakes an old alarm end it instead.
	deliveryWait = 10 * time.Second
	// rareMoment is how long the further cases with a rare step send no message.
	rareMoment = 30 * 24 * time.Hour
)

// Key returns the key of a deviation, given its own fields or those of its end. A slowdown has one key, whichever tests
// find it, and so has an event that is late, missing or stalled.
func Key(entity, step, channel, direction, correlation string) (key, fault string) {
	if analysis.IsPeerChannel(channel) {
		return channel + ":" + entity, ""
	}
	if direction != "faster" && slices.Contains([]string{detect.Location, detect.Shape, detect.Spread, detect.Tail}, channel) {
		channel = analyzer.Run
	}
	fault = incident.Fault(entity, step, channel)
	if d := (entropy.Deviation{CorrelationID: correlation}); d.CaseID() != "" && (channel == analyzer.Late || channel == analyzer.Missing) {
		return fault + "\x00" + correlation, fault
	}
	return fault, ""
}

// OfDeviation describes an alarm of the analyzer, which need not be open.
func OfDeviation(a *incident.Alarm) Problem {
	p := Problem{Kind: alarms.Anomaly, Group: a.EntityID, Worker: a.EventTags["worker"], Size: a.Size, Began: a.Window.From, Raised: a.At,
		Since: a.Received, Postponed: a.Postponed, Muted: a.MutedNow, Deviation: &a.Deviation,
		Page: "/ui/anomalies?" + url.Values{"entity": {a.EntityID}, "step": {a.Step}, "id": {a.ID}}.Encode()}
	if p.Key, p.Fault = Key(a.EntityID, a.Step, a.Channel, a.Direction, a.CorrelationID); a.Old {
		p.Since, p.Wait = time.Time{}, deliveryWait
	}
	if analysis.IsPeerChannel(a.Channel) {
		p.describePeer(a)
	} else {
		p.describeAnomaly(a)
		p.groupAnomaly(a)
	}
	return p
}

func (p *Problem) describePeer(a *incident.Alarm) {
	of, id := entropy.SplitEntity(a.EntityID)
	name := of + " " + cmp.Or(a.EventTags["job"], id)
	p.Kind, p.Tenant, p.Page = a.Channel, a.EventTags["tenant"], workerPage(p.Worker)
	p.Subject, p.Text = name+" was "+a.Channel, fmt.Sprintf("%s is %s (tenant %s): %s", name, a.Channel, p.Tenant, strings.Join(a.Why, "; "))
	p.Fields = map[string]string{"kind": a.Channel, "worker": p.Worker}
	if a.Channel == analysis.ChannelStuck {
		p.Fields["job_id"], p.Page, p.Restarts = id, "/ui/jobs/"+url.PathEscape(id), a.EventTags["restart"] == "true"
	}
	if a.Channel == entropy.ChannelFailing && len(a.Examples) > 0 {
		p.Fields["example"] = strings.TrimPrefix(a.Examples[0], "job/")
	}
}

func (p *Problem) describeAnomaly(a *incident.Alarm) {
	why := strings.Join(a.Why, "; ")
	p.Subject = fmt.Sprintf("anomaly in %s, step %s (%s)", a.EntityID, a.Step, a.Channel)
	p.Fields = map[string]string{"kind": alarms.Anomaly, "entity": a.EntityID, "step": a.Step, "channel": a.Channel}
	if id := a.CaseID(); id != "" {
		p.Subject, p.Fields["case"] = p.Subject+", case "+id, id
	} else if len(a.Examples) > 0 {
		why += "; for example " + strings.Join(a.Examples[:min(len(a.Examples), 3)], ", ")
	}
	if p.Text = p.Subject + ": " + why; a.Channel == incident.Silent {
		p.Kind, p.Fields["kind"], p.Text = alarms.SourceSilent, incident.Silent, why
		p.Subject = "source " + strings.TrimPrefix(a.EntityID, incident.SourcePrefix) + " was silent"
	}
}

// groupAnomaly decides with which others an anomaly is sent, and when.
func (p *Problem) groupAnomaly(a *incident.Alarm) {
	of, name := entropy.SplitEntity(a.EntityID)
	if !incident.Lasts(a.Channel, !a.Sensitive) {
		p.Moment = time.Hour
	}
	if a.Direction == "rare" { // every case with this step raises an anomaly
		p.Key, p.Group, p.Wait, p.Moment = incident.Fault(of, a.Step, "rare"), "rare "+of, GroupWait, rareMoment
		p.Text += "; entropy surprise lists further cases with this step"
	}
	if of == core.KindWorker {
		p.Worker = name
	}
	if p.Worker != "" || of == own.Jobs || of == own.Queue || a.EventTags["tenant"] != "" {
		p.Group, p.Wait, p.Symptom = own.Jobs, GroupWait, true
	}
	if of == own.Executor {
		name = a.Step
	}
	aboutMessages := (of == own.Executor || of == actions.KindAction) && (name == CommandJob || name == CommandAlarm) // the status names the failing target
	success := of == own.Jobs && a.Step == "succeeded" && a.Channel == analyzer.Sequence                              // where a failure was expected
	p.Postponed = p.Postponed || aboutMessages || success
}

// The action commands that send notifications.
const (
	CommandJob   = "notify_job"
	CommandAlarm = "notify_alarm"
)
