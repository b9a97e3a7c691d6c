package memjournal

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
)

var _ actors.TreeJournal = Reader{}

// EachDescendant calls f for every unfinished job that has ancestors.
func (r Reader) EachDescendant(_ context.Context, f func(*entropy.Job) error) error {
	for j := range r.Store.AllJobs() {
		if len(j.Ancestors()) == 0 || j.State.Terminal() {
			continue
		}
		if err := f(j); err != nil {
			return err
		}
	}
	return nil
}

// JobEvents returns the events of a job whose versions are in [first, last].
func (r Reader) JobEvents(_ context.Context, id entropy.JobID, first, last uint64) (events []entropy.Event, err error) {
	if err := r.begin(); err != nil {
		return nil, err
	}
	entity := core.Entity(entropy.KindJob, string(id))
	for _, e := range r.Store.Log() {
		if e.EntityID == entity && first <= e.Version && e.Version <= last {
			events = append(events, e)
		}
	}
	return events, nil
}
