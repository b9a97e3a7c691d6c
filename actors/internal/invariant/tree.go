package invariant

// InTree reports whether a job is an actor or descends from one. Its worker leaves it to the
// control plane to find a slot for it.
func (j *Job) InTree() bool { return j.Spec.Actor || len(j.Fold.Ancestors()) > 0 }

// MayShare reports whether two jobs may use the same slot and CPUs: one is an actor, and the
// other is deeper.
func (j *Job) MayShare(o *Job) bool {
	depth, other := len(j.Fold.Ancestors()), len(o.Fold.Ancestors())
	return j.Spec.Actor && depth < other || o.Spec.Actor && other < depth
}
