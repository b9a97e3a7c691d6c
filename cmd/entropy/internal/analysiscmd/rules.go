package analysiscmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/rule"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const rulesLong = `List the rules that respond to anomalies. Each rule has a mode:

  observe   only count the matches
  suggest   suggest an action that a user can accept
  ask       request an action that a user must approve
  act       request an action

Load a rules file with entropy control --rules FILE. Without one, the built-in rules apply,
which apply remedies and otherwise only suggest. See docs/analysis/rules.md.`

func rulesCommand(a *cli.App) *cobra.Command {
	c := rulesListCommand(a)
	c.Use, c.Short, c.Long = "rules", "List, check and reset the rules that respond to anomalies", rulesLong
	c.AddCommand(rulesListCommand(a), rulesShowCommand(a), rulesCheckCommand(a), rulesResetCommand(a))
	return c
}

func rulesListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List the active rules and how often they fired", Args: cli.Argument(0, 0, "")}
	return a.ClientCommand(c, func(ctx context.Context, rules cli.Client, _ []string) error {
		r, err := rules.Rules(ctx)
		if err != nil {
			return err
		}
		return a.One(r, func() error { return drawRules(a, &r) })
	})
}

func rulesShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show RULE", Short: "Show a rule's condition, counters and held-back anomalies", Args: cli.Argument(1, 1, "a rule name")}
	return a.ClientCommand(c, func(ctx context.Context, rules cli.Client, args []string) error {
		r, err := rules.Rules(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(r.Rules, func(x analysis.RuleStatus) bool { return x.Name == args[0] })
		if i < 0 {
			return entropy.Errorf(entropy.CodeNotFound, "rule %q not found", args[0]).WithHint("list the rules with: entropy rules ls")
		}
		x := &r.Rules[i]
		err = a.Details(x, "Name", x.Name, "When", x.When, "Mode", string(x.Mode), "Command", x.Command, "Matched", count(x.Matched), "Fired", count(x.Fired),
			"Suppressed", causes(x.Suppressed), "Not idle", states(x.Entities), "Errors", count(x.Errors), "Last error", x.LastError)
		if err != nil || a.Global.Output != cli.OutputText {
			return err
		}
		return drawHeldBack(a, r.Rules[i:i+1], len(x.HeldBack))
	})
}

// fewHeldBack is how many held-back anomalies of each rule are shown in a list of rules.
const fewHeldBack = 10

// drawHeldBack prints the last n anomalies for which a safeguard kept each rule from firing.
func drawHeldBack(a *cli.App, rules []analysis.RuleStatus, n int) error {
	t, rows := new(cli.Table), 0
	t.Row("AT", "RULE", "SAFEGUARD", "ENTITY", "STEP", "CHANNEL", "CASE")
	for i := range rules {
		r := &rules[i]
		for _, h := range r.HeldBack[max(0, len(r.HeldBack)-n):] {
			t.Row(cli.Stamp(&h.At), r.Name, h.Reason, h.Entity, h.Step, h.Channel, cli.Dash(h.Case))
			rows++
		}
	}
	if rows == 0 {
		return nil
	}
	return drawUnder(a, "most recently held back", t)
}

// warnOfRules prints what valid rules probably do by mistake.
func warnOfRules(a *cli.App, rules []analysis.RuleStatus) {
	for _, warning := range rule.Warnings(rules) {
		a.Notef("%s", cli.Printable(warning))
	}
}

func drawRules(a *cli.App, r *analysis.RuleReport) error {
	if r.Problem != "" {
		a.Notef("the changed rules file is invalid, so the previous rules still apply: %s", cli.PrintableLines(r.Problem))
	}
	warnOfRules(a, r.Rules)
	if !r.CaughtUp {
		a.Notef("the rules are still catching up with the ledger")
	}
	file := r.File
	file = cmp.Or(file, "built-in rules")
	storm := fmt.Sprintf("%d of %d actions within %s", r.Storm.Within, r.Storm.AtMost, cli.Span(r.Storm.Window.D()))
	if r.Storm.On {
		storm = "STORM since " + cli.Stamp(r.Storm.Since) + ": every rule only suggests; " + storm
	}
	if err := a.Printf("%s, %d anomalies, %s\n\n", cli.Printable(file), r.Deviations, storm); err != nil {
		return err
	}
	t := new(cli.Table)
	t.Row("RULE", "MODE", "COMMAND", "MATCHED", "FIRED", "SUPPRESSED", "NOT IDLE", "WHEN")
	for _, x := range r.Rules {
		if x.Errors > 0 {
			a.Notef("rule %s failed %d times; last error: %s", cli.Printable(x.Name), x.Errors, cli.Printable(x.LastError))
		}
		t.Row(x.Name, string(x.Mode), cli.Dash(x.Command), count(x.Matched), count(x.Fired), causes(x.Suppressed), states(x.Entities), cli.Shorten(x.When, 60))
	}
	if err := t.Write(a.Stdout); err != nil {
		return err
	}
	return cmp.Or(drawHeldBack(a, r.Rules, fewHeldBack), drawHarm(a, r))
}

// drawHarm prints the observed effects of the rules' actions, and their precision and recall.
func drawHarm(a *cli.App, r *analysis.RuleReport) error {
	if len(r.Harm) > 0 {
		t := new(cli.Table)
		t.Row("RULE", "COMMAND", "KIND", "BETTER", "WORSE", "SAME", "EVIDENCE OF HARM", "")
		for _, h := range r.Harm {
			demoted := ""
			if h.Demoted {
				demoted = "demoted to ask; undo with: entropy rules reset " + h.Rule
			}
			t.Row(h.Rule, h.Command, h.Kind, strconv.Itoa(h.Better), strconv.Itoa(h.Worse), strconv.Itoa(h.Same), cli.Decimal(h.Evidence, 1), demoted)
		}
		if err := drawUnder(a, "effects of the actions", t); err != nil {
			return err
		}
	}
	if len(r.Worth) == 0 {
		return nil
	}
	t := new(cli.Table)
	t.Row("COMMAND", "KIND", "CHANNEL", "ACTED ON", "NOT ACTED ON", "PRECISION", "RECALL")
	for _, w := range r.Worth {
		t.Row(w.Command, w.Kind, w.Channel, strconv.Itoa(w.Treated), strconv.Itoa(w.Untreated), share(w.Precision), share(w.Recall))
	}
	return drawUnder(a, "anomalies that have ended", t)
}

func drawUnder(a *cli.App, title string, t *cli.Table) error {
	if err := a.Printf("\n%s\n", title); err != nil {
		return err
	}
	return t.Write(a.Stdout)
}

func share(x *float64) string {
	if x == nil {
		return "-"
	}
	return cli.Decimal(*x, 2)
}

func count(n int64) string { return strconv.FormatInt(n, 10) }

// causes formats the counts of suppressed matches by reason.
func causes(m map[string]int64) string {
	var all []string
	for _, why := range slices.Sorted(maps.Keys(m)) {
		all = append(all, fmt.Sprintf("%s %d", why, m[why]))
	}
	return cli.Dash(strings.Join(all, ", "))
}

// states summarizes the entities for which a rule is in a state other than idle. It names the first with its state, and
// counts the others.
func states(all []analysis.RuleEntityState) string {
	if len(all) == 0 {
		return "-"
	}
	s := all[0].Entity + " " + all[0].State
	if len(all) > 1 {
		s += fmt.Sprintf(" and %d more", len(all)-1)
	}
	return s
}

func rulesResetCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "reset RULE", Short: "Restore a rule that was demoted for harmful actions", Args: cli.Argument(1, 1, "a rule name")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := core.ValidateID("rule", args[0]); err != nil {
			return err
		}
		rules, err := a.Connect()
		if err != nil {
			return err
		}
		if err := rules.ResetRule(ctx, args[0]); err != nil {
			return err
		}
		return a.Printf("reset rule %s; its earlier results no longer count\n", args[0])
	})
}
