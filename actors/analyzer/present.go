package analyzer

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Present returns an up-to-date explanation of an ongoing alarm about consecutive failures, skipped or absent steps, or
// unusual values. It returns "" if the entity's step has no such alarm in the given channel.
func (a *Analyzer) Present(entity, step, channel string) string {
	id := seriesOf(entity, step)
	switch s, ok := a.series.Peek(id); {
	case !ok:
	case channel == Outcome && s.outcomes != nil && s.outcomes.failures.isOpen():
		return a.failureWords(s)
	case channel == Skipped && s.needs != nil && s.needs.isOpen():
		return a.skipWords(s)
	case channel == Absent && s.members != nil && s.members.isOpen():
		return a.absentWords(s)
	}
	if w, ok := a.values.Peek(id); ok && channel == Value && w.isOpen() {
		return a.missWords(new(w.detector.Latest()))
	}
	return ""
}

// counted states the number of faults since the streak began.
func (t *tally) counted(noun string) string {
	if t.broken {
		return fmt.Sprintf("%d %s", t.faults(), noun)
	}
	return fmt.Sprintf("%d %s in a row", t.faults(), noun)
}

// skipWords describes a streak of cases that skipped a step.
func (a *Analyzer) skipWords(s *series) string {
	x := s.needs
	n := &x.steps[slices.IndexFunc(x.steps, func(n need) bool { return n.step == x.lacking })]
	return fmt.Sprintf("%s since %s reached %s without %s; %s", n.counted("cases"), a.stamp(time.Unix(n.began, 0)), s.step, x.name, n.usually())
}

// absentWords describes a streak of cases that ended without a step.
func (a *Analyzer) absentWords(s *series) string {
	t := s.members
	return fmt.Sprintf("%s since %s ended without %s; %s", t.counted("cases"), a.stamp(time.Unix(t.began, 0)), s.step, t.usually())
}

// distinct formats numbers with four digits, or as many as it takes to tell them apart.
func distinct(numbers ...float64) []string {
	const mostDigits = 15 // further digits of a float64 show only rounding errors
	words := make([]string, len(numbers))
	for digits, alike := 4, true; alike && digits <= mostDigits; digits++ {
		alike = false
		for i, x := range numbers {
			if words[i] = strconv.FormatFloat(x, 'g', digits, 64); strings.Contains(words[i], "e+") && math.Abs(x) < 1e15 {
				words[i] = strconv.FormatFloat(x, 'f', 0, 64)
			}
			alike = alike || numbers[slices.Index(words, words[i])] != x
		}
	}
	return words
}

// failureWords describes a streak of failures.
func (a *Analyzer) failureWords(s *series) string {
	t := &s.outcomes.failures
	since := a.stamp(time.Unix(t.began, 0))
	how, verb := "well", "succeeded"
	if good := s.outcomes.goodWord; good != success {
		how, verb = "as "+good, "did"
	}
	what := t.counted("runs") + " did not end " + how + " since " + since
	if t.faults() == 1 {
		what = "the run of " + since + " did not end " + how
	}
	before := fmt.Sprintf("all %d", t.before.events)
	switch {
	case t.before.faults == t.before.events:
		before = "none"
	case t.before.faults > 0:
		before = fmt.Sprintf("%d of the %d", t.before.events-t.before.faults, t.before.events)
	}
	if s.kind && before != "none" {
		verb += ", counting each entity's first run"
	}
	return fmt.Sprintf("%s; %s before %s", what, before, verb)
}
