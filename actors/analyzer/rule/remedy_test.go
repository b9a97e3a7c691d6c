package rule

import (
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
)

func tagged(tags map[string]string) func(*entropy.Event, map[string]any) {
	return func(e *entropy.Event, _ map[string]any) { e.Tags = tags }
}

func TestAnOlderRuleFileDoesNotSeeThePeerComparison(t *testing.T) {
	w := newWorld(t, `
rules:
  - {name: any, when: 'kind == "worker" || channel == "spread" && direction == "stuck"', mode: act, reversible: true, do: {command: drain_worker}}`)
	w.deviate("worker:w1", "attempt", entropy.ChannelFailing)
	w.deviate("worker:w2", "attempt", "outcome")
	w.pass(time.Minute)
	w.want("any act worker:w2")
}

func TestOneTenantsRemedyDoesNotDelayAnothers(t *testing.T) {
	w := newWorld(t, string(Standard()))
	for i := range 2 * DefaultStorm {
		w.deviate(fmt.Sprint("job:", i), "attempt", analysis.ChannelStuck, tagged(map[string]string{"restart": "true"}))
	}
	w.pass(time.Second)
	for _, tenant := range []string{"a", "b"} {
		w.deviate("worker:w1", "attempt@"+tenant, entropy.ChannelFailing, tagged(map[string]string{"tenant": tenant}))
		w.pass(time.Second)
	}
	acted := 0
	for _, s := range w.engine.Suggestions(entropy.SuggestionFilter{}, w.now) {
		if s.Mode == analysis.RuleAct {
			acted++
		}
	}
	if acted != 2*DefaultStorm+2 {
		t.Errorf("%d actions: %v", acted, w.decided())
	}
}

func TestRemediesCanBeLoweredToSuggestions(t *testing.T) {
	w := newWorld(t, string(Standard()))
	w.engine.SuggestRemedies(true)
	w.deviate("worker:w1", "attempt", entropy.ChannelSlow)
	w.deviate("job:1", "attempt", analysis.ChannelStuck, tagged(map[string]string{"restart": "false"}))
	w.pass(time.Minute)
	w.want("mark-slow-worker suggest worker:w1")
}

func TestRemediesStartNoStorm(t *testing.T) {
	for _, channel := range []string{entropy.ChannelFailing, entropy.ChannelSlow} {
		w := newWorld(t, string(Standard()))
		for i := range 2 * DefaultStorm {
			w.deviate(fmt.Sprint("worker:w", i), "attempt", channel, tagged(map[string]string{"tenant": "a"}))
		}
		if w.pass(time.Second); w.engine.Storming(w.now) || len(w.acted) != 2*DefaultStorm {
			t.Errorf("%s: %v", channel, w.decided())
		}
	}
}

func TestARuleSeesThePeerChannelThatItNames(t *testing.T) {
	for _, channel := range []string{entropy.ChannelFailing, entropy.ChannelSlow, analysis.ChannelFast, analysis.ChannelStuck} {
		w := newWorld(t, fmt.Sprintf(`rules: [{name: %s, when: 'channel == %[1]q', do: {command: drain_worker}}]`, channel))
		w.deviate("worker:w1", "attempt", channel)
		w.pass(time.Minute)
		w.want(channel + " suggest worker:w1")
	}
}
