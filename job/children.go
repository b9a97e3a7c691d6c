package job

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/lossless"
)

// End is the typed end of a job or an action that a turn has started.
type End[Out any] struct {
	ID  ID // as StartIn has returned it
	Out Out
	Err error // nil if it has succeeded
}

// StartIn starts a job of this kind as a child of the turn's actor, and returns its ID. A later turn gets its end from
// [Kind.Ended]. A turn takes effect once, so the options must not include [Once] or [Unique].
func (k Kind[In, Out]) StartIn(t *Turn, in In, options ...Option) ID {
	payload, err := lossless.Marshal("input of "+k.name, in)
	r := request{Spec: Spec{Handler: k.name, Payload: payload}}
	for _, option := range slices.Concat(k.options, options) {
		option(&r)
	}
	if r.IdempotencyKey != "" || r.unique != nil || r.keys != nil {
		t.check(fmt.Errorf("a turn cannot start %s with an idempotency key", k.name))
	}
	id := newChildID("job " + k.name)
	t.record(jobs.TurnEffect{Start: id, Spec: &r.Spec}, err)
	return id
}

// Ended reports whether the end of a job of [Kind.StartIn] has caused this turn, and returns it. If so, it counts as a call
// of [Turn.Ended].
func (k Kind[In, Out]) Ended(t *Turn) (End[Out], bool) { return endOf[Out](t, "job "+k.name) }

// newChildID returns an ID that ends with a checksum of what the child is. So even the end of a child that was refused or
// has been pruned finds its type.
func newChildID(what string) ID { return ID(entropy.NewID() + suffixOf(what)) }

func suffixOf(what string) string { return fmt.Sprintf("-%08x", crc32.ChecksumIEEE([]byte(what))) }

func endOf[Out any](t *Turn, what string) (e End[Out], ok bool) {
	if end := t.message.Ended; end == nil || !strings.HasSuffix(string(end.ID), suffixOf(what)) {
		return e, false
	}
	end := t.Ended()
	if e.ID = end.ID; end.State != entropy.Succeeded {
		e.Err = withCode(fmt.Errorf("%s %s: %s", what, end.State, end.Message), end.Error)
	} else if len(end.Result) > 0 && json.Unmarshal(end.Result, &e.Out) != nil { // the turn runs again once the program is fixed
		e.Err = fmt.Errorf("the result of %s is not a %T", what, e.Out)
		t.check(e.Err)
	}
	return e, true
}
