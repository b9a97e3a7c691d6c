package fabric

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// catalog is what executors have said of their commands. The journal keeps it: whoever
// asks for an action while its executor is away is told all the same what is wrong.
type catalog struct {
	mu   sync.Mutex
	said map[string]*described // by executor
}

// described is what one executor has said.
type described struct {
	*entropy.Announcement
	args map[string]*jsonschema.Resolved // by command; not of one that says nothing of its arguments
}

func describe(a *entropy.Announcement) (*described, error) {
	d := &described{Announcement: a, args: make(map[string]*jsonschema.Resolved)}
	for _, c := range a.Commands {
		if len(c.Args) == 0 {
			continue
		}
		schema := new(jsonschema.Schema)
		err := json.Unmarshal(c.Args, schema)
		if err == nil {
			d.args[c.Name], err = schema.Resolve(nil)
		}
		if err != nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "args of %s is not a valid JSON Schema: %v", c.Name, err)
		}
	}
	return d, nil
}

// load reads what the journal has.
func (k *catalog) load(ctx context.Context, j *journal.Journal) error {
	k.said = make(map[string]*described)
	return j.Documents(ctx, entropy.KindExecutor, func(doc entropy.Document) error {
		a := doc.(*entropy.Announcement)
		d, err := describe(a)
		if err != nil { // this version reads it otherwise, and does not check by it
			d = &described{Announcement: a}
		}
		k.said[a.Executor] = d
		return nil
	})
}

// announced takes what an executor says of its commands. A verdict that is not accepted
// says what is wrong with it; after an error it says it again.
func (c *Control) announced(ctx context.Context, executor string, e *entropy.Event) (*entropy.ActionVerdict, error) {
	refused := func(err error) (*entropy.ActionVerdict, error) {
		return &entropy.ActionVerdict{Report: e.ID, Verdict: entropy.ReportRefused, Message: err.Error()}, nil
	}
	a, err := entropy.ReadAnnouncement(executor, e)
	if err != nil {
		return refused(err)
	}
	for _, x := range a.Commands {
		if !c.tokens.MayExecute(executor, x.Name) {
			return refused(entropy.Errorf(entropy.CodeForbidden, "the credential of %s does not allow the command %s", executor, x.Name))
		}
	}
	next, err := describe(a)
	if err != nil {
		return refused(err)
	}
	k := &c.catalog
	k.mu.Lock()
	defer k.mu.Unlock()
	var old *entropy.Announcement
	if d := k.said[executor]; d != nil {
		old = d.Announcement
	}
	change, err := a.Change(old, time.Now())
	if err != nil {
		return nil, err
	}
	if change != nil {
		if _, err := c.journal.Append(ctx, *change); err != nil {
			return nil, err
		}
		next.Announcement = change.State.(*entropy.Announcement)
		k.said[executor] = next
	}
	return &entropy.ActionVerdict{Report: e.ID, Verdict: entropy.ReportAccepted}, nil
}

// of returns what the executors that may have an order have said of its command, by name.
func (k *catalog) of(command string, may func(executor string) bool) (all []*described) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(k.said)) {
		d := k.said[name]
		if may(name) && slices.ContainsFunc(d.Commands, func(c entropy.CommandInfo) bool { return c.Name == command }) {
			all = append(all, d)
		}
	}
	return all
}

// checkArgs returns why nobody could carry out what is asked for: CodeInvalid.
func (c *Control) checkArgs(ctx context.Context, s *entropy.ActionSpec, target string) error {
	for _, of := range s.Parts() {
		if err := c.takes(ctx, of, target); err != nil {
			return err
		}
	}
	return nil
}

// takes returns why nobody takes the arguments of a command. One executor that does, or
// that says nothing of them, is enough.
func (c *Control) takes(ctx context.Context, s *entropy.ActionSpec, target string) error {
	own, _ := c.ownOrder(ctx, s.Command, s.Args, target)
	said := c.catalog.of(s.Command, func(executor string) bool {
		return own == (executor == OwnExecutor) && (own || c.tokens.MayExecute(executor, s.Command))
	})
	args := any(map[string]any{})
	if len(s.Args) > 0 && string(s.Args) != "null" {
		if err := json.Unmarshal(s.Args, &args); err != nil {
			return entropy.Errorf(entropy.CodeInvalid, "invalid arguments for %s: %v", s.Command, err)
		}
	}
	var wrong error
	for _, d := range said {
		schema := d.args[s.Command]
		if schema == nil {
			return nil
		}
		err := schema.Validate(args)
		if err == nil {
			return nil
		}
		wrong = cmp.Or(wrong, error(entropy.Errorf(entropy.CodeInvalid, "invalid arguments for %s: %s", s.Command, plainly(err)).
			WithHint("list its arguments with: entropy actions commands %s", s.Command)))
	}
	return wrong
}

var validating = regexp.MustCompile(`validating /properties/([^ :]+): `)

// plainly says without the words of JSON Schema what is wrong with arguments.
func plainly(err error) string {
	s := validating.ReplaceAllString(strings.ReplaceAll(err.Error(), "validating root: ", ""), "$1: ")
	return strings.NewReplacer("unexpected additional properties ", "unknown argument ", "required: missing properties: ", "missing: ").Replace(s)
}

// commands returns what somebody may ask for, by name: what it does, and who may carry
// it out.
func (c *Control) commands(ctx context.Context) ([]entropy.CommandInfo, error) {
	if c.bus == nil {
		return nil, nil
	}
	all := make(map[string]*entropy.CommandInfo)
	add := func(executor, command string) *entropy.CommandInfo {
		if all[command] == nil {
			all[command] = &entropy.CommandInfo{Name: command}
		}
		x := all[command]
		if !slices.Contains(x.Executors, executor) {
			x.Executors = append(x.Executors, executor)
		}
		return x
	}
	for _, command := range c.ownCommands(ctx) {
		add(OwnExecutor, command)
	}
	for _, x := range c.tokens.Executors(nil) {
		for _, command := range x.Commands {
			add(x.Name, command)
		}
	}
	c.catalog.mu.Lock()
	defer c.catalog.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(c.catalog.said)) {
		for _, said := range c.catalog.said[name].Commands {
			if name == OwnExecutor && all[said.Name] == nil || !c.tokens.MayExecute(name, said.Name) {
				continue // it was served, or allowed, once
			}
			if name == OwnExecutor && !slices.Contains(all[said.Name].Executors, name) {
				continue // a subscriber has claimed it
			}
			if x := add(name, said.Name); x.Description == "" && x.Args == nil {
				x.Description, x.Args, x.DryRun = said.Description, said.Args, said.DryRun
			}
		}
	}
	list := make([]entropy.CommandInfo, 0, len(all))
	who := entropy.PrincipalFrom(ctx)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if c.mayAsk(who, name) == nil {
			slices.Sort(all[name].Executors)
			list = append(list, *all[name])
		}
	}
	return list, nil
}
