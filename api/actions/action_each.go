package actions

import "encoding/json"

// CommandForEach is the command that requests one action for each entity in a list and collects the results. The
// control plane executes it.
const CommandForEach = "for_each"

// MaxForEach is the maximum number of entities in a [ForEach].
const MaxForEach = 1000

// ForEach holds the arguments of [CommandForEach].
type ForEach struct {
	Entities []string   `json:"entities"`             // entity IDs, such as printer:7
	Action   ActionSpec `json:"action"`               // the action to request for each entity
	AtOnce   int        `json:"at_once,omitempty"`    // maximum concurrent actions; 0 means 10
	StopAt   int        `json:"stop_after,omitempty"` // stop requesting actions after this many failures; 0 means never
}

// ForEachResult is the result of [CommandForEach].
type ForEachResult struct {
	Succeeded int            `json:"succeeded"`
	Failed    int            `json:"failed"`            // includes canceled actions
	Skipped   int            `json:"skipped,omitempty"` // entities for which no action was requested
	Replies   []ForEachReply `json:"replies"`           // in the order of the entities
	// Shortened is set if the replies omit their results because the total was too large. The results remain
	// available from the individual actions.
	Shortened bool `json:"shortened,omitempty"`
}

// ForEachReply is the outcome of the action for one entity.
type ForEachReply struct {
	EntityID string          `json:"entity_id"`
	ActionID ActionID        `json:"action_id,omitempty"`
	State    ActionState     `json:"state,omitempty"` // "" if no action was requested; Message gives the reason
	Message  string          `json:"message,omitempty"`
	Result   json.RawMessage `json:"result,omitempty"`
}

// Asks returns the command names of all specs that [ActionSpec.Parts] returns. Commands nested more deeply are checked
// when they are requested.
func (s *ActionSpec) Asks() (all []string) {
	for _, of := range s.Parts() {
		all = append(all, of.Command)
	}
	return all
}

// Parts returns s and its compensating action. For [CommandForEach], it also returns the per-entity action and that
// action's compensation.
func (s *ActionSpec) Parts() []*ActionSpec {
	all := s.withCompensation()
	var each ForEach
	if s.Command == CommandForEach && json.Unmarshal(s.Args, &each) == nil { // the executor rejects malformed args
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

// EachID returns the deterministic ID of the action that [CommandForEach] requests for an entity.
func EachID(of ActionID, entity string) ActionID {
	return derivedActionID("each", string(of)+"\x00"+entity)
}
