package invariant

// InTree reports whether a job is an actor or descends from one. Its worker leaves it to the
// control plane to find a slot for it.
func (j *Job) InTree() bool { return j.Spec.Actor || j.Depth() > 0 }

// Depth returns the number of the job's ancestors.
func (j *Job) Depth() int { return len(j.Fold.Ancestors()) }

// fits checks a worker's capacity after an assignment. Only actors lend, and only to deeper
// jobs. So the jobs of one depth must fit, and so must all jobs that are not actors.
func (k *Checker) fits(j *Job, of *Assignment) {
	k.fitsAmong(of, func(o *Job) bool { return o.Depth() == j.Depth() })
	if k.trees = k.trees || j.Spec.Actor; k.trees && !j.Spec.Actor {
		k.fitsAmong(of, func(o *Job) bool { return !o.Spec.Actor })
	}
}
