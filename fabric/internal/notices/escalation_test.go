package notices

import (
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
)

// escalation returns the nth escalation of an anomaly that began at noon.
func escalation(channel string, n int) entropy.Event {
	e := external("supplier:a", channel, "1")
	e.Attrs = fmt.Appendf(nil, `{"repeats":%[1]d,"why":["level %[1]d"],"from":%[2]q,"window":{"from":%[2]q},%[3]s`, n, noon.Format(time.RFC3339), e.Attrs[1:])
	return e
}

func TestALaterEscalationIsSentOnce(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		for channel, want := range map[string][]string{
			"run":     {"Alarm.*level 0", "Worse: anomaly in supplier:a.*level 2", "Resolved"},
			"value":   {"Alarm", "Worse", "Resolved"},
			"missing": {"Alarm", "Resolved"},
		} {
			l, worse := newTimeline(t, restarts), escalation(channel, 2)
			l.happen(escalation(channel, 0), escalation(channel, 1))
			l.pass(onset)
			l.happen(worse, worse, ended(worse, "normal"))
			l.pass(time.Hour)
			l.want(want...)
		}
	}
}

// A correction can remove an escalation, so that the next one has the same number.
func TestEscalationsAreToldApartByTheirTime(t *testing.T) {
	l := newTimeline(t, false)
	for _, n := range []int{0, 1, 1} {
		l.happen(escalation("run", n))
		l.passDays(1)
	}
	l.want("Alarm", "Worse", "Worse")
}

func TestTheFirstMessageReportsAnEscalationThatPrecedesIt(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		l := newTimeline(t, restarts)
		for n := range 2 {
			e := escalation("run", n)
			e.Tags = map[string]string{"tenant": "a"} // its message waits
			l.happen(e)
		}
		l.pass(time.Hour)
		l.want("Alarm.*level 1")
	}
}

func TestTheFirstMessageReportsTheLatestAlarm(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		for want, then := range map[string][]entropy.Event{
			`\(run\): level 0`:   {external("supplier:a", "run", "2"), escalation("run", 0)},
			`\(run\): level 2`:   {escalation("run", 0), escalation("run", 1), escalation("run", 2)},
			`\(value\): level 1`: {escalation("value", 0), escalation("value", 1)},
		} {
			l, spike := newTimeline(t, restarts), external("supplier:a", "run", "0")
			spike.Tags = map[string]string{"tenant": "a"} // its message waits
			l.now = noon.Add(onset)
			l.happen(spike, ended(spike, "normal"))
			l.happen(then...)
			l.pass(time.Hour)
			l.want(`Alarm[^L]*\. Later: anomaly in supplier:a, step delivery ` + want + `"`)
		}
	}
}
