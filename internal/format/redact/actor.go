package redact

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// This file hides the messages and replies of named actors that pass through the command send_actor.

// hideBody hides the message in a send_actor request, if isSend accepts its arguments.
func hideBody(request map[string]any, isSend func(args map[string]any) bool) (found bool) {
	for _, member := range members(request, "args") {
		args, ok := member.(map[string]any)
		if !ok || !isSend(args) {
			continue
		}
		for name := range args {
			if strings.EqualFold(name, "body") {
				args[name], found = Hidden, true
			}
		}
	}
	return found
}

// namesKind reports whether arguments have the form of the built-in send_actor, rather than a user's own.
func namesKind(args map[string]any) bool {
	return slices.ContainsFunc(members(args, "to"), func(member any) bool {
		to, _ := member.(map[string]any)
		return len(members(to, "kind")) > 0
	})
}

// replies hides the reply, or the reason for the rejection, in every result of send_actor in a JSON text. It recognizes a
// result by its fields, because the result of a for_each does not name the command.
func replies(text json.RawMessage) json.RawMessage {
	if !bytes.Contains(text, []byte(`"actor"`)) {
		return text
	}
	masked, _ := editObjects(text, func(result map[string]any) (found bool) {
		if result["actor"] == nil || result["job_id"] == nil || result["number"] == nil {
			return false
		}
		for _, name := range []string{"reply", "rejected"} {
			if _, ok := result[name]; ok {
				result[name], found = Hidden, true
			}
		}
		return found
	})
	return masked
}

// ActionReplies returns a copy of an action whose results hold no reply of an actor.
func ActionReplies(a *actions.Action) *actions.Action {
	c := *a
	c.Result, c.Attempts = replies(a.Result), slices.Clone(a.Attempts)
	for i := range c.Attempts {
		if t := &c.Attempts[i]; t.LateResult != nil {
			t.LateResult = new(replies(*t.LateResult))
		}
	}
	return &c
}

// Finding returns the attrs of an event that is not from the journal, as any reader may see them. Only a rule's
// suggestion is redacted, because it holds the arguments of an action.
func Finding(e *entropy.Event) json.RawMessage {
	if e.Type != analysis.SuggestedType {
		return e.Attrs
	}
	attrs, _ := Requests(e.Attrs)
	return attrs
}

// Suggestion returns a suggestion with its arguments redacted as by [Requests].
func Suggestion(s entropy.Suggestion) entropy.Suggestion {
	request, err := json.Marshal(actions.ActionSpec{Command: s.Command, Args: s.Args})
	if masked, found := Requests(request); found || err != nil {
		var spec actions.ActionSpec
		_ = json.Unmarshal(masked, &spec) // on error, no arguments are shown
		s.Args = spec.Args
	}
	return s
}
