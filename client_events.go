package entropy

import (
	"context"
	"encoding/json"
	"net/url"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/service"
)

// RequestAction implements [Service].
func (c *Client) RequestAction(ctx context.Context, r ActionRequest) (ActionResult, error) {
	return fetch[ActionResult](ctx, c, call{Method: "POST", Path: "/v1/actions", Body: r.Envelope, Mutates: true, Repeatable: true})
}

// Action implements [Service].
func (c *Client) Action(ctx context.Context, id ActionID) (ActionInfo, error) {
	return fetch[ActionInfo](ctx, c, call{Method: "GET", Path: actionPath(id, "")})
}

// Actions implements [Service].
func (c *Client) Actions(ctx context.Context, f ActionFilter) (ActionPage, error) {
	q := url.Values{}
	for _, s := range f.States {
		q.Add("state", string(s))
	}
	setText(q, "command", f.Command)
	setText(q, "tenant", f.Tenant)
	setText(q, "entity_id", f.Target)
	setText(q, "correlation_id", f.CorrelationID)
	setInt(q, "limit", int64(f.Limit))
	setText(q, "cursor", f.Cursor)
	return fetch[ActionPage](ctx, c, call{Method: "GET", Path: "/v1/actions", Query: q})
}

// WaitAction implements [Service]. It polls at least once, and continues until the action ends or max elapses.
func (c *Client) WaitAction(ctx context.Context, id ActionID, max time.Duration) (ActionInfo, error) {
	deadline := time.Now().Add(max)
	for {
		left := min(time.Until(deadline), service.MaxWait)
		q := url.Values{}
		if left > 0 {
			q.Set("wait", left.String())
		}
		var info ActionInfo
		err := c.call(ctx, call{Method: "GET", Path: actionPath(id, ""), Query: q, Out: &info, Wait: left})
		if err != nil || info.State.Terminal() || left <= 0 {
			return info, err
		}
	}
}

// ExplainAction implements [Service].
func (c *Client) ExplainAction(ctx context.Context, id ActionID) (ActionExplanation, error) {
	return fetch[ActionExplanation](ctx, c, call{Method: "GET", Path: actionPath(id, "/explain")})
}

// SetAction implements [Service].
func (c *Client) SetAction(ctx context.Context, id ActionID, verb ActionVerb, op Operation) (ActionInfo, error) {
	return fetch[ActionInfo](ctx, c, call{Method: "POST", Path: actionPath(id, "/"+url.PathEscape(string(verb))), Body: op, Mutates: true, Repeatable: true})
}

// DeadLetters implements [Service].
func (c *Client) DeadLetters(ctx context.Context, f DeadLetterFilter) (DeadLetterPage, error) {
	q := url.Values{}
	if f.All {
		q.Set("all", "true")
	}
	setText(q, "command", f.Command)
	setInt(q, "limit", int64(f.Limit))
	setText(q, "cursor", f.Cursor)
	return fetch[DeadLetterPage](ctx, c, call{Method: "GET", Path: "/v1/dlq", Query: q})
}

// DeadLetter implements [Service].
func (c *Client) DeadLetter(ctx context.Context, id string) (*DeadLetter, error) {
	d := new(DeadLetter)
	err := c.call(ctx, call{Method: "GET", Path: deadLetterPath(id, ""), Out: d})
	if err != nil {
		return nil, err
	}
	return d, nil
}

// ReplayDeadLetter implements [Service].
func (c *Client) ReplayDeadLetter(ctx context.Context, id string, op Operation) (ActionResult, error) {
	return fetch[ActionResult](ctx, c, call{Method: "POST", Path: deadLetterPath(id, "/replay"), Body: op, Mutates: true, Repeatable: true})
}

// ForceReplay implements [Service].
func (c *Client) ForceReplay(ctx context.Context, id string, op Operation) (ActionResult, error) {
	return fetch[ActionResult](ctx, c, call{Method: "POST", Path: deadLetterPath(id, "/force-replay"), Body: op, Mutates: true, Repeatable: true})
}

// DropDeadLetter implements [Service].
func (c *Client) DropDeadLetter(ctx context.Context, id string, op Operation) (*DeadLetter, error) {
	d := new(DeadLetter)
	err := c.call(ctx, call{Method: "POST", Path: deadLetterPath(id, "/drop"), Body: op, Out: d, Mutates: true, Repeatable: true})
	if err != nil {
		return nil, err
	}
	return d, nil
}

func actionPath(id ActionID, rest string) string {
	return "/v1/actions/" + url.PathEscape(string(id)) + rest
}

func deadLetterPath(id, rest string) string { return "/v1/dlq/" + url.PathEscape(id) + rest }

// Commands lists the available action commands, sorted by name.
func (c *Client) Commands(ctx context.Context) ([]actions.CommandInfo, error) {
	list, err := fetch[actions.CommandList](ctx, c, call{Method: "GET", Path: "/v1/commands"})
	return list.Commands, err
}

// Executors lists the authorized and recently active executors, sorted by name.
func (c *Client) Executors(ctx context.Context) ([]actions.ExecutorInfo, error) {
	list, err := fetch[actions.ExecutorList](ctx, c, call{Method: "GET", Path: "/v1/executors"})
	return list.Executors, err
}

var (
	_ IngestService             = (*Client)(nil)
	_ analysis.AnalyticsService = (*Client)(nil)
)

// Ingest implements [IngestService]. It is idempotent, because items are deduplicated by ID or by content.
func (c *Client) Ingest(ctx context.Context, items []json.RawMessage) ([]analysis.IngestResult, error) {
	return c.IngestFile(ctx, analysis.IngestRequest{Items: items})
}

// IngestFile implements [IngestService].
func (c *Client) IngestFile(ctx context.Context, r analysis.IngestRequest) ([]analysis.IngestResult, error) {
	reply, err := fetch[analysis.IngestReply](ctx, c, call{Method: "POST", Path: "/v1/ingest", Body: r, Mutates: true, Repeatable: true})
	return reply.Results, err
}

// Ledger implements [IngestService].
func (c *Client) Ledger(ctx context.Context, f LedgerFilter) (analysis.LedgerPage, error) {
	var page analysis.LedgerPage
	q := url.Values{}
	setInt(q, "after", int64(f.After))
	setInt(q, "limit", int64(f.Limit))
	setText(q, "entity", f.Entity)
	setText(q, "correlation_id", f.CorrelationID)
	for _, t := range f.Types {
		q.Add("type", t)
	}
	setTimes(q, f.From, f.To)
	err := c.call(ctx, call{Method: "GET", Path: "/v1/ledger", Query: q, Out: &page})
	return page, err
}

// ActionStats implements [analysis.AnalyticsService].
func (c *Client) ActionStats(ctx context.Context, f analysis.ActionStatsFilter) ([]analysis.ActionStats, error) {
	var list analysis.ActionStatsList
	q := url.Values{}
	setInt(q, "limit", int64(f.Limit))
	for key, text := range map[string]string{"command": f.Command, "tenant": f.Tenant} {
		if text != "" {
			q.Set(key, text)
		}
	}
	setTimes(q, f.From, f.To)
	err := c.call(ctx, call{Method: "GET", Path: "/v1/ledger/actions", Query: q, Out: &list})
	return list.Actions, err
}

// Steps implements [analysis.AnalyticsService].
func (c *Client) Steps(ctx context.Context, f analysis.StepFilter) ([]analysis.StepCounts, error) {
	list, err := fetch[analysis.StepCountsList](ctx, c, call{Method: "GET", Path: "/v1/ledger/steps", Query: stepQuery(f)})
	return list.Steps, err
}

// Transitions implements [analysis.AnalyticsService].
func (c *Client) Transitions(ctx context.Context, f analysis.StepFilter) ([]analysis.TransitionCount, error) {
	list, err := fetch[analysis.TransitionCountList](ctx, c, call{Method: "GET", Path: "/v1/ledger/transitions", Query: stepQuery(f)})
	return list.Transitions, err
}

func stepQuery(f analysis.StepFilter) url.Values {
	q := url.Values{}
	setInt(q, "least", int64(f.Least))
	setInt(q, "limit", int64(f.Limit))
	for key, text := range map[string]string{"entity": f.Entity, "step": f.Step} {
		if text != "" {
			q.Set(key, text)
		}
	}
	setTimes(q, f.From, f.To)
	return q
}

// DeadItems implements [IngestService].
func (c *Client) DeadItems(ctx context.Context, after int64, limit int) ([]analysis.DeadItem, error) {
	var list analysis.DeadItemList
	q := url.Values{}
	setInt(q, "after", after)
	setInt(q, "limit", int64(limit))
	err := c.call(ctx, call{Method: "GET", Path: "/v1/ingest/dead", Query: q, Out: &list})
	return list.DeadItems, err
}

// ReplayDeadItem implements [IngestService].
func (c *Client) ReplayDeadItem(ctx context.Context, id int64) (analysis.IngestResult, error) {
	return fetch[analysis.IngestResult](ctx, c, call{Method: "POST", Path: deadItemPath(id) + "/replay", Mutates: true})
}

// DropDeadItem implements [IngestService].
func (c *Client) DropDeadItem(ctx context.Context, id int64) error {
	return c.call(ctx, call{Method: "DELETE", Path: deadItemPath(id), Mutates: true})
}

func deadItemPath(id int64) string { return "/v1/ingest/dead/" + strconv.FormatInt(id, 10) }

// importWait is how long the control plane may take to replace or remove an import.
const importWait = time.Hour

// BeginImport implements [analysis.ImportService].
func (c *Client) BeginImport(ctx context.Context, spec analysis.ImportSpec) (analysis.Import, error) {
	return fetch[analysis.Import](ctx, c, call{Method: "POST", Path: "/v1/imports", Body: spec, Mutates: true, Repeatable: true})
}

// FinishImport implements [analysis.ImportService].
func (c *Client) FinishImport(ctx context.Context, id int64) (analysis.ImportChange, error) {
	return fetch[analysis.ImportChange](ctx, c, call{Method: "POST", Path: importPath(id) + "/finish", Wait: importWait, Mutates: true, Repeatable: true})
}

// Imports implements [analysis.ImportService].
func (c *Client) Imports(ctx context.Context, before int64) ([]analysis.Import, error) {
	q := url.Values{}
	setInt(q, "before", before)
	list, err := fetch[analysis.ImportList](ctx, c, call{Method: "GET", Path: "/v1/imports", Query: q})
	return list.Imports, err
}

// RemoveImport implements [analysis.ImportService].
func (c *Client) RemoveImport(ctx context.Context, id int64) (analysis.ImportChange, error) {
	return fetch[analysis.ImportChange](ctx, c, call{Method: "DELETE", Path: importPath(id), Wait: importWait, Mutates: true})
}

func importPath(id int64) string { return "/v1/imports/" + strconv.FormatInt(id, 10) }

var _ EntropyService = (*Client)(nil)

// Entropy implements [EntropyService].
func (c *Client) Entropy(ctx context.Context, digest bool) (EntropyStatus, error) {
	var st EntropyStatus
	q := url.Values{}
	if digest {
		q.Set("digest", "true")
	}
	err := c.call(ctx, call{Method: "GET", Path: "/v1/entropy", Query: q, Out: &st})
	return st, err
}

// Deviations implements [EntropyService].
func (c *Client) Deviations(ctx context.Context, f DeviationFilter) ([]Deviation, error) {
	var list analysis.DeviationList
	q := url.Values{}
	setInt(q, "limit", int64(f.Limit))
	for key, s := range map[string]string{"entity": f.Entity, "step": f.Step, "channel": f.Channel} {
		if s != "" {
			q.Set(key, s)
		}
	}
	if !f.Since.IsZero() {
		q.Set("since", f.Since.UTC().Format(time.RFC3339Nano))
	}
	for key, on := range map[string]bool{"open": f.Open, "bounded": f.Bounded, "sensitive": f.Sensitive, "recent": f.Recent} {
		if on {
			q.Set(key, "true")
		}
	}
	err := c.call(ctx, call{Method: "GET", Path: "/v1/entropy/deviations", Query: q, Out: &list})
	return list.Deviations, err
}

// Mute implements [analysis.EntropyService].
func (c *Client) Mute(ctx context.Context, m analysis.EntropyMute) (analysis.EntropyMute, error) {
	return fetch[analysis.EntropyMute](ctx, c, call{Method: "POST", Path: "/v1/entropy/mutes", Body: m, Mutates: true})
}

// Unmute implements [analysis.EntropyService].
func (c *Client) Unmute(ctx context.Context, id string) error {
	return c.call(ctx, call{Method: "DELETE", Path: "/v1/entropy/mutes/" + url.PathEscape(id), Mutates: true})
}

// Mutes implements [analysis.EntropyService].
func (c *Client) Mutes(ctx context.Context) ([]analysis.EntropyMute, error) {
	list, err := fetch[analysis.EntropyMuteList](ctx, c, call{Method: "GET", Path: "/v1/entropy/mutes"})
	return list.Mutes, err
}

// EntropySeries implements [EntropyService].
func (c *Client) EntropySeries(ctx context.Context, entity, step string) (analysis.EntropySeries, error) {
	return fetch[analysis.EntropySeries](ctx, c, call{Method: "GET", Path: "/v1/entropy/series/" + url.PathEscape(entity) + "/" + url.PathEscape(step)})
}

// Adopt implements [EntropyService].
func (c *Client) Adopt(ctx context.Context, entity, step, reason string) error {
	return c.call(ctx,
		call{Method: "POST", Path: "/v1/entropy/series/" + url.PathEscape(entity) + "/" + url.PathEscape(step) + "/adopt",
			Body: Operation{Reason: reason}, Mutates: true})
}

// EntropyEffect implements [EntropyService].
func (c *Client) EntropyEffect(ctx context.Context, e analysis.EffectQuery) (analysis.EntropyEffect, error) {
	var x analysis.EntropyEffect
	q := url.Values{"at": {e.At.UTC().Format(time.RFC3339Nano)}, "kind": e.Kinds}
	for key, d := range map[string]time.Duration{"before": e.Before, "after": e.After} {
		if d != 0 {
			q.Set(key, d.String())
		}
	}
	err := c.call(ctx, call{Method: "GET", Path: "/v1/entropy/effect", Query: q, Out: &x})
	return x, err
}

// Predict implements [EntropyService].
func (c *Client) Predict(ctx context.Context, id string) (analysis.EntropyPrediction, error) {
	return fetch[analysis.EntropyPrediction](ctx, c, call{Method: "GET", Path: "/v1/entropy/predictions/" + url.PathEscape(id)})
}

// EntropyGraph implements [EntropyService].
func (c *Client) EntropyGraph(ctx context.Context, kind string, nodes, edges int) (analysis.EntropyGraph, error) {
	var g analysis.EntropyGraph
	q := url.Values{}
	for key, n := range map[string]int{"nodes": nodes, "edges": edges} {
		if n != 0 {
			q.Set(key, strconv.Itoa(n))
		}
	}
	err := c.call(ctx, call{Method: "GET", Path: "/v1/entropy/graph/" + url.PathEscape(kind), Query: q, Out: &g})
	return g, err
}

// EntropyCases implements [EntropyService].
func (c *Client) EntropyCases(ctx context.Context, entity string, variants int) (analysis.EntropyCases, error) {
	var x analysis.EntropyCases
	q := url.Values{}
	if variants != 0 {
		q.Set("variants", strconv.Itoa(variants))
	}
	err := c.call(ctx, call{Method: "GET", Path: "/v1/entropy/cases/" + url.PathEscape(entity), Query: q, Out: &x})
	return x, err
}

// EntropyDue implements [EntropyService].
func (c *Client) EntropyDue(ctx context.Context, entity string) ([]analysis.EntropyDue, error) {
	var list analysis.EntropyDueList
	q := url.Values{}
	if entity != "" {
		q.Set("entity", entity)
	}
	err := c.call(ctx, call{Method: "GET", Path: "/v1/entropy/due", Query: q, Out: &list})
	return list.Due, err
}

var _ analysis.RuleService = (*Client)(nil)

// Rules implements [analysis.RuleService].
func (c *Client) Rules(ctx context.Context) (analysis.RuleReport, error) {
	return fetch[analysis.RuleReport](ctx, c, call{Method: "GET", Path: "/v1/entropy/rules"})
}

// ResetRule implements [analysis.RuleService].
func (c *Client) ResetRule(ctx context.Context, rule string) error {
	return c.call(ctx, call{Method: "POST", Path: "/v1/entropy/rules/" + url.PathEscape(rule) + "/reset", Mutates: true, Repeatable: true})
}

// Suggestions implements [analysis.RuleService].
func (c *Client) Suggestions(ctx context.Context, f SuggestionFilter) ([]Suggestion, error) {
	q := url.Values{}
	setText(q, "state", string(f.State))
	setText(q, "rule", f.Rule)
	setText(q, "entity", f.Entity)
	setInt(q, "limit", int64(f.Limit))
	list, err := fetch[analysis.SuggestionList](ctx, c, call{Method: "GET", Path: "/v1/entropy/suggestions", Query: q})
	return list.Suggestions, err
}

// AcceptSuggestion implements [analysis.RuleService].
func (c *Client) AcceptSuggestion(ctx context.Context, id string) (Suggestion, error) {
	return c.answerSuggestion(ctx, id, "accept")
}

// DismissSuggestion implements [analysis.RuleService].
func (c *Client) DismissSuggestion(ctx context.Context, id string) (Suggestion, error) {
	return c.answerSuggestion(ctx, id, "dismiss")
}

func (c *Client) answerSuggestion(ctx context.Context, id, verb string) (Suggestion, error) {
	return fetch[Suggestion](ctx, c, call{Method: "POST", Path: "/v1/entropy/suggestions/" + url.PathEscape(id) + "/" + verb, Mutates: true, Repeatable: true})
}
