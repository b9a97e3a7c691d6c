package rule

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// A rule may send to any actor, and the sender of an event chooses most values that a template can read. The tenant and the
// kind of a send_actor action must therefore be constants. The check is made when the rule fires, because only then is it
// known whether the templates yield a message to an actor, and whether a user's own command has that name.

// SetOwnSendActor sets whether send_actor is a user's own command, whose arguments may be any templates.
func (e *Engine) SetOwnSendActor(own bool) { e.ownSendActor = own }

// checkRecipient returns an error if an event may have chosen the tenant or the kind of an actor that a suggestion sends to.
func (e *Engine) checkRecipient(r *Rule, s *entropy.Suggestion) error {
	if r.Do.chosen == "" || e.ownSendActor || !rights.NamesActor(&actions.ActionSpec{Command: s.Command, Args: s.Args}) {
		return nil
	}
	return errors.New(r.Do.recipientProblem())
}

// recipientProblem says why the action must not send to an actor, or returns "".
func (d *Do) recipientProblem() string {
	if d.chosen == "" {
		return ""
	}
	return d.chosen + " must be written out: an event may choose only to.name and body of send_actor"
}

// actorTemplates returns the paths of the templates that could choose the tenant or the kind of an actor, in an action
// with this command and these arguments.
func actorTemplates(command, args *argument, path string) (paths []string) {
	sends, nests := command.mayEqual(sendactor.Command), command.mayEqual(actions.CommandForEach)
	if (sends || nests) && args.mayYieldObject() {
		return []string{path}
	}
	if sends && args.mayNameKind() {
		paths = args.templates(path, "body", "to.name")
	}
	if nests {
		for _, action := range args.members("action") {
			paths = append(paths, action.nestedActorTemplates(path+".action")...)
		}
	}
	return paths
}

// nestedActorTemplates is like actorTemplates for an argument that holds a whole action.
func (a *argument) nestedActorTemplates(path string) (paths []string) {
	if a.mayYieldObject() {
		return []string{path}
	}
	for _, command := range a.members("command") {
		for _, args := range a.members("args") {
			paths = append(paths, actorTemplates(command, args, path+".args")...)
		}
	}
	for _, next := range a.members("on_failure") {
		paths = append(paths, next.nestedActorTemplates(path+".on_failure")...)
	}
	return paths
}

// members returns the members of an object that encoding/json would decode into the field with this name.
func (a *argument) members(name string) (all []*argument) {
	for _, key := range slices.Sorted(maps.Keys(a.object)) {
		if strings.EqualFold(key, name) {
			all = append(all, a.object[key])
		}
	}
	return all
}

func (a *argument) isComputed() bool { return a.template != nil && len(a.template.parts) > 0 }

func (a *argument) mayEqual(text string) bool {
	return a.isComputed() || a.template != nil && a.template.text[0] == text || a.constant == text
}

// mayYieldObject reports whether the argument is a lone expression that is not known to be a string, number or boolean.
func (a *argument) mayYieldObject() bool {
	if a.template == nil || !a.template.isLone() {
		return false
	}
	t := a.template.parts[0].Node().Type()
	return t == nil || !slices.Contains([]reflect.Kind{reflect.String, reflect.Int, reflect.Float64, reflect.Bool}, t.Kind())
}

func (a *argument) mayNameKind() bool {
	return slices.ContainsFunc(a.members("to"), func(to *argument) bool { return to.mayYieldObject() || len(to.members("kind")) > 0 })
}

// templates returns the paths of an argument's expressions, except those below the given relative paths.
func (a *argument) templates(path string, except ...string) (paths []string) {
	if a.isComputed() {
		return []string{path}
	}
	for _, key := range slices.Sorted(maps.Keys(a.object)) {
		var below []string
		for _, x := range except {
			if rest, ok := strings.CutPrefix(x, key+"."); ok {
				below = append(below, rest)
			}
		}
		if !slices.Contains(except, key) {
			paths = append(paths, a.object[key].templates(path+"."+key, below...)...)
		}
	}
	return paths
}
