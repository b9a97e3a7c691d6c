package rule

import (
	"fmt"
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/parser"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/spelling"
)

// channels lists the channels of the anomalies that rules receive.
var channels = []string{
	detect.Location, detect.Shape, detect.Spread, detect.Tail, analyzer.Run, analyzer.Outcome, analyzer.Transition, analyzer.Unseen, analyzer.Sequence,
	analyzer.Late, analyzer.Missing, incident.Silent, analyzer.Stalled, analyzer.Skipped, analyzer.Absent, analyzer.Schedule, analyzer.Value,
	entropy.ChannelFailing, entropy.ChannelSlow, analysis.ChannelFast, analysis.ChannelStuck,
}

// defaultRemedies lists the default rules that make up self-healing.
var defaultRemedies = []struct{ channel, fault, rule string }{
	{entropy.ChannelFailing, "failing workers", "quarantine-failing-worker"},
	{entropy.ChannelSlow, "slow workers", "mark-slow-worker"},
	{analysis.ChannelStuck, "stuck jobs", "restart-stuck-job"},
}

// healing lists the commands that can take the place of a remedy.
var healing = []string{"quarantine_for_tenant", "quarantine_worker", "drain_worker", "evacuate_worker", "mark_worker_slow", "restart_stuck_job", "restart_job"}

// Warnings returns what valid rules probably do by mistake: a sentence for each rule's own warning and each unknown channel,
// and one if they lack a remedy of the default rules.
func Warnings(rules []analysis.RuleStatus) (all []string) {
	healed := map[string]bool{}
	for i := range rules {
		r := &rules[i]
		if r.Warning != "" {
			all = append(all, fmt.Sprintf("rule %s can send nothing to an actor: %s", r.Name, r.Warning))
		}
		for _, name := range namedChannels(r.When) {
			healed[name] = healed[name] || r.Mode != analysis.RuleObserve && slices.Contains(healing, r.Command)
			if !slices.Contains(channels, name) {
				all = append(all, fmt.Sprintf("rule %s: no anomaly has the channel %.60q; %s", r.Name, name, advise(name)))
			}
		}
	}
	var faults, lacking []string
	for _, r := range defaultRemedies {
		if !healed[r.channel] {
			faults, lacking = append(faults, r.fault), append(lacking, r.rule)
		}
	}
	if len(lacking) > 0 {
		all = append(all, fmt.Sprintf("these rules turn self-healing off for %s, because a rules file replaces the default rules; "+
			"to keep it, copy %s from those (see docs/analysis/rules.md#remedies)", strings.Join(faults, ", "), strings.Join(lacking, ", ")))
	}
	return all
}

func advise(name string) string {
	if best := spelling.Closest(strings.ToLower(name), channels); best != "" {
		return fmt.Sprintf("did you mean %s?", best)
	}
	return "the channels are " + strings.Join(channels, ", ")
}

// namedChannels returns the strings that a condition compares with a channel, each once.
func namedChannels(when string) []string {
	tree, err := parser.Parse(when)
	if err != nil { // a newer control plane may accept it
		return nil
	}
	var names comparisons
	ast.Walk(&tree.Node, &names)
	return names
}

// comparisons collects the result of namedChannels.
type comparisons []string

// Visit implements [ast.Visitor].
func (c *comparisons) Visit(n *ast.Node) {
	b, ok := (*n).(*ast.BinaryNode)
	switch {
	case !ok || b.Operator != "==" && b.Operator != "!=" && b.Operator != "in":
	case isChannel(b.Left):
		c.add(b.Right)
	case isChannel(b.Right):
		c.add(b.Left)
	}
}

func (c *comparisons) add(n ast.Node) {
	switch x := n.(type) {
	case *ast.StringNode:
		if x.Value != "" && !slices.Contains(*c, x.Value) {
			*c = append(*c, x.Value)
		}
	case *ast.ArrayNode:
		for _, item := range x.Nodes {
			c.add(item)
		}
	}
}

func isChannel(n ast.Node) bool {
	name := n.String()
	return name == "channel" || name == "channels" || name == "tags.channel"
}
