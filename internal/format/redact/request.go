package redact

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
)

const submitJob = "submit_job"

// Requests hides the variables and the project of every submit_job request in a JSON text, and the body of every send_actor
// request, at any depth: one may be inside a for_each, an on_failure or a schedule. It reports whether it
// found such a request, and otherwise returns the text unchanged.
func Requests(text json.RawMessage) (json.RawMessage, bool) { return requests(text, namesKind) }

// requests is like [Requests], and hides the bodies of those send_actor requests whose arguments isSend accepts.
func requests(text json.RawMessage, isSend func(args map[string]any) bool) (json.RawMessage, bool) {
	if !mentionsCommand(text) && !bytes.Contains(text, []byte(`\u`)) {
		return text, false
	}
	return editObjects(text, func(request map[string]any) (found bool) {
		for _, command := range members(request, "command") {
			switch command {
			case submitJob:
				found = hideAt(request, "args", "spec", "env") || found
				found = hideAt(request, "args", "spec", "project", "tree") || found
			case sendactor.Command:
				found = hideBody(request, isSend) || found
			}
		}
		return found
	})
}

func mentionsCommand(text []byte) bool {
	return bytes.Contains(text, []byte(submitJob)) || bytes.Contains(text, []byte(sendactor.Command))
}

// editObjects calls hide for every object in a JSON text, and reports whether a call has changed one.
func editObjects(text json.RawMessage, hide func(map[string]any) bool) (json.RawMessage, bool) {
	var v any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if d.Decode(&v) != nil || !eachObject(v, hide) {
		return text, false
	}
	masked, err := json.Marshal(v)
	if err != nil {
		return Withheld("it cannot be encoded", len(text)), true
	}
	return masked, true
}

func eachObject(v any, hide func(map[string]any) bool) (found bool) {
	switch v := v.(type) {
	case []any:
		for _, item := range v {
			found = eachObject(item, hide) || found
		}
	case map[string]any:
		found = hide(v)
		for _, member := range v {
			found = eachObject(member, hide) || found
		}
	}
	return found
}

// members returns the values of an object's members with this name. It ignores case, as encoding/json does.
func members(object map[string]any, name string) (all []any) {
	for key, member := range object {
		if strings.EqualFold(key, name) {
			all = append(all, member)
		}
	}
	return all
}

// hideAt hides the values at a path. It ignores case, as encoding/json does.
func hideAt(object map[string]any, path ...string) (found bool) {
	for name, member := range object {
		inner, isObject := member.(map[string]any)
		switch {
		case len(path) == 0:
			object[name], found = Hidden, true
		case !strings.EqualFold(name, path[0]):
		case isObject:
			found = hideAt(inner, path[1:]...) || found
		case member != nil: // malformed, as in "env": ["A=b"]
			object[name], found = Hidden, true
		}
	}
	return found
}

// Message is like [Requests] for a message that could not be processed. It hides the body of any send_actor request,
// however malformed its address. It returns nil if the message mentions one of the two commands but is not JSON.
func Message(raw []byte) []byte {
	if mentionsCommand(raw) && !json.Valid(raw) {
		return nil
	}
	masked, _ := requests(raw, func(map[string]any) bool { return true })
	return masked
}

// encodedMessage is Message for a base64 string in JSON.
func encodedMessage(encoded json.RawMessage) json.RawMessage {
	var raw []byte
	if json.Unmarshal(encoded, &raw) != nil {
		return nil
	}
	masked, err := json.Marshal(Message(raw))
	if err != nil {
		return nil
	}
	return masked
}

// Action returns a copy of an action without the variables of the jobs that it submits and the bodies of the messages that
// it sends, or the action itself if it has none. See also [ActionReplies].
func Action(a *actions.Action) *actions.Action {
	request, found := Requests(a.Request)
	if !found {
		return a
	}
	var envelope struct {
		Attrs actions.ActionSpec `json:"attrs"`
	}
	c := *a
	c.Request, c.Digest, c.Spec.Args, c.Spec.OnFailure = request, "", nil, nil
	if json.Unmarshal(request, &envelope) == nil {
		c.Spec.Args, c.Spec.OnFailure = envelope.Attrs.Args, envelope.Attrs.OnFailure
	}
	return &c
}
