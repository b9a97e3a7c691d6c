package jobs

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// ArrayRest stands for the last members of a large array, which are not jobs yet. The
// fabric makes them piece by piece, as earlier members start. So a million members cost
// one record while they wait, and one event cancels them.
type ArrayRest struct {
	Count      int        `json:"count"`             // at least 1; their indexes end at the array's Last
	Replace    string     `json:"replace,omitempty"` // as in [ArraySpec]
	Held       bool       `json:"held,omitempty"`
	Priority   *int       `json:"priority,omitempty"`    // in place of the spec's
	CanceledAt *time.Time `json:"canceled_at,omitempty"` // set: they are never made
	Message    string     `json:"message,omitempty"`     // why they were canceled
}

// Unmade returns how many members the fabric still has to make. A nil array has none.
func (a *Array) Unmade() int {
	if a == nil || a.Rest == nil || a.Rest.CanceledAt != nil {
		return 0
	}
	return a.Rest.Count
}

// FirstOfRest returns the index behind that of the last member that was made.
func (a *Array) FirstOfRest() int {
	if a.Rest == nil {
		return a.Last + 1
	}
	return a.Last + 1 - a.Rest.Count
}

// MemberOfRest returns how a member of the rest stands, as a job of version 0. It returns
// nil for any other index.
func (a *Array) MemberOfRest(index int) *Job {
	if index < a.FirstOfRest() || index > a.Last {
		return nil
	}
	r := a.Rest
	j := &Job{State: Pending, Held: r.Held, PriorityNow: r.Priority, Principal: a.Principal, CreatedAt: a.CreatedAt, Lineage: a.Lineage}
	j.ID, j.Spec = (&ArraySpec{Replace: r.Replace, MaxRunning: a.MaxRunning}).member(a.ID, &a.Spec, index)
	if j.Spec.Batch != nil {
		j.Spec.Array.Number = a.Number
	}
	if r.CanceledAt != nil {
		j.State, j.Held, j.FinishedAt, j.Message = Canceled, false, r.CanceledAt, r.Message
	}
	return j
}

// NextPiece returns the next n members at most, and the rest that stays behind them.
// The array must have [Array.Unmade] members.
func (a *Array) NextPiece(n int) (members []GroupJob, rest *ArrayRest, err error) {
	left := *a.Rest
	members = make([]GroupJob, min(n, left.Count))
	for i := range members {
		j := a.MemberOfRest(a.FirstOfRest() + i)
		members[i] = GroupJob{ID: j.ID, Spec: j.Spec, Hold: left.Held, Priority: left.Priority}
		if members[i].Hash, err = j.Spec.SpecHash(); err != nil {
			return nil, nil, err
		}
	}
	if left.Count -= len(members); left.Count == 0 {
		return members, nil, nil
	}
	return members, &left, nil
}

// Decide returns the rest after a command to all of its members.
func (r ArrayRest) Decide(cmd JobCommand, now time.Time) (*ArrayRest, error) {
	if _, err := (&Job{State: Pending}).Decide(cmd, now); err != nil { // the rest refuses what a member refuses
		return nil, err
	}
	switch c := cmd.(type) {
	case Cancel:
		r.CanceledAt, r.Message = new(now.UTC().Truncate(time.Millisecond)), c.Message
	case Hold:
		r.Held = true
	case Unhold:
		r.Held = false
	case Reprioritize:
		r.Priority = &c.Priority
	}
	return &r, nil
}

// restAttrs are the attrs of [ArrayChanged].
type restAttrs struct {
	Rest *ArrayRest `json:"rest"`
}

// ChangeRest returns the change that gives the array another rest, or none.
func (a *Array) ChangeRest(rest *ArrayRest, now time.Time) (core.Change, error) {
	attrs, err := json.Marshal(restAttrs{rest})
	if err != nil {
		return core.Change{}, fmt.Errorf("encode the rest of an array: %w", err)
	}
	e := core.Event{ID: core.NewID(), TS: now.UTC().Truncate(time.Millisecond), Type: ArrayChanged,
		Source: core.Source{System: plain.System}, Attrs: attrs, Schema: ArraySchema}
	next := *a
	return core.Change{Entity: core.Entity(KindArray, string(a.ID)), Expected: a.Version, Before: a, State: &next, Events: []core.Event{e}}, next.applyRest(&e)
}

func (a *Array) applyRest(e *core.Event) error {
	var attrs restAttrs
	if err := json.Unmarshal(e.Attrs, &attrs); err != nil {
		return fmt.Errorf("decode %s: %w", e.Type, err)
	}
	a.Rest = attrs.Rest
	a.Version++
	return nil
}

// AddRest counts the rest of an array with the members that are jobs. Read the array
// before the tally: members that were made in between then count once.
func (t *ArrayTally) AddRest(a *Array) {
	if a.Rest == nil {
		return
	}
	n := int64(a.Count)
	for _, made := range t.States {
		n -= made
	}
	if n = min(n, int64(a.Rest.Count)); n <= 0 {
		return
	}
	if a.Rest.Held && a.Rest.CanceledAt == nil {
		t.Held += n
	}
	switch at := a.Rest.CanceledAt; {
	case at == nil && t.States[Scheduled] > 0: // all members wait for the same
		t.States[Scheduled] += n
	case at == nil:
		t.States[Pending] += n
	default:
		t.States[Canceled] += n
		if t.Bad == "" {
			t.Bad, t.BadState = MemberID(a.ID, a.FirstOfRest()), Canceled
		}
		if at.After(t.FinishedAt) {
			t.FinishedAt = *at
		}
	}
}
