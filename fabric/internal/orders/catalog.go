package orders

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
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// catalog holds the announcements in which executors describe their commands and arguments. The journal stores them, so
// that a request's arguments can be checked even while its executor is offline.
type catalog struct {
	mu         sync.Mutex
	byExecutor map[string]*described
}

// described holds one executor's description of its commands, with the argument schemas compiled.
type described struct {
	*actions.Announcement
	args map[string]*jsonschema.Resolved // by command; only those with a schema
}

func describe(a *actions.Announcement) (*described, error) {
	x := &described{Announcement: a, args: make(map[string]*jsonschema.Resolved)}
	for _, c := range a.Commands {
		if len(c.Args) == 0 {
			continue
		}
		schema := new(jsonschema.Schema)
		err := json.Unmarshal(c.Args, schema)
		if err == nil {
			x.args[c.Name], err = schema.Resolve(nil)
		}
		if err != nil {
			return nil, entropy.Errorf(entropy.CodeInvalid, "args of %s is not a valid JSON Schema: %v", c.Name, err)
		}
	}
	return x, nil
}

// load reads the announcements from the journal.
func (k *catalog) load(ctx context.Context, j *journal.Journal) error {
	k.byExecutor = make(map[string]*described)
	return j.Documents(ctx, actions.KindExecutor, func(doc core.Document) error {
		a := doc.(*actions.Announcement)
		d, err := describe(a)
		if err != nil { // this release cannot compile the schema, so skip validation
			d = &described{Announcement: a}
		}
		k.byExecutor[a.Executor] = d
		return nil
	})
}

// takeAnnouncement records an executor's description of its commands. The returned verdict accepts it, or says why it
// was refused. After an error there is no verdict, so the executor sends the description again.
func (d *Dispatcher) takeAnnouncement(ctx context.Context, executor string, e *entropy.Event) (*actions.ActionVerdict, error) {
	refused := func(err error) (*actions.ActionVerdict, error) {
		return &actions.ActionVerdict{Report: e.ID, Verdict: actions.ReportRefused, Message: err.Error()}, nil
	}
	a, err := actions.ReadAnnouncement(executor, e)
	if err != nil {
		return refused(err)
	}
	for _, x := range a.Commands {
		if !d.tokens.MayExecute(executor, x.Name) {
			return refused(entropy.Errorf(entropy.CodeForbidden, "the credential of %s does not allow the command %s", executor, x.Name))
		}
	}
	next, err := describe(a)
	if err != nil {
		return refused(err)
	}
	k := &d.catalog
	k.mu.Lock()
	defer k.mu.Unlock()
	var old *actions.Announcement
	if x := k.byExecutor[executor]; x != nil {
		old = x.Announcement
	}
	change, err := a.Change(old, time.Now())
	if err != nil {
		return nil, err
	}
	if change != nil {
		if _, err := d.journal.Append(ctx, *change); err != nil {
			return nil, err
		}
		next.Announcement = change.State.(*actions.Announcement)
		k.byExecutor[executor] = next
	}
	return &actions.ActionVerdict{Report: e.ID, Verdict: actions.ReportAccepted}, nil
}

// of returns the announcements that describe command, sorted by executor. It skips executors that the "may" function rejects.
func (k *catalog) of(command string, may func(executor string) bool) (all []*described) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(k.byExecutor)) {
		d := k.byExecutor[name]
		if may(name) && slices.ContainsFunc(d.Commands, func(c actions.CommandInfo) bool { return c.Name == command }) {
			all = append(all, d)
		}
	}
	return all
}

// CheckArgs returns CodeInvalid if no executor would accept an action's arguments, and
// CodeForbidden if the caller may not use them.
func (d *Dispatcher) CheckArgs(ctx context.Context, s *actions.ActionSpec, target string) error {
	for _, of := range s.Parts() {
		if err := d.mayFormat(core.PrincipalFrom(ctx), of); err != nil {
			return err
		}
		if of.Command == sendactor.Command {
			if err := d.checkSendRequest(ctx, of, target); err != nil {
				return err
			}
		}
		if err := d.checkCommandArgs(ctx, of, target); err != nil {
			return err
		}
	}
	return nil
}

// checkCommandArgs checks the arguments of one command. It is enough that one executor accepts
// them or has no schema.
func (d *Dispatcher) checkCommandArgs(ctx context.Context, s *actions.ActionSpec, target string) error {
	own, _ := d.ownOrder(ctx, s.Command, s.Args, target)
	said := d.catalog.of(s.Command, func(executor string) bool {
		return own == (executor == OwnExecutor) && (own || d.tokens.MayExecute(executor, s.Command))
	})
	args := any(map[string]any{})
	if len(s.Args) > 0 && string(s.Args) != "null" {
		if err := json.Unmarshal(s.Args, &args); err != nil {
			return entropy.Errorf(entropy.CodeInvalid, "invalid arguments for %s: %v", s.Command, err)
		}
	}
	var wrong error
	for _, x := range said {
		schema := x.args[s.Command]
		if schema == nil {
			return nil
		}
		err := schema.Validate(args)
		if err == nil {
			return nil
		}
		wrong = cmp.Or(wrong, error(entropy.Errorf(entropy.CodeInvalid, "invalid arguments for %s: %s", s.Command, schemaProblem(err)).
			WithHint("list its arguments with: entropy actions commands %s", s.Command)))
	}
	return wrong
}

var validating = regexp.MustCompile(`validating /properties/([^ :]+): `)

// schemaProblem describes invalid arguments without the terms of JSON Schema.
func schemaProblem(err error) string {
	s := validating.ReplaceAllString(strings.ReplaceAll(err.Error(), "validating root: ", ""), "$1: ")
	return strings.NewReplacer("unexpected additional properties ", "unknown argument ", "required: missing properties: ", "missing: ").Replace(s)
}

// Commands returns the commands that the caller may request and their executors, sorted by name.
func (d *Dispatcher) Commands(ctx context.Context) ([]actions.CommandInfo, error) {
	if d.bus == nil {
		return nil, nil
	}
	all := make(map[string]*actions.CommandInfo)
	add := func(executor, command string) *actions.CommandInfo {
		if all[command] == nil {
			all[command] = &actions.CommandInfo{Name: command}
		}
		x := all[command]
		if !slices.Contains(x.Executors, executor) {
			x.Executors = append(x.Executors, executor)
		}
		return x
	}
	for _, command := range d.ownCommands(ctx) {
		add(OwnExecutor, command)
	}
	for _, x := range d.tokens.Executors(nil) {
		for _, command := range x.Commands {
			add(x.Name, command)
		}
	}
	d.catalog.mu.Lock()
	defer d.catalog.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(d.catalog.byExecutor)) {
		for _, said := range d.catalog.byExecutor[name].Commands {
			if name == OwnExecutor && all[said.Name] == nil || !d.tokens.MayExecute(name, said.Name) {
				continue // the command is no longer served or allowed
			}
			if name == OwnExecutor && !slices.Contains(all[said.Name].Executors, name) {
				continue // the command is assigned to an external executor
			}
			if x := add(name, said.Name); x.Description == "" && x.Args == nil {
				x.Description, x.Args, x.DryRun = said.Description, said.Args, said.DryRun
			}
		}
	}
	list := make([]actions.CommandInfo, 0, len(all))
	who := core.PrincipalFrom(ctx)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if d.MayAsk(who, name) == nil && !d.lacksGrants(ctx, who, name) {
			slices.Sort(all[name].Executors)
			list = append(list, *all[name])
		}
	}
	return list, nil
}
