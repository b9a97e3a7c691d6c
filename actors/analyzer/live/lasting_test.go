package live

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// A fault that lasts 40 runs or cases raises an alarm with the right counts, even if it began during a mute. The alarm
// stays open until recovery.
func TestLastingFaults(t *testing.T) {
	testenv.SkipUnderRace(t)
	const healthy, faulty, period = 500, 40, 10 * time.Minute
	start := time.Date(2026, 10, 1, 0, 0, 0, 0, time.UTC)
	begin := start.Add(healthy * period)
	for _, c := range []struct{ name, good, bad, want string }{
		{"value", `"value":1000000.25`, `"value":9000000`, "too high since 4 Oct 11:20, 9000000 on"},
		{"outcome", `"outcome":"ok"`, `"outcome":"failed"`, "40 runs in a row did not end well since 4 Oct 11:20; all 500 before"},
		{"skipped", "recv check pack ship", "recv pack ship", "40 cases in a row since 4 Oct 11:20 reached pack without check; none"},
		{"absent", "recv check pack ship", "recv check error", "40 cases in a row since 4 Oct 11:20 ended without ship; none"},
		{"absent", "recv check pack ship", "recv check error pack ship", ""},
	} {
		for _, mute := range []time.Duration{0, 4 * time.Hour} {
			o, next := NewOffline(Config{}, start.AddDate(1, 0, 0)), 0
			if mute > 0 {
				if _, err := o.watcher.Mute(t.Context(), analysis.EntropyMute{Entity: "shop:a", From: begin, Until: begin.Add(mute)}); err != nil {
					t.Fatal(err)
				}
			}
			send := func(n int, what string) []entropy.Deviation {
				for end := next + n; next < end; next++ {
					steps, id, attrs := what, fmt.Sprint("c", next), ""
					if strings.Contains(what, ":") {
						steps, id, attrs = "run", "", what
					}
					for k, step := range strings.Fields(steps) {
						at := start.Add(time.Duration(next)*period + time.Duration(k)*5*time.Second)
						o.Take(fmt.Appendf(nil, `{"ts":%q,"event_type":"step.done","entity_id":"shop:a","correlation_id":%q,`+
							`"source":{"system":"shop"},"tags":{"step":%q},"attrs":{%s}}`, at.Format(time.RFC3339), id, step, attrs))
					}
				}
				all := o.watcher.engine.present(o.Alarms(entropy.DeviationFilter{Bounded: true}))
				return slices.DeleteFunc(all, func(d entropy.Deviation) bool { return d.Channel != c.name || d.Muted || d.Sensitive })
			}
			send(healthy, c.good)
			send(faulty, c.bad)
			found := send(1, c.good)
			if c.want == "" && len(found) == 0 {
				continue
			}
			if c.want == "" || len(found) != 1 || !found[0].Open || !strings.HasPrefix(found[0].Why[0], c.want) {
				t.Errorf("%s, muted for %v: %+v", c.bad, mute, found)
				continue
			}
			if d := send(16, c.good)[0]; d.Ended != "normal" || !strings.HasPrefix(d.Why[0], c.want) {
				t.Errorf("%s, muted for %v, after the recovery: %+v", c.bad, mute, d)
			}
		}
	}
}

// A fault that begins small raises one alarm. Its size and its text follow when it gets worse.
func TestAnOpenAlarmFollowsItsFault(t *testing.T) {
	testenv.SkipUnderRace(t)
	start := time.Date(2026, 10, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		attrs func(stage, n int) string
		want  string
	}{
		{func(stage, n int) string {
			return fmt.Sprintf(`"outcome":%q`, map[bool]string{false: "ok", true: "failed"}[stage == 1 && n%10 == 0 || stage == 2])
		}, "64 of the last 64 runs did not end well, against"},
		{func(stage, n int) string {
			return fmt.Sprintf(`"latency_ms":%d`, (100+n*37%200)*[]int{1, 2, 40}[stage])
		}, "runs now take about"},
	} {
		o, next := NewOffline(Config{}, start.AddDate(1, 0, 0)), 0
		var sizes []float64
		var why string
		for stage, n := range []int{4000, 200, 200} {
			for end := next + n; next < end; next++ {
				o.Take(fmt.Appendf(nil, `{"ts":%q,"event_type":"call","entity_id":"shop:a","source":{"system":"shop"},"attrs":{%s}}`,
					start.Add(time.Duration(next)*time.Minute).Format(time.RFC3339), c.attrs(stage, next)))
			}
			size := 0.0
			for _, a := range o.watcher.engine.openAlarms(entropy.DeviationFilter{}, o.now) {
				size, why = max(size, a.Size), why+a.Why[0]
			}
			sizes = append(sizes, size)
		}
		if sizes[0] != 0 || sizes[1] == 0 || sizes[2] < 3*sizes[1] || !strings.Contains(why, c.want) {
			t.Errorf("the sizes are %v, and the texts %s", sizes, why)
		}
	}
}
