package grantqueue

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// lab is a queue under test. Each of its jobs is identified by one letter.
type lab struct {
	*Queue[string]
	clock             time.Duration
	started, returned string
	err               error
}

// newLab returns a queue in which the jobs a and b are running, and c to h are waiting.
func newLab() *lab {
	l := new(lab)
	l.Queue = New(func() time.Duration { return l.clock }, func(jobs []string, _ time.Duration) error {
		if l.err == nil {
			l.started += strings.Join(jobs, "")
		}
		return l.err
	})
	l.grant("abcdefgh", jobs.Grant{Pool: 1, Slots: 2})
	return l
}

func (l *lab) grant(jobs string, g jobs.Grant) {
	var o Order[string]
	for _, j := range jobs {
		o.Items = append(o.Items, Item[string]{entropy.AssignmentID(j), g, 4 * time.Second, string(j), "job"})
	}
	l.update(o)
}

func (l *lab) update(o Order[string]) {
	for _, r := range l.Update(o).Returned {
		l.returned += string(r.AssignmentID)
	}
}

// end ends one job for each letter. An uppercase letter makes the job fail.
func (l *lab) end(names string) {
	for _, j := range names {
		c := jobs.Completion{AssignmentID: entropy.AssignmentID(strings.ToLower(string(j))), Outcome: jobs.OutcomeSucceeded}
		if j < 'a' {
			c.Outcome = jobs.OutcomeFailed
		}
		l.clock += time.Millisecond
		l.Done(spool.Exit{Completion: c})
	}
}

func TestGrantsAreReturned(t *testing.T) {
	for name, c := range map[string]struct {
		happen            func(*lab)
		started, returned string
	}{
		"in turn":       {func(l *lab) { l.end("bxc") }, "abcd", ""},
		"more slots":    {func(l *lab) { l.grant("i", jobs.Grant{Pool: 1, Slots: 3}) }, "abc", ""},
		"fewer slots":   {func(l *lab) { l.end("abcdefg"); l.grant("i", jobs.Grant{Pool: 1, Slots: 1}) }, "abcdefgh", ""},
		"another pool":  {func(l *lab) { l.grant("ij", jobs.Grant{Pool: 2, Slots: 1}) }, "abi", ""},
		"some failures": {func(l *lab) { l.end("ABcDE") }, "abcdefg", ""},
		"all fail":      {func(l *lab) { l.end("ABC"); l.grant("i", jobs.Grant{Pool: 1, Slots: 2}) }, "abcd", "efghi"},
		"recall":        {func(l *lab) { l.update(Order[string]{Recall: true}); l.end("a") }, "ab", "cdefgh"},
		"too late":      {func(l *lab) { l.clock = 4 * time.Second; l.end("a") }, "ab", "cdefgh"},
		"long jobs":     {func(l *lab) { l.end("ab"); l.clock += 2 * minStall }, "abcd", "efgh"},
		"full disk":     {func(l *lab) { l.err = errors.New("full"); l.end("a") }, "ab", "cdefgh"},
	} {
		l := newLab()
		c.happen(l)
		if l.update(Order[string]{}); l.started != c.started || l.returned != c.returned {
			t.Errorf("%s: started %q and returned %q, want %q and %q", name, l.started, l.returned, c.started, c.returned)
		}
	}
}

func TestStartsAreReportedOnce(t *testing.T) {
	l := newLab()
	l.end("a")
	l.clock = reportAfter
	first, second := l.Update(Order[string]{}), l.Update(Order[string]{})
	if _, ok := first.Started["b"]; !ok || len(first.Started) != 1 || len(second.Started) != 0 {
		t.Errorf("reported %v, then %v; want only b", first, second)
	}
}

func TestResultsGatherWhileGrantsWait(t *testing.T) {
	for ended, want := range map[string]time.Duration{"ab": maxResultDelay, "abc": 0, "x": 0} {
		synctest.Test(t, func(t *testing.T) {
			l, began := newLab(), time.Now()
			go func() { synctest.Wait(); l.end(ended) }()
			if l.Gather(t.Context()); time.Since(began) != want {
				t.Errorf("after %s: gathered for %s, want %s", ended, time.Since(began), want)
			}
		})
	}
}
