package notices

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/presence"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// maxListed limits how many alarms a message about an incident lists in addition to the first one.
const maxListed = 8

// onset is the time in which a new anomaly may still grow without another message.
const onset = 30 * time.Minute

// remindFor is the age of an incident at which its reminders stop.
const remindFor = 30 * 24 * time.Hour

// alarm passes an alarm to each notification target, and does nothing if it is nil. Related alarms are grouped into
// incidents, which sendIncidents reports later. An alarm that belongs to no incident gets its own message at once. A
// target that is limited to some tenants gets no cluster-wide alarms, because they may mention other tenants' jobs.
func (n *Notifier) alarm(ctx context.Context, a *alarm, now time.Time) error {
	n.alarming.Lock()
	defer n.alarming.Unlock()
	for name, t := range n.incidents {
		n.continueWithdrawn(ctx, name, a, now)
		switch target := n.targets[name]; {
		case a == nil || n.applyEnd(name, a, now) || !target.Serves(a.tenant) || a.except == name:
		case a.repeat && t.Find(&a.rule, now) == nil:
		case a.rule.ID != "":
			if err := n.raise(ctx, name, a, now); err != nil {
				return err
			}
		case t.Find(&a.rule, now) == nil:
			if err := n.requestAlarm(ctx, name, a, now); err != nil {
				return err
			}
		}
	}
	return nil
}

// raise adds an alarm to a target's incidents. An escalation is sent at once, unless the incident's first message can still report it.
func (n *Notifier) raise(ctx context.Context, target string, a *alarm, now time.Time) error {
	if !a.rule.Lasts && n.sent(ctx, target, a.cause) {
		return nil
	}
	if x := addAlarm(n.incidents[target], a, now); !x.Announced || !a.isWorse() || a.repeat || x.Alarms[0].Value.text == a.text {
		return nil
	}
	m := *a
	m.cause, m.former, m.text = fmt.Sprint("worse ", a.escalated.UnixNano(), " ", a.cause), "", a.textAs("Worse")
	return n.requestAlarm(ctx, target, &m, now)
}

// addAlarm adds an alarm to its incident. Until that is announced, an escalation replaces the alarm that it escalates.
func addAlarm(t *incident.Tracker[*alarm], a *alarm, at time.Time) *incident.Incident[*alarm] {
	x := t.Raise(a.rule, a, at)
	if !x.Announced && !a.escalated.IsZero() {
		t.Alarm(a.rule.ID).Value = a
	}
	return x
}

// applyEnd updates a target's incidents if the given alarm signals that an earlier alarm has ended or that a worker was
// resumed. It reports whether that was the case.
func (n *Notifier) applyEnd(target string, a *alarm, now time.Time) bool {
	t := n.incidents[target]
	if a.outcome != "" {
		t.Resolve(a.rule.ID, outcomeFor(t.Alarm(a.rule.ID), a), now)
	}
	if a.resumed != "" {
		for _, x := range t.Incidents() {
			if f := x.Alarms[0].Value.fields; f["worker"] == a.resumed && f["job_id"] == nil {
				x.Settle()
			}
		}
	}
	return a.outcome != "" || a.resumed != ""
}

// noteBrake adds a brake (the throttling of a tenant's jobs on a worker) to the worker's open failure incident, if
// any. The message that resolves the incident then mentions that tenant too.
func (n *Notifier) noteBrake(brake entropy.Alarm, now time.Time) {
	n.alarming.Lock()
	defer n.alarming.Unlock()
	worker, tenant, _ := strings.Cut(brake.Subject, "/")
	rule := incident.Rule{ID: brake.Subject, Topics: []string{entropy.Entity(entropy.KindWorker, worker) + " " + entropy.ChannelFailing}, Symptom: true}
	for name, t := range n.incidents {
		if target := n.targets[name]; target.Serves(tenant) && t.Find(&rule, now) != nil {
			t.Raise(rule, &alarm{kind: brake.Kind, subject: tenant}, now)
		}
	}
}

// mutedLosses reports for each lost worker whether its alarms are muted. If the analyzer is too busy to answer, the
// previous result is reused.
func (n *Notifier) mutedLosses(ctx context.Context, workers []entropy.WorkerInfo) map[entropy.WorkerID]bool {
	var lost []string
	muted := make(map[entropy.WorkerID]bool)
	for i := range workers {
		if w := &workers[i]; w.State == entropy.WorkerLost {
			lost, muted[w.ID] = append(lost, entropy.Entity(entropy.KindWorker, string(w.ID))), n.muted[w.ID]
		}
	}
	if len(lost) > 0 && n.conf.Muted != nil {
		for entity, is := range n.conf.Muted(ctx, lost, "") {
			_, name := entropy.SplitEntity(entity)
			muted[entropy.WorkerID(name)] = is
		}
	}
	return muted
}

// trackLosses raises an alarm for each lost worker whose loss is neither expected nor muted, and ends it with the loss.
func (n *Notifier) trackLosses(ctx context.Context, workers []entropy.WorkerInfo, now time.Time) {
	before, states := n.lost, make(map[entropy.WorkerID]entropy.WorkerState)
	wasMuted, first := n.muted, n.muted == nil // a start may have added targets
	n.lost, n.muted = make(map[string]entropy.WorkerID), n.mutedLosses(ctx, workers)
	for i := range workers {
		w := &workers[i]
		if states[w.ID] = w.State; w.State != entropy.WorkerLost || w.LostAt == nil || presence.LossExpected(&w.Worker) {
			continue
		}
		a := describeLoss(w)
		if before[a.cause] == "" && n.muted[w.ID] {
			continue
		}
		if n.lost[a.cause] = w.ID; before[a.cause] == "" || first && !n.muted[w.ID] {
			n.restoreAlarm(ctx, a, *w.LostAt, now.Sub(*w.LostAt) < maxAlarmAge || wasMuted[w.ID])
		}
	}
	for id, worker := range before {
		if end := (&alarm{rule: incident.Rule{ID: id}, outcome: "it is back"}); n.lost[id] == "" {
			if states[worker] != entropy.WorkerAlive && states[worker] != entropy.WorkerLost {
				end.outcome = "it has left or was removed"
			}
			n.restoreAlarm(ctx, end, now, false)
		}
	}
}

// sendIncidents requests the messages about the incidents that have begun or ended, and the reminders that are due.
func (n *Notifier) sendIncidents(ctx context.Context, now time.Time) error {
	n.alarming.Lock()
	defer n.alarming.Unlock()
	for name, t := range n.incidents {
		for _, x := range t.Incidents() {
			if id, ok := x.Alarms[0].Value.fields["job_id"].(string); ok && x.Due(now) && n.knowsOfHang(ctx, name, entropy.JobID(id), now) {
				x.Announced = true
				x.Settle() // if the job hangs again, that opens a new incident
			}
			if x.Due(now) {
				if err := n.requestAlarm(ctx, name, announcement(x), now); err != nil {
					return err
				}
				x.Announced, x.Sent = true, n.sent(ctx, name, x.Alarms[0].Value.cause) // not if the target is at its limit
				if x.Sent {
					retry.Wake(n.announced)
				}
			}
			if err := n.remind(ctx, name, x, now); err != nil {
				return err
			}
			if err := n.sendEnd(ctx, name, x, now); err != nil {
				return err
			}
		}
		t.ForgetEnded(now)
	}
	return nil
}

// sendEnd sends the message about an incident that has ended, if the target was told of its beginning.
func (n *Notifier) sendEnd(ctx context.Context, target string, x *incident.Incident[*alarm], now time.Time) error {
	if !x.Quiet() || n.settleJob(ctx, target, x) || !x.Ended(now) || !x.Sent && !n.sent(ctx, target, x.Alarms[0].Value.cause) {
		return nil
	}
	if end := resolution(x); end != nil {
		return n.requestAlarm(ctx, target, end, now)
	}
	return nil
}

// remind sends a message about an open incident once in each of the target's reminder intervals, unless it is muted.
func (n *Notifier) remind(ctx context.Context, target string, x *incident.Incident[*alarm], now time.Time) error {
	interval, age := n.targets[target].Remind.D(), now.Sub(x.Began())
	if interval <= 0 || age < interval || age > remindFor || !x.Announced || x.Quiet() {
		return nil
	}
	m := *x.Alarms[0].Value
	m.kind, m.cause, m.former = "reminder", fmt.Sprintf("reminder %d %s", age/interval, m.cause), ""
	if n.sent(ctx, target, m.cause) {
		return nil
	}
	open := n.unmuted(ctx, x)
	if open == "" {
		return nil
	}
	m.text, m.fields = fmt.Sprintf("Still open after %s: %s", detect.Words(age), open), maps.Clone(m.fields)
	delete(m.fields, "example")
	return n.requestAlarm(ctx, target, &m, now)
}

// unmuted returns the subjects of the alarms that keep an incident open and are not muted, or "".
func (n *Notifier) unmuted(ctx context.Context, x *incident.Incident[*alarm]) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	asked := make(map[string]bool)
	return subjects(x, func(a *incident.Alarm[*alarm]) bool {
		if !a.Open || !x.Prolongs(a) || asked[a.Value.subject] {
			return false
		}
		asked[a.Value.subject] = true
		entity := a.Value.entity()
		step, _ := a.Value.fields["step"].(string)
		return n.conf.Muted == nil || !n.conf.Muted(ctx, []string{entity}, step)[entity]
	})
}

// entity returns the entity that an alarm of an incident is about.
func (a *alarm) entity() string {
	if entity, ok := a.fields["entity"].(string); ok {
		return entity
	}
	if id, ok := a.fields["job_id"].(string); ok {
		return entropy.Entity(entropy.KindJob, id)
	}
	return entropy.Entity(entropy.KindWorker, fmt.Sprint(a.fields["worker"]))
}

// settleJob lets an incident about a stuck job end, if that job has ended. It reports whether to skip the "resolved"
// message, because the target is notified of the job's end anyway or the job no longer exists.
func (n *Notifier) settleJob(ctx context.Context, target string, x *incident.Incident[*alarm]) bool {
	id, ok := x.Alarms[0].Value.fields["job_id"].(string)
	if !ok {
		return false
	}
	j, err := n.conf.Service.Job(ctx, entropy.JobID(id))
	if err != nil || !j.State.Terminal() {
		return entropy.ErrorCode(err) == entropy.CodeNotFound
	}
	x.Settle()
	x.Alarms[len(x.Alarms)-1].Outcome = "it has ended as " + string(j.State)
	return j.Spec.Notify == target && j.Spec.Array == nil && wanted(j)
}

// announcement returns the message about the beginning of an incident.
func announcement(x *incident.Incident[*alarm]) *alarm {
	m := *x.Alarms[0].Value
	if others := subjects(x, func(a *incident.Alarm[*alarm]) bool { return x.Prolongs(a) && a.Value.subject != m.subject }); others != "" {
		m.text += ". At the same time: " + others + "; see entropy surprise"
	}
	latest := make(map[string]*alarm) // by subject; one export can raise weeks of alarms at once
	for _, joined := range x.Alarms[1:] {
		if a := joined.Value; a.isWorse() || a.isSeriesAnomaly() && (a.subject == m.subject || latest[a.subject] != nil) {
			latest[a.subject] = a
		}
	}
	for _, subject := range slices.Sorted(maps.Keys(latest)) {
		m.text += ". " + latest[subject].textAs("Later")
	}
	return &m
}

// subjects returns the subjects of the incident's alarms for which keep is true, as a list for display, or "".
func subjects(x *incident.Incident[*alarm], keep func(*incident.Alarm[*alarm]) bool) string {
	all := make(map[string]bool)
	for _, a := range x.Alarms {
		if keep(a) {
			all[a.Value.subject] = true
		}
	}
	return human.Some(slices.Sorted(maps.Keys(all)), maxListed)
}

// endsAlike reports whether two alarms are about one fault, and have the same outcome.
func endsAlike(a, b *incident.Alarm[*alarm]) bool {
	return a.Fault != "" && a.Fault == b.Fault && a.Outcome == b.Outcome
}

// resolution returns the message about the end of an incident, or nil if all its alarms were one-off events, which have
// no end to report. The message lists each distinct outcome, because the target was notified only of the first alarm.
func resolution(x *incident.Incident[*alarm]) *alarm {
	m, word := *x.Alarms[0].Value, "Resolved"
	var tenants, outcomes []string
	for _, a := range x.Alarms {
		if t := a.Value.tenant; t != "" && !slices.Contains(tenants, t) {
			tenants = append(tenants, t)
		}
	}
	for _, a := range x.Alarms {
		text := a.Outcome
		if text == "" || !x.Prolongs(a) {
			continue
		}
		if text == unwatched {
			word = "Closed"
		}
		if len(tenants) > 1 {
			text = "[" + a.Value.tenant + "] " + text
		} else if a.Value.subject != m.subject && !endsAlike(a, x.Alarms[0]) {
			text = "[" + a.Value.subject + "] " + text
		}
		if !slices.Contains(outcomes, text) {
			outcomes = append(outcomes, text)
		}
	}
	if outcomes == nil {
		return nil
	}
	if len(tenants) == 1 {
		m.subject += " (tenant " + tenants[0] + ")"
	} else if len(tenants) > 1 {
		m.subject += " (tenants " + strings.Join(tenants, ", ") + ")"
	}
	if more := subjects(x, func(a *incident.Alarm[*alarm]) bool {
		return a.Value.kind == alarms.Braked && !slices.Contains(tenants, a.Value.subject)
	}); more != "" {
		m.subject += " (jobs of " + more + " kept failing on it too)"
	}
	if open := subjects(x, func(a *incident.Alarm[*alarm]) bool { return a.Open }); open != "" {
		m.subject += " (still open: " + open + ")"
	}
	m.kind, m.cause, m.former, m.fields = "resolved", m.endCause(), "", maps.Clone(m.fields)
	delete(m.fields, "example")
	m.text = fmt.Sprintf("%s: %s: %s", word, m.subject, strings.Join(outcomes, " | "))
	return &m
}
