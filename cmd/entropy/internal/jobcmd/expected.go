package jobcmd

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// spanRange formats a range of durations, as in "2.9s-3.4s", or a single duration if both ends round to it.
func spanRange(low, high time.Duration) string {
	text := func(d time.Duration) string {
		if d >= time.Second && d < 10*time.Second {
			return strconv.FormatFloat(d.Round(100*time.Millisecond).Seconds(), 'f', -1, 64) + "s"
		}
		return cli.Span(d)
	}
	if text(low) == text(high) {
		return text(low)
	}
	return text(low) + "-" + text(high)
}

// usualOf returns the usual duration of a job or of an array's members, or "".
func usualOf(x *jobs.Expected) string {
	if x == nil {
		return ""
	}
	return spanRange(x.Low.D(), x.High.D())
}

// expectedEnd returns when a job or array should end, as in "in 40s-55s", or "".
func expectedEnd(x *jobs.Expected, now time.Time) string {
	if x == nil || x.EndFrom == nil || x.EndTo == nil {
		return ""
	}
	low, high := x.EndFrom.Sub(now).Round(time.Second), max(x.EndTo.Sub(now).Round(time.Second), time.Second)
	if low <= 0 {
		return "within " + cli.Span(high)
	}
	return "in " + spanRange(low, high)
}

// ExpectedOf returns the expected times in a few words, as in "usually takes 3s-4s, should end in 40s-55s", or "".
func ExpectedOf(x *jobs.Expected, now time.Time) string {
	return expectedWords(x, now, ", should end ")
}

func expectedWords(x *jobs.Expected, now time.Time, beforeEnd string) string {
	if x == nil {
		return ""
	}
	text := "usually takes " + usualOf(x)
	if end := expectedEnd(x, now); end != "" {
		text += beforeEnd + end
	}
	return text
}

// usualFact formats the usual duration and the number of runs that it is based on, or returns "".
func usualFact(j *entropy.Job) string {
	if j.Expected == nil {
		return ""
	}
	each := ""
	if j.Array != nil {
		each = " for each member"
	}
	return fmt.Sprintf("%s%s (80 %% range, from %d runs)", usualOf(j.Expected), each, j.Expected.Runs)
}

// noteExpected prints the time estimate of the awaited job or array. On a terminal it updates the line in every
// polling round. Otherwise it prints once, as soon as an end time is known.
func (w *waiter) noteExpected(ctx context.Context, id entropy.JobID) {
	if !w.estimateDue {
		return
	}
	j, err := w.service.Job(ctx, id)
	if err == nil && j.Array != nil && w.bar != nil {
		w.bar.say(fmt.Sprintf("job %s: %s", cli.JobRef(j), cli.Printable(Details(j, w.a.Now()))))
		return
	}
	if err != nil || j.Expected == nil { // the caller's Wait request reports errors
		return
	}
	text := ExpectedOf(j.Expected, w.a.Now())
	if j.Array != nil {
		text = "a member " + expectedWords(j.Expected, w.a.Now(), "; the array should end ")
	}
	switch {
	case w.bar != nil:
		w.bar.say(fmt.Sprintf("job %s: %s", cli.JobRef(j), text))
	case j.Expected.EndTo != nil:
		w.a.Notef("job %s: %s", cli.JobRef(j), text)
		w.estimateDue = false
	}
}

// expectedLine returns the time estimate line of "entropy explain", or "".
func expectedLine(x *jobs.Expected, now time.Time) string {
	if x == nil {
		return ""
	}
	return "  it " + ExpectedOf(x, now) + "\n"
}
