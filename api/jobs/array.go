package jobs

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// ArraySpec turns a submission into an array, with one member job for each index or line. The array has its own job
// ID, which refers to all members. Member k has the ID "ID.k". Its environment contains ENTROPY_INDEX and, with Lines,
// ENTROPY_LINE. Its index or line is substituted for Replace in its argv, variables and artifact globs.
type ArraySpec struct {
	First   int      `json:"first,omitempty"`   // the first index, at least 0
	Last    int      `json:"last,omitempty"`    // the last index, at least First
	Lines   []string `json:"lines,omitempty"`   // instead of First and Last: one member per line, indexed from 0
	Replace string   `json:"replace,omitempty"` // placeholder for the index or line in argv, variables and artifact globs; "" means "{}"

	Params []Param `json:"params,omitempty"` // instead of First and Last: one member per combination of values, indexed from 0
	Zip    bool    `json:"zip,omitempty"`    // Params are the columns of a table: member k gets the k-th value of each

	Indices    []int `json:"indices,omitempty"`     // in place of First and Last: one member for each index, in ascending order
	MaxRunning int   `json:"max_running,omitempty"` // maximum number of members running at once; 0 means no limit

	// MaxFailures holds the array once this many unfinished members have a failed attempt; 0 means no limit. A member that
	// has no attempt left is held instead of failing. It runs again when it is released, or fails when the other members
	// have ended below the limit.
	MaxFailures int `json:"max_failures,omitempty"`
}

// Limits of arrays.
const (
	MaxLargeArray  = 1_000_000 // members of one array
	MaxArray       = 10_000    // largest array created all at once; a larger one has an [ArrayRest] and cannot use Lines or Params
	ArrayPiece     = 1000      // members of a larger array that are created at a time
	MaxGroup       = 20_000    // jobs created by one call, including array members
	MaxGroupSize   = 64 << 20  // total bytes of their specs; data shared by an array's members counts once
	DefaultReplace = "{}"
)

// The environment variables of an array member.
const (
	EnvIndex = "ENTROPY_INDEX"
	EnvLine  = "ENTROPY_LINE" // set only for an array of lines
)

// Len returns how many members the array has.
func (a *ArraySpec) Len() int {
	if len(a.Params) > 0 {
		return a.combinations()
	}
	if n := len(a.Lines) + len(a.Indices); n > 0 {
		return n
	}
	return a.Last - a.First + 1
}

// maxIndex bounds the index of a member, so that no sum overflows and an ID stays short.
const maxIndex = 999_999_999

// validateRange checks First and Last.
func (a *ArraySpec) validateRange() error {
	switch {
	case a.First < 0 || a.Last < 0 || a.First > maxIndex || a.Last > maxIndex:
		return core.Errorf(core.CodeInvalid, "invalid array %d-%d: each index must be between 0 and %d", a.First, a.Last, maxIndex)
	case a.Last < a.First:
		return core.Errorf(core.CodeInvalid, "array %d-%d ends before it begins", a.First, a.Last).WithHint("use FIRST-LAST, such as 0-99")
	}
	return nil
}

// validateIndices checks a list of indexes.
func (a *ArraySpec) validateIndices() error {
	switch {
	case len(a.Indices) > MaxArray:
		return tooManyIndices()
	case len(a.Indices) > 0 && (len(a.Lines) > 0 || a.First != 0 || a.Last != 0):
		return core.Errorf(core.CodeInvalid, "an array with indices cannot also have lines, first or last")
	}
	for i, index := range a.Indices {
		if index < 0 || index > maxIndex || i > 0 && index <= a.Indices[i-1] {
			return core.Errorf(core.CodeInvalid, "invalid array index %d: indices must be ascending and between 0 and %d", index, maxIndex)
		}
	}
	return nil
}

// Validate returns a [core.Error] if the spec is invalid.
func (a *ArraySpec) Validate() error {
	if err := firstError(a.validateRange(), a.validateIndices(), a.validateParams()); err != nil {
		return err
	}
	switch {
	case a.MaxRunning < 0 || a.MaxFailures < 0:
		return core.Errorf(core.CodeInvalid, "an array's max_running and max_failures must not be negative")
	case len(a.Lines) > 0 && (a.First != 0 || a.Last != 0):
		return core.Errorf(core.CodeInvalid, "an array can have lines or a first and last index, but not both")
	case a.Len() > MaxLargeArray:
		return core.Errorf(core.CodeTooLarge, "the array has %d members, at most %d are allowed", a.Len(), MaxLargeArray).
			WithHint("submit several arrays, or give each member more work")
	case len(a.Lines) > MaxArray:
		return core.Errorf(core.CodeTooLarge, "the array has %d lines, at most %d are allowed", len(a.Lines), MaxArray).
			WithHint("upload the lines as an input file, and submit an array of line numbers")
	case len(a.Replace) > 256 || !utf8.ValidString(a.Replace):
		return core.Errorf(core.CodeInvalid, "the text to replace must be UTF-8 of at most 256 bytes")
	}
	for i, line := range a.Lines {
		if strings.IndexByte(line, 0) >= 0 || !utf8.ValidString(line) {
			return core.Errorf(core.CodeInvalid, "line %d contains a NUL byte or is not valid UTF-8", i+1)
		}
	}
	return nil
}

// value returns the index of the i-th member and the text to substitute in its argv.
func (a *ArraySpec) value(i int) (index int, text string) {
	if len(a.Lines) > 0 {
		return i, a.Lines[i]
	}
	if len(a.Indices) > 0 {
		return a.Indices[i], strconv.Itoa(a.Indices[i])
	}
	return a.First + i, strconv.Itoa(a.First + i)
}

// member returns the ID and spec of the i-th member. Unchanged fields share memory with the template.
func (a *ArraySpec) member(of core.JobID, template *JobSpec, i int) (core.JobID, JobSpec) {
	index, text := a.value(i)
	env := map[string]string{EnvIndex: strconv.Itoa(index)}
	if len(a.Lines) > 0 {
		env[EnvLine] = text
	}
	if len(a.Params) > 0 {
		a.setParams(env, i)
	}
	if a.Replace != "" && a.Replace != DefaultReplace {
		env[EnvReplace] = a.Replace
	}
	spec := template.FillFor(&JobSpec{Env: env})
	spec.Array = &ArrayMember{Of: of, Index: index, MaxRunning: a.MaxRunning, MaxFailures: a.MaxFailures}
	return MemberID(of, index), spec
}

// MemberID returns the ID of a member of an array.
func MemberID(of core.JobID, index int) core.JobID { return of + "." + core.JobID(strconv.Itoa(index)) }

// Array is the record from which the members of an array are created. The members are ordinary jobs, and an
// [ArrayTally] counts their states.
type Array struct {
	ID        core.JobID `json:"id"`
	Version   uint64     `json:"version"`
	Spec      JobSpec    `json:"spec"`      // template for all members
	SpecHash  string     `json:"spec_hash"` // hash of the whole submission; distinguishes a duplicate from a conflict
	Count     int        `json:"count"`
	First     int        `json:"first"` // the lowest index
	Last      int        `json:"last"`  // the highest index; the range may have gaps
	Principal string     `json:"principal,omitempty"`
	CreatedAt time.Time  `json:"created_at"`

	Number      uint64 `json:"number,omitempty"`       // see Job.Number
	MaxRunning  int    `json:"max_running,omitempty"`  // see ArraySpec
	MaxFailures int    `json:"max_failures,omitempty"` // see ArraySpec

	Lineage *Lineage `json:"lineage,omitempty"` // shared by all members

	Rest *ArrayRest `json:"rest,omitempty"` // nil once all members have been created
}

// KindArray is the entity kind of an [Array]. ArraySubmitted is its first event, and ArrayChanged updates its Rest.
const (
	KindArray      = "array"
	ArraySubmitted = "array.submitted"
	ArrayChanged   = "array.changed"
	ArraySchema    = 1
)

// Change returns the change that creates the array.
func (a *Array) Change() (core.Change, error) {
	attrs, err := json.Marshal(a)
	if err != nil {
		return core.Change{}, fmt.Errorf("encode array: %w", err)
	}
	return core.Change{Entity: core.Entity(KindArray, string(a.ID)), State: a, Events: []core.Event{{ID: core.NewID(), TS: a.CreatedAt, Type: ArraySubmitted,
		Source: core.Source{System: plain.System}, Attrs: attrs, Schema: ArraySchema}}}, nil
}

// Entity implements [core.Document].
func (a *Array) Entity() (id string, version uint64) {
	return core.Entity(KindArray, string(a.ID)), a.Version
}

// Apply implements [core.Document].
func (a *Array) Apply(e core.Event) error {
	if e.Type == ArrayChanged && a.Rest != nil {
		return a.applyRest(&e)
	}
	if e.Type == arrayEdited && a.Version > 0 {
		return a.applyEdit(&e)
	}
	var next Array
	if e.Type != ArraySubmitted || a.Version != 0 {
		return fmt.Errorf("array: event %s does not follow version %d", e.Type, a.Version)
	}
	if err := json.Unmarshal(e.Attrs, &next); err != nil {
		return fmt.Errorf("decode %s: %w", e.Type, err)
	}
	*a = next
	return nil
}

// hashArray returns the hash that identifies duplicate submissions of an array.
func hashArray(template *JobSpec, a *ArraySpec) (string, error) {
	b, err := json.Marshal(struct {
		Spec  *JobSpec   `json:"spec"`
		Array *ArraySpec `json:"array"`
	}{template.timeless(), a})
	if err != nil {
		return "", core.Errorf(core.CodeInvalid, "the array is not valid JSON: %v", err)
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:]), nil
}

// ArrayTally counts the members of an array by state.
type ArrayTally struct {
	States     map[State]int64
	Bad        core.JobID // the lowest-indexed member that failed or was canceled; "" if none
	BadState   State      // the state of Bad
	Held       int64      // members that are held and have not ended
	FinishedAt time.Time  // the latest end time of any member; zero if none has ended
}

// State returns the array's overall state. While any member is unfinished, it is the most advanced state among
// those members. Afterward it is Failed if any member failed, else Canceled if any was canceled, else Succeeded.
func (t *ArrayTally) State() State {
	for _, s := range []State{Running, Assigned, Lost, Retrying, Pending, Scheduled, Failed, Canceled} {
		if t.States[s] > 0 {
			return s
		}
	}
	return Succeeded
}

// ArraySummary holds the extra fields of a [Job] that represents an array.
type ArraySummary struct {
	Count  int             `json:"count"`
	First  int             `json:"first"`
	Last   int             `json:"last"`
	States map[State]int64 `json:"states"` // members by state; states without members are absent

	MaxRunning  int   `json:"max_running,omitempty"`  // see ArraySpec
	MaxFailures int   `json:"max_failures,omitempty"` // see ArraySpec
	Held        int64 `json:"held,omitempty"`         // members that are held and have not ended; they are also counted in States

	// Retries is set if unsuccessful members were retried. It counts the retries even if the original members were requested.
	Retries *ArrayRetries `json:"retries,omitempty"`
}

// Job returns a Job that represents the whole array.
func (a *Array) Job(t *ArrayTally) *Job {
	j := &Job{ID: a.ID, Number: a.Number, Version: a.Version, State: t.State(), Spec: a.Spec,
		SpecHash: a.SpecHash, Principal: a.Principal, CreatedAt: a.CreatedAt, Lineage: a.Lineage,
		Array: &ArraySummary{Count: a.Count, First: a.First, Last: a.Last, States: t.States, MaxRunning: a.MaxRunning, MaxFailures: a.MaxFailures, Held: t.Held}}
	if t.Bad != "" {
		j.Message = fmt.Sprintf("of %d members, %d failed and %d were canceled; the first is %s", a.Count, t.States[Failed], t.States[Canceled], t.Bad)
	}
	if r := a.Rest; r != nil && r.Message != "" {
		j.Message += "; " + r.Message
	}
	if j.State.Terminal() {
		at := t.FinishedAt
		j.FinishedAt = &at
	}
	return j
}

// ArrayMember identifies a job's position in an array.
type ArrayMember struct {
	Of    core.JobID `json:"of"`    // the array's ID; the member's is Of.Index
	Index int        `json:"index"` // also ENTROPY_INDEX

	MaxRunning  int `json:"max_running,omitempty"`  // the array's limit; see ArraySpec
	MaxFailures int `json:"max_failures,omitempty"` // see ArraySpec

	Number uint64 `json:"number,omitempty"` // the array's job number; set by the control plane, only for jobs with Batch
}
