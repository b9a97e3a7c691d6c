package live

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/shell"
)

// deliveries tells a source that keeps sending from a file that was imported once. A delivery begins with an event that
// happened after the previous delivery was received, so an export is one delivery, in however many parts it is imported.
type deliveries struct {
	n      int
	last   time.Time
	delays [8]time.Duration // for the last deliveries but the first, the age of the first event on receipt
}

func (d *deliveries) add(at, received time.Time) {
	if !at.After(d.last) || !received.After(d.last) {
		return
	}
	if d.n > 0 {
		d.delays[d.n%len(d.delays)] = max(0, received.Sub(at))
	}
	d.n, d.last = d.n+1, later(at, received)
}

// delay returns how late deliveries usually are. It leaves out the longest delay, which may be the catch-up after an outage.
func (d *deliveries) delay() time.Duration {
	sorted := d.delays
	slices.Sort(sorted[:])
	return sorted[len(sorted)-2]
}

// ongoing reports whether further deliveries are expected.
func (d *deliveries) ongoing() bool { return d.n >= 3 }

// silence is the time since a source's newest event.
type silence struct {
	began   time.Time // when that event was received
	length  pause     // without the control plane's downtime
	counted time.Time // length is measured up to this time
	alarm   time.Time // Window.From of the open alarm; zero if there is none
}

func (s *source) silent() bool { return !s.silence.alarm.IsZero() }

// hear ends a source's silence with an event that happened at the given time, unless newer ones are known.
// Call it before [source.receive].
func (e *engine) hear(s *source, at time.Time) {
	if at.Before(s.habits.last) {
		return
	}
	watched := s.silent() || at.After(s.spoke) // the wall clock has passed through the pause before the event
	e.endSilence(s, e.received, analyzer.EndedCame)
	s.deliveries.add(at, e.received)
	s.silence = silence{began: e.received, counted: e.received.Add(silenceFactor * s.deliveries.delay())}
	switch h := &s.habits; {
	case h.first.IsZero():
		h.first = at
		h.learn(at, pause{})
	case at.After(h.last):
		p := h.measure(h.last, at)
		if !watched && !e.replaying {
			e.reportGap(s, at, p)
		}
		h.learn(at, p)
	}
}

// reportGap reports an unusual pause within past events, as an alarm that has ended. Nobody can respond to it any more, so it
// must be more than a holiday or a brief interruption: it must exceed a day, and twice the limit if the source is irregular.
func (e *engine) reportGap(s *source, until time.Time, p pause) {
	h := &s.habits
	by := h.exceeded(p)
	if by != nil && by.longest() > 3*by.mean() {
		by = h.exceeded(pause{p.total / 2, p.busy / 2})
	}
	if by == nil || p.total <= day || by == &h.busy && p.busy <= day {
		return
	}
	e.reportSilence(s, by, h.last, h.last.Add(by.limit()), "sent nothing for "+detect.Words(until.Sub(h.last))+" after")
	e.emit(silenceEnd(s, h.last, until, analyzer.EndedCame))
}

// checkSilence raises an alarm if a source has become silent by the current clock tick.
func (e *engine) checkSilence(s *source) {
	q := &s.silence
	if s.silent() || s.spoke.IsZero() || !s.deliveries.ongoing() || !e.mark.After(q.counted) {
		return
	}
	more := s.habits.measure(q.counted, e.mark)
	q.length, q.counted = pause{q.length.total + more.total, q.length.busy + more.busy}, e.mark
	if by := s.habits.overdue(q.length); by != nil && more.total > 0 && !e.replaying && !s.habits.muted(e.mark) {
		q.alarm = q.began
		e.emit(silentEvent(s.system, q.alarm, e.mark, by.limit()))
		e.reportSilence(s, by, q.alarm, e.mark, "has sent nothing since")
	}
}

func (e *engine) reportSilence(s *source, by *pauseRecord, from, at time.Time, what string) {
	why := fmt.Sprintf("source %s %s %s; its longest usual pause is %s", s.system, what,
		from.In(s.habits.zone).Format("2 Jan 15:04"), detect.Words(by.longest()))
	if by == &s.habits.busy {
		why += " in its busy hours"
	}
	n := float64(by.now.n + by.old.n)
	p := 6 / ((n + 1) * (n + 2) * (n + 3)) // the chance that an exponential gap exceeds three times the longest of n
	e.deviations++
	e.emit(deviationEvent(&analyzer.Deviation{Entity: s.entity(), Step: incident.SilentStep, Channel: incident.Silent, At: at, From: from, To: at,
		Bits: stat.Surprisal(p), P: p, Limit: p, Bounded: true, N: n, Why: []string{why}}, "", false, s.tags.usual()))
}

// endSilence ends a source's alarm, if it has one.
func (e *engine) endSilence(s *source, at time.Time, how string) {
	if s.silent() {
		e.emit(resumedEvent(s.system, s.silence.alarm, at, how))
		e.emit(silenceEnd(s, s.silence.alarm, at, how))
		s.silence = silence{began: at, counted: at}
	}
}

func silenceEnd(s *source, from, at time.Time, how string) (entropy.Event, error) {
	v, err := recoveredEvent(&analyzer.Ended{Entity: s.entity(), Step: incident.SilentStep, Channel: incident.Silent, From: from, At: at, How: how})
	if err != nil {
		return v, err
	}
	if v.Tags["outcome"] = "it sends events again"; how == analyzer.EndedAdopted {
		v.Tags["outcome"] = "it was retired"
	}
	return v, nil
}

// namedSource returns the external source whose alarm would have the given entity and step, or nil.
func (e *engine) namedSource(entity, step string) *source {
	if system, ok := strings.CutPrefix(entity, incident.SourcePrefix); ok && step == incident.SilentStep && system != ownSystem {
		return e.sources[system]
	}
	return nil
}

// retire stops expecting events from a source, until it has made several deliveries again.
func (e *engine) retire(s *source) {
	e.endSilence(s, e.received, analyzer.EndedAdopted)
	s.deliveries = deliveries{}
}

// resumeSilences takes over the alarms about silent sources that are open in the ledger.
func (e *engine) resumeSilences() {
	for _, d := range e.book.all {
		if d.Channel != incident.Silent || !d.Open {
			continue
		}
		s := e.source(strings.TrimPrefix(d.EntityID, incident.SourcePrefix))
		if s.silence.alarm = d.Window.From; s.silence.began.Sub(d.Window.From) > leastSilence {
			e.endSilence(s, s.silence.began, analyzer.EndedCame)
		}
	}
}

// excuseSilences leaves the time since the last clock tick out of all silences, because no events could be received until now.
func (e *engine) excuseSilences(now time.Time) {
	for _, s := range e.order {
		s.silence.counted = later(s.silence.counted, now.Add(reconnect))
	}
}

// sourceAlarms returns the status alarms about the silent sources that are not muted.
func (e *engine) sourceAlarms() (all []service.Alarm) {
	for _, s := range e.order {
		if s.silent() && !s.habits.muted(later(e.mark, e.received)) {
			a := alarms.New(alarms.SourceSilent, s.system, "source %s has been silent since %s", s.system, s.silence.alarm.UTC().Format(time.RFC3339))
			a.Hint = fmt.Sprintf("check its sender, or retire it with: entropy surprise adopt %s events", shell.Words(s.entity()))
			all = append(all, a)
		}
	}
	return all
}

// SourceAlarms returns an alarm for each silent source that is not muted, without waiting for Run.
func (w *Watcher) SourceAlarms() []service.Alarm {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.silent)
}
