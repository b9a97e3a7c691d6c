package analyzer

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// proves E-4: when a thousand cases are overdue in one queue, only a few are reported and the rest are counted. Only
// the reported ones get an end event.
func TestCrowd(t *testing.T) {
	a := New(Config{})
	at := monday
	job := func(id int, step string, at time.Time, last bool) Observation {
		return Observation{Entity: "jobs:build", Step: step, Case: fmt.Sprint("job/", id), At: at, Last: last}
	}
	for i := range 500 {
		at = at.Add(time.Second)
		if found := feed(a, []Observation{job(i, "submitted", at, false), job(i, "assigned", at.Add(time.Duration(900+i%7*20)*time.Millisecond), true)}); len(found) > 0 {
			t.Fatalf("%+v", found[0])
		}
	}
	const queued = 1000
	for i := range queued {
		a.Observe(job(1000+i, "submitted", at.Add(time.Second), false), at.Add(time.Second))
	}
	a.Untold()
	a.Ended()
	told := a.Advance(at.Add(10 * time.Second))
	untold := a.Untold()
	all := len(told)
	if told = slices.DeleteFunc(told, func(d Deviation) bool { return d.Channel == Stalled && d.Bounded }); len(told) != all-1 {
		t.Errorf("%d alarms stand for the crowd", all-len(told))
	}
	if len(told)+len(untold) != 3*queued { // each case passed three stages: late, missing and certain
		t.Errorf("%d are told and %d are not, of %d", len(told), len(untold), 3*queued)
	}
	if n := len(alarms(slices.Clone(told))); n != smallCrowd {
		t.Errorf("%d alarms are told", n)
	} else if n = len(told) - alarmsCrowd; n < smallCrowd || n > 2*smallCrowd {
		t.Errorf("%d others are told", n)
	}
	waiting := make(map[string]bool)
	for _, d := range told {
		waiting[d.Cases[0]] = true
	}
	for i := range queued {
		a.Observe(job(1000+i, "assigned", at.Add(11*time.Second), true), at.Add(11*time.Second))
	}
	for _, e := range a.Ended() {
		if !waiting[e.Case] || e.How != EndedCame {
			t.Errorf("%+v ended and was not told, or twice", e)
		}
		delete(waiting, e.Case)
	}
	if len(waiting) > 0 {
		t.Errorf("%d did not end", len(waiting))
	}
}
