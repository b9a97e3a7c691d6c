package jobcmd

import (
	"cmp"

	"github.com/entropy-fabric/entropy"
)

// changeCheckpoint changes a copy of the job's checkpoint policy, or of an empty one.
func changeCheckpoint(spec *entropy.JobSpec, change func(*entropy.CheckpointPolicy)) {
	p := *cmp.Or(spec.Checkpoint, new(entropy.CheckpointPolicy))
	if change(&p); spec.Checkpoint != nil || p != (entropy.CheckpointPolicy{}) {
		spec.Checkpoint = &p
	}
}

// takeCheckpoint returns a function that copies one checkpoint setting and keeps the others.
func takeCheckpoint(take func(to, from *entropy.CheckpointPolicy)) func(to, from *entropy.JobSpec) {
	return func(to, from *entropy.JobSpec) {
		changeCheckpoint(to, func(p *entropy.CheckpointPolicy) { take(p, cmp.Or(from.Checkpoint, new(entropy.CheckpointPolicy))) })
	}
}
