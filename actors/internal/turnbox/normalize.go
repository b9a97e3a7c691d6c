package turnbox

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	maxEffects = 20_000 // of one commit
	maxName    = 256    // bytes of the name of an actor or a timer

	// Overhead is the number of bytes that a message or an effect counts in addition to its content.
	Overhead = 256
)

// Size is the amount of data in a commit.
type Size struct{ State, Effects, Replies int }

// Normalize checks a commit, and returns a copy with its values in their stored form.
func Normalize(c jobs.TurnCommit) (_ jobs.TurnCommit, size Size, _ error) {
	var n normalizer
	n.require(len(c.Turns) <= batchMessages, "it has more turns than a batch has messages")
	n.require(len(c.Turns) > 0 || c.State == nil, "it has a state but no turn")
	n.require(c.Error == "" || len(c.Turns) == 0 || c.Turns[len(c.Turns)-1].Finish == nil, "no turn may follow one that finishes")
	c.Turns, c.Error, size.State = slices.Clone(c.Turns), cut(c.Error), n.compact("state", &c.State)
	for i, effects := 0, 0; i < len(c.Turns) && n.err == nil; i++ {
		t := &c.Turns[i]
		effects += len(t.Effects)
		n.require(effects <= maxEffects, "it has more than 20,000 sends, timers and children")
		n.require(t.Number > 0 && (i == 0 || t.Number > c.Turns[i-1].Number), "its turns are not in the order of their messages")
		n.require(t.Finish == nil || i == len(c.Turns)-1, "only its last turn may finish")
		n.require(t.Reject == "" || t.Finish == nil && len(t.Effects) == 0, "a turn that rejects its message has another outcome")
		t.Reject, t.Effects = cut(t.Reject), slices.Clone(t.Effects)
		size.Replies += n.compact("reply", &t.Reply) + n.compact("result", &t.Finish) + n.compact("error", &t.Error)
		t.Reply, t.Error = escapeHTML(t.Reply), escapeHTML(t.Error)
		for k := range t.Effects {
			size.Effects += n.effect(&t.Effects[k])
		}
	}
	return c, size, n.err
}

// normalizer keeps the first error.
type normalizer struct{ err error }

func (n *normalizer) require(ok bool, problem string) {
	if !ok && n.err == nil {
		n.err = entropy.Errorf(entropy.CodeInvalid, "invalid commit: %s", problem)
	}
}

// compact replaces a value with its stored form, and returns its size.
func (n *normalizer) compact(what string, v *json.RawMessage) int {
	if *v == nil || n.err != nil {
		return 0
	}
	if *v, n.err = jobs.CompactMail(*v); n.err != nil {
		n.err = entropy.Errorf(entropy.ErrorCode(n.err), "a turn's %s must be one JSON value of at most %d bytes", what, jobs.MaxMailBody)
	}
	return len(*v)
}

func (n *normalizer) effect(x *jobs.TurnEffect) (size int) {
	targets := 0
	name := func(s string) bool { return s != "" && len(s) <= maxName && utf8.ValidString(s) }
	if x.To != (jobs.ActorName{}) {
		targets++
		n.require(core.ValidateID("kind", x.To.Kind) == nil && name(x.To.Name) && x.Body != nil, "a send needs a valid kind, a name of 1 to 256 bytes and a body")
	}
	if x.Timer != "" {
		targets++
		n.require(name(x.Timer), "a timer's name must have 1 to 256 bytes")
	}
	for _, id := range []entropy.JobID{x.Start, x.Cancel} {
		if id != "" {
			targets++
			n.require(core.ValidateID("job id", string(id)) == nil, "a child's ID is not a valid job ID")
		}
	}
	n.require(targets == 1, "an effect needs exactly one of to, timer, start and cancel")
	n.require(x.Start == "" || (x.Spec == nil) != (x.Action == nil), "a start needs a spec or an action")
	n.require(x.Start != "" || x.Action == nil, "an action needs the ID under which it starts")
	if x.Spec != nil {
		spec, err := json.Marshal(x.Spec)
		n.require(err == nil, "a spec cannot be encoded")
		size = len(spec)
	}
	if x.Action != nil {
		n.require(json.Valid(x.Action.Attrs), "an action needs attrs")
		size = len(x.Action.EntityID) + len(x.Action.Attrs)
	}
	return size + Overhead + n.compact("message", &x.Body)
}

// escapeHTML adds the escapes that the journal would. A reply's size is not stored, so a replay must find the same length.
func escapeHTML(reply json.RawMessage) json.RawMessage {
	var b bytes.Buffer
	json.HTMLEscape(&b, reply)
	return b.Bytes()
}

// cut shortens an error's text, and makes it valid UTF-8.
func cut(s string) string { return strings.ToValidUTF8(s[:min(len(s), jobs.MaxMessage)], "?") }
