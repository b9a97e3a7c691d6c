package jobs

import (
	"cmp"
	"time"

	"github.com/entropy-fabric/entropy/api/internal/actorlog"
	"github.com/entropy-fabric/entropy/internal/format/patch"
)

// Redefine ends a named actor's backoff after its kind has changed. If the kind has a new owner, the actor gets that owner
// and their spec, but keeps its labels.
type Redefine struct{ Kind *ActorKind }

func (c Redefine) decide(j *Job, now time.Time) (d Decision, _ error) {
	k := c.Kind
	if j.Spec.Named != nil && !j.State.Terminal() && (k.Owner != j.Principal || k.OwnedSince.After(j.OwnedSince())) {
		change := changeBetween(&j.Spec, new(k.SpecOf(j)))
		d = one(JobEdited, now, JobAttrs{Spec: &change.Set, Clear: change.Clear, Principal: k.DefinedBy,
			Actor: &actorlog.ActorAttrs{Takeover: &actorlog.Takeover{Owner: k.Owner, At: k.OwnedSince}}})
	}
	d.Events = j.endBackoff(d.Events, now)
	d.Repeat = len(d.Events) == 0
	return d, nil
}

func changeBetween(old, next *JobSpec) (c SpecChange) {
	c.Set, c.Clear = patch.Diff(old, next, new(JobSpec))
	return c
}

// applyRedefined keeps two edits, however often the kind changes. The first leads to the spec of the last attempt that
// started, which may still be running, and the second from there to the new spec.
func (j *Job) applyRedefined(e *JobEvent) {
	started := *j.SpecOf(j.attempt(j.LastAcked))
	j.Submitted = cmp.Or(j.Submitted, new(j.Spec))
	patch.Apply(&j.Spec, e.Attrs.Spec, e.Attrs.Clear)
	j.Edits = []SpecEdit{{j.CreatedAt, "", changeBetween(j.Submitted, &started)}, {e.TS, e.Attrs.Principal, changeBetween(&started, &j.Spec)}}
	for i := range j.Attempts {
		j.Attempts[i].Edits = min(j.Attempts[i].Edits, 1)
	}
	j.Actor = new(j.ActorRecord())
	j.Actor.Redefined++
	if x := e.Attrs.Actor; x != nil && x.Takeover != nil {
		j.Principal, j.Actor.Takeover = x.Takeover.Owner, x.Takeover
	}
	j.resetExclusions()
}

// SpecVersion returns how often the job's spec has changed, by edits or along with its kind.
func (j *Job) SpecVersion() int {
	if j.Spec.Named != nil && j.Actor != nil {
		return j.Actor.Redefined
	}
	return len(j.Edits)
}

// OwnedSince returns when Principal became the job's owner. That is CreatedAt, unless the job's kind was taken over.
func (j *Job) OwnedSince() time.Time {
	if j.Actor != nil && j.Actor.Takeover != nil {
		return j.Actor.Takeover.At
	}
	return j.CreatedAt
}
