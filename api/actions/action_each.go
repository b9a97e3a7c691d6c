package actions

import "encoding/json"

// CommandForEach is the command that asks for one action of each of many entities and
// gathers what becomes of them. The control plane carries it out.
const CommandForEach = "for_each"

// MaxForEach is how many entities one action may be for.
const MaxForEach = 1000

// ForEach are the arguments of [CommandForEach].
type ForEach struct {
	Entities []string   `json:"entities"`             // as in printer:7
	Action   ActionSpec `json:"action"`               // what is asked for, of each
	AtOnce   int        `json:"at_once,omitempty"`    // how many are under way at the same time; 0 means 10
	StopAt   int        `json:"stop_after,omitempty"` // failures after which no further one is asked for; 0: it goes on
}

// ForEachResult is the result of [CommandForEach].
type ForEachResult struct {
	Succeeded int            `json:"succeeded"`
	Failed    int            `json:"failed"`            // canceled ones included
	Skipped   int            `json:"skipped,omitempty"` // not asked for
	Replies   []ForEachReply `json:"replies"`           // in the order of the entities
	// Shortened says that the results were left out of the replies, as they are too large
	// together: each action has its own.
	Shortened bool `json:"shortened,omitempty"`
}

// ForEachReply is what became of the action of one entity.
type ForEachReply struct {
	EntityID string          `json:"entity_id"`
	ActionID ActionID        `json:"action_id,omitempty"`
	State    ActionState     `json:"state,omitempty"` // "": it was not asked for, and the message says why
	Message  string          `json:"message,omitempty"`
	Result   json.RawMessage `json:"result,omitempty"`
}

// Asks returns the commands that carrying out s asks for: its own, its compensation's, and
// those of [CommandForEach]. Whatever these lead to is looked at when they are asked for.
func (s *ActionSpec) Asks() (all []string) {
	for _, of := range s.Parts() {
		all = append(all, of.Command)
	}
	return all
}

// Parts returns s, its compensation, and the same of what [CommandForEach] asks for.
func (s *ActionSpec) Parts() []*ActionSpec {
	all := s.withCompensation()
	var each ForEach
	if s.Command == CommandForEach && json.Unmarshal(s.Args, &each) == nil { // else its executor refuses it
		all = append(all, each.Action.withCompensation()...)
	}
	return all
}

func (s *ActionSpec) withCompensation() []*ActionSpec {
	if s.OnFailure == nil {
		return []*ActionSpec{s}
	}
	return []*ActionSpec{s, s.OnFailure}
}

// EachID returns the ID of the action that [CommandForEach] asks for of an entity: always
// the same.
func EachID(of ActionID, entity string) ActionID {
	return derivedActionID("each", string(of)+"\x00"+entity)
}
