package notices

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/own"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// Time windows for grouping alarms into incidents.
const (
	// sameFault is how long an open incident absorbs repeats of its alarm, meaning alarms of the same kind and subject.
	// A later repeat opens a new incident.
	sameFault = 24 * time.Hour
	// sameSubject is how long an open incident absorbs other kinds of alarms about the same subject.
	sameSubject = 10 * time.Minute
	// attributionWindow is the period after a worker's fault in which all job anomalies are added to that fault's incident.
	attributionWindow = 5 * time.Minute
	// groupWait is how long a job anomaly is held back, in case an alarm that identifies its cause follows.
	groupWait = time.Minute
	// relapse is how long an incident must have no open alarm before it is resolved.
	relapse = 5 * time.Minute
	// sameOutage is the longest time between two overdue cases of one outage.
	sameOutage = 30 * time.Minute
	// sameSlowdown is how long an open incident about slow runs absorbs the alarms about their windows.
	sameSlowdown = 365 * 24 * time.Hour
	// sameRareStep is how long an incident about a rare step absorbs the further cases with that step.
	sameRareStep = 30 * 24 * time.Hour

	topicJobs = "jobs" // any anomaly of Entropy's own jobs and workers
)

// topicOn returns the key that groups the anomalies of a worker, and of the jobs running on it, into one incident.
func topicOn(worker string) string { return "on " + worker }

// topicFit returns the key that groups alarms about a worker's fitness to run jobs into one incident.
func topicFit(worker string) string { return "fit " + worker }

// alarm is a message for the notification targets that subscribe to alarms.
type alarm struct {
	kind   string // sent as the "kind" field
	cause  string // deduplication key
	former string // the deduplication key that an earlier release used for this alarm
	tenant string // "" for the whole cluster
	except string // the name of a target to skip
	text   string
	fields map[string]any // additional fields of the message

	rule    incident.Rule // how to group the alarm; without an ID, it is sent only if it matches no open incident
	subject string        // describes the problem when it is resolved, as in "worker w was failing"
	outcome string        // if set, this value ends the earlier alarm with the same rule.ID, and says how
	repeat  bool          // it was found again after an import changed, so it can only continue an incident
	resumed string        // the name of a worker that a person has resumed or removed, or ""

	began, ended time.Time // of an anomaly, by the times of its events; an alarm has the first, and its end the second
	escalated    time.Time // when the anomaly got worse, if that is what the alarm reports
}

// endCause returns the deduplication key of the message that resolves the incident that this alarm began.
func (a *alarm) endCause() string { return "end " + a.cause }

// isWorse reports whether the alarm is an escalation that came after the anomaly's onset.
func (a *alarm) isWorse() bool { return !a.escalated.IsZero() && a.escalated.Sub(a.began) >= onset }

// textAs returns the alarm's text with another label in place of "Alarm".
func (a *alarm) textAs(label string) string { return label + strings.TrimPrefix(a.text, "Alarm") }

// isSeriesAnomaly reports whether the alarm is about a lasting anomaly of a whole series, rather than of one case.
func (a *alarm) isSeriesAnomaly() bool {
	return a.kind == "anomaly" && a.rule.Lasts && a.rule.Lapse == 0
}

// budget returns the category whose hourly limit an alarm counts against, so that a flood of one kind cannot
// suppress the others.
func (a *alarm) budget() string {
	switch {
	case a.kind == "anomaly":
		return "anomalies"
	case a.kind == "reminder":
		return "open incidents"
	case a.kind == incident.Silent:
		return "silent sources"
	case a.kind == "failover":
		return "failovers"
	case a.fields["job_id"] != nil:
		return "stuck jobs of tenant " + a.tenant
	}
	return "workers and the cluster"
}

// described lists the event types that the describe function converts to alarms.
var described = []string{entropy.EntropyDeviation, entropy.EntropyRecovered, entropy.WorkerRestricted, entropy.WorkerResumed, entropy.FailoverCompleted}

// describeRow returns the alarm for a ledger row that is processed at the given time. It returns nil if the row's
// event cannot affect any notification.
func describeRow(row *entropy.LedgerEntry, at time.Time) *alarm {
	var e entropy.Event
	if json.Unmarshal(row.Event, &e) != nil || e.Source.System != "entropy" {
		return nil
	}
	a := describe(&e)
	if at.Sub(imports.Known(&e, e.TS)) <= maxAlarmAge || e.Type == entropy.EntropyRecovered || imports.Repeats(&e, maxAlarmAge) {
		return a
	}
	if a == nil || !a.isSeriesAnomaly() {
		return nil
	}
	a.repeat, a.rule.Topics = true, nil // too old to be sent, but it may continue a withdrawn alarm
	return a
}

// describe returns the alarm for an event, or nil if the event needs no notification.
func describe(e *entropy.Event) *alarm {
	switch e.Type {
	case entropy.FailoverCompleted:
		return describeFailover(e)
	case entropy.WorkerRestricted:
		return describeRemedy(e)
	case entropy.WorkerResumed:
		_, name := entropy.SplitEntity(e.EntityID)
		return &alarm{resumed: name}
	case entropy.EntropyRecovered:
		return describeEnd(e)
	}
	var d entropy.DeviationAttrs
	switch {
	case json.Unmarshal(e.Attrs, &d) != nil || !d.Bounded || d.Muted || incident.LeftToPeers(e.EntityID, e.CorrelationID, d.Step, d.Channel):
		return nil
	case aboutDelivery(e.EntityID, d.Step):
		return nil // the status has an alarm that names the failing target
	case entropy.IsPeerChannel(d.Channel):
		return describePeer(e, &d)
	case strings.HasPrefix(e.EntityID, "jobs:") && d.Step == "succeeded" && d.Channel == analyzer.Sequence:
		return nil // a success where a failure was expected
	}
	return describeAnomaly(e, &d)
}

// aboutDelivery reports whether an anomaly with this entity and step concerns the sending of notifications itself.
func aboutDelivery(entity, step string) bool {
	kind, command := entropy.SplitEntity(entity)
	if kind == own.Executor {
		command = step
	}
	return (kind == own.Executor || kind == entropy.KindAction) && (command == CommandJob || command == CommandAlarm)
}

// peerID returns the ID of an alarm about a faulty worker or stuck job, given the event that raises or ends the alarm.
func peerID(e *entropy.Event) string {
	return e.CorrelationID + e.Tags["channel"] + e.Tags["assignment"]
}

func describePeer(e *entropy.Event, d *entropy.DeviationAttrs) *alarm {
	of, id := entropy.SplitEntity(e.EntityID)
	name, worker, topic := of+" "+cmp.Or(e.Tags["job"], id), e.Tags["worker"], e.EntityID+" "+d.Channel
	a := &alarm{kind: d.Channel, cause: peerID(e), tenant: e.Tags["tenant"], fields: map[string]any{"worker": worker}, subject: name + " was " + d.Channel,
		rule: incident.Rule{ID: peerID(e), Topics: []string{topic}, Covers: map[string]time.Duration{topic: sameFault}, Lasts: true, Hold: relapse}}
	a.text = fmt.Sprintf("Alarm: %s is %s (tenant %s): %s", name, d.Channel, a.tenant, strings.Join(d.Why, "; "))
	switch d.Channel {
	case entropy.ChannelStuck:
		if a.fields["job_id"] = id; e.Tags["restart"] == "true" {
			a.rule.Hold = sameFault // the next attempt may hang too, so keep the incident until the job ends
		}
	case entropy.ChannelFailing:
		a.rule.Covers[topicOn(worker)], a.rule.Covers[topicFit(worker)], a.rule.Covers[topicJobs] = sameFault, sameSubject, attributionWindow
		if len(d.Examples) > 0 {
			a.fields["example"] = strings.TrimPrefix(d.Examples[0], "job/")
		}
	}
	return a
}

func describeLoss(w *entropy.WorkerInfo) *alarm {
	id, topic := fmt.Sprint(w.ID, " lost ", w.LostAt.UnixMilli()), fmt.Sprint(w.ID, " lost")
	return &alarm{kind: "lost", cause: id, text: fmt.Sprintf("Alarm: worker %s is lost: %s", w.ID, w.Reason), fields: map[string]any{"worker": string(w.ID)},
		subject: fmt.Sprintf("worker %s was lost", w.ID), rule: incident.Rule{ID: id, Topics: []string{topic}, Lasts: true, Hold: relapse,
			Covers: map[string]time.Duration{topic: sameFault, topicOn(string(w.ID)): sameFault, topicJobs: attributionWindow}}}
}

// anomalyTopic returns the key that groups an anomaly and its repeats into one incident. An expected event that is
// first reported as late and then as missing gets the same key both times.
func anomalyTopic(e *entropy.Event, step, channel string) string {
	if channel == analyzer.Late {
		channel = analyzer.Missing
	}
	return fmt.Sprintf("%q %q %s ", e.EntityID, step, channel)
}

// anomalyID returns the ID of an alarm about a lasting anomaly, given the event that raises or ends the alarm.
func anomalyID(e *entropy.Event, step, channel string, from time.Time) string {
	return fmt.Sprint(anomalyTopic(e, step, channel), e.CorrelationID, from.UnixNano())
}

// groupSlowdown lets an alarm about a window of durations join the open alarm about the series' slow runs, which can come weeks earlier.
func groupSlowdown(r *incident.Rule, e *entropy.Event, d *entropy.DeviationAttrs) {
	topic := anomalyTopic(e, d.Step, "slowdown")
	switch d.Channel {
	case analyzer.Run:
		r.Covers[topic] = sameSlowdown
	case detect.Location, detect.Shape, detect.Spread, detect.Tail:
		if d.Direction != "faster" {
			r.Topics, r.Fault = append(r.Topics, topic), incident.Fault(e.EntityID, d.Step, analyzer.Run)
		}
	}
}

func describeAnomaly(e *entropy.Event, d *entropy.DeviationAttrs) *alarm {
	topic, subject := anomalyTopic(e, d.Step, d.Channel), fmt.Sprintf("anomaly in %s, step %s (%s)", e.EntityID, d.Step, d.Channel)
	hourly := fmt.Sprintf("%q %q %s %d", e.EntityID, d.Step, d.Channel, e.TS.Truncate(time.Hour).Unix())
	a := &alarm{kind: "anomaly", cause: hourly, subject: subject, text: "Alarm: " + subject + ": " + strings.Join(d.Why, "; "),
		fields: map[string]any{"entity": e.EntityID, "step": d.Step, "channel": d.Channel},
		rule: incident.Rule{ID: hourly, Topics: []string{topic, e.EntityID}, Covers: map[string]time.Duration{e.EntityID: sameSubject},
			Symptom: true, Hold: relapse}}
	a.repeat, a.began = imports.Repeats(e, maxAlarmAge), d.Window.From
	r := &a.rule
	if r.Lasts = incident.Lasts(d.Channel, !d.Sensitive); r.Lasts {
		r.ID, r.Covers[topic] = anomalyID(e, d.Step, d.Channel, d.Window.From), sameFault
		a.cause, a.former = r.ID, hourly
		r.Fault = incident.Fault(e.EntityID, d.Step, d.Channel)
		groupSlowdown(r, e, d)
		if (d.Channel == analyzer.Run || d.Channel == analyzer.Value) && d.Repeats > 0 {
			a.escalated = e.TS
		}
		if (d.Channel == analyzer.Late || d.Channel == analyzer.Missing) && len(d.Examples) > 0 {
			r.Lapse = sameOutage
		}
	}
	if d.Channel == incident.Silent {
		a.kind, a.text = incident.Silent, "Alarm: "+strings.Join(d.Why, "; ")
		a.subject = "source " + strings.TrimPrefix(e.EntityID, incident.SourcePrefix) + " was silent"
	}
	of, worker := entropy.SplitEntity(e.EntityID)
	if d.Direction == "rare" { // group by step, because every event sequence with this rare step raises an anomaly
		step, inCase := fmt.Sprintf("rare %q %q ", of, d.Step), "rare in "+e.CorrelationID
		// A rare step is often harmless, so its incident must not hide other steps, except those that its message lists.
		r.Topics, r.Covers = []string{step, inCase}, map[string]time.Duration{step: sameRareStep, inCase: groupWait}
		r.ID, r.Wait, r.Hold = step+e.TS.UTC().Format(time.DateOnly), groupWait, sameRareStep
		a.cause, a.text = r.ID, a.text+"; entropy surprise lists further cases with this step"
	}
	if of != entropy.KindWorker {
		worker = e.Tags["worker"]
	}
	if worker != "" {
		r.Topics = append(r.Topics, topicOn(worker))
	}
	if worker != "" || of == own.Jobs || of == own.Queue || e.Tags["tenant"] != "" {
		r.Topics, r.Covers[topicJobs], r.Wait = append(r.Topics, topicJobs), groupWait, groupWait
	}
	return a
}

// outcomes maps each way in which an anomaly can end to its wording in a notification.
var outcomes = map[string]string{analyzer.EndedNormal: "it is back to normal", analyzer.EndedAdopted: "it now counts as normal",
	analyzer.EndedCame: "the event has arrived"}

// unwatched is the outcome of an anomaly that has ended without a known recovery.
const unwatched = "it may not have recovered, but is no longer watched"

func describeEnd(e *entropy.Event) *alarm {
	var r entropy.RecoveredAttrs
	if json.Unmarshal(e.Attrs, &r) != nil {
		return nil
	}
	a := &alarm{outcome: cmp.Or(e.Tags["outcome"], outcomes[r.How], unwatched), ended: e.TS}
	if e.Tags["manual"] != "" {
		a.resumed = e.Tags["worker"]
	}
	if entropy.IsPeerChannel(r.Channel) {
		a.rule.ID = peerID(e)
	} else {
		a.rule.ID = anomalyID(e, r.Step, r.Channel, r.From)
	}
	return a
}

// describeRemedy returns the alarm for a new restriction on a worker. It returns nil if the event only updates an
// existing restriction after a trial job.
func describeRemedy(e *entropy.Event) *alarm {
	w, err := entropy.DecodeWorkerEvent(*e)
	r := w.Attrs.Restriction
	if err != nil || r == nil || r.Until.After(r.Since.Add(r.Pause.D())) || r.Probation < r.Trials {
		return nil
	}
	_, name := entropy.SplitEntity(e.EntityID)
	channel := entropy.ChannelFailing
	if r.Kind == entropy.RestrictSlow {
		channel = entropy.ChannelSlow
	}
	return &alarm{kind: "remedy", cause: fmt.Sprint(e.Type, name, r.Kind, r.Tenant, r.Since.UnixMilli()),
		rule:   incident.Rule{Topics: []string{e.EntityID + " " + channel}},
		tenant: r.Tenant, fields: map[string]any{"worker": name}, text: fmt.Sprintf("Remedy: worker %s is %s", name, r.Describe(e.TS))}
}

func describeFailover(e *entropy.Event) *alarm {
	var f entropy.FailoverAttrs
	if json.Unmarshal(e.Attrs, &f) != nil {
		return nil
	}
	return &alarm{kind: "failover", cause: e.EntityID, fields: map[string]any{"from": f.From, "to": f.To, "cause": f.Cause},
		text: fmt.Sprintf("Failover: the control plane on %s has taken over from %s: %s", f.To, cmp.Or(f.From, "the old one"), f.Cause)}
}
