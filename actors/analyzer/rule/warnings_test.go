package rule

import (
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/analysis"
)

func standardRules(t *testing.T) []analysis.RuleStatus {
	t.Helper()
	set, err := Parse(Standard())
	if err != nil {
		t.Fatal(err)
	}
	return Rehearse(set, nil).Report.Rules
}

// proves E-5: a misspelled channel gets a warning, however the condition compares it.
func TestUnknownChannels(t *testing.T) {
	for when, want := range map[string]string{
		`channel == "missing" && step == "mising"`:     "",
		`channel startsWith "miss" || channel != ""`:   "",
		`channel == "mising" || channel == "mising"`:   `"mising"; did you mean missing?`,
		`'Late' == channel`:                            `"Late"; did you mean late?`,
		`bounded && channel != "outcom"`:               "did you mean outcome?",
		`channel in ["late", "stuk"]`:                  "did you mean stuck?",
		`channel not in ["silnt"]`:                     "did you mean silent?",
		`!("outcomes" in channels)`:                    "did you mean outcome?",
		`tags.channel == "overdue" && kind == "other"`: "the channels are location, ",
	} {
		got := Warnings(append(standardRules(t), analysis.RuleStatus{Name: "r", When: when}))
		if len(got) != min(1, len(want)) || want != "" && !strings.Contains(got[0], want) {
			t.Errorf("%s: %q", when, got)
		}
	}
}

// proves E-5: the warning about self-healing names exactly the default rules that a file lacks.
func TestMissingRemedies(t *testing.T) {
	for _, r := range defaultRemedies {
		rules := standardRules(t)
		i := slices.IndexFunc(rules, func(x analysis.RuleStatus) bool { return x.Name == r.rule })
		rules[i].Command = "notify_supplier"
		if got := Warnings(rules); len(got) != 1 || !strings.Contains(got[0], "off for "+r.fault+", because") || !strings.Contains(got[0], "copy "+r.rule+" from") {
			t.Errorf("%s: %q", r.rule, got)
		}
	}
	if got := Warnings(nil); len(got) != 1 || !strings.Contains(got[0], "failing workers, slow workers, stuck jobs") {
		t.Errorf("%q", got)
	}
}
