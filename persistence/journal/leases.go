package journal

import (
	"slices"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// leaseRows collects a batch's changes to the lease table. Each job's changes are applied in order, so that the
// table's keys reject a second live lease.
type leaseRows struct {
	w     *writer
	ended []int64 // the ordinals of jobs whose lease has ended
	last  *entry  // the last entry that granted a lease
}

// add queues an entry's lease changes. The boolean says whether the batch has an earlier change to the same job, which
// must then be written first.
func (l *leaseRows) add(e *entry, again bool) error {
	step := &e.lease
	if !step.drop && step.grant == nil {
		return nil
	}
	if again {
		if err := l.flush(); err != nil {
			return err
		}
	}
	if step.drop {
		l.ended = append(l.ended, e.no)
	}
	if step.grant != nil {
		l.last = e
		l.w.addLease(e.no, step.grant)
	}
	return nil
}

// flush deletes the ended leases, with one statement per run of consecutive ordinals, and inserts the new ones.
func (l *leaseRows) flush() error {
	slices.Sort(l.ended)
	for len(l.ended) > 0 {
		n := 1
		for n < len(l.ended) && l.ended[n] == l.ended[n-1]+1 {
			n++
		}
		if _, err := l.w.endLeases.exec(l.ended[0], l.ended[n-1]); err != nil {
			return err
		}
		l.ended = l.ended[n:]
	}
	if err := l.w.leases.flush(); err != nil { // the writer then retries each append alone, so l.last identifies the failing one
		return asConflict(err, "%s has a live lease, or assignment %s is taken", l.last.change.Entity, l.last.lease.grant.AssignmentID)
	}
	return nil
}

func (w *writer) addLease(no int64, l *jobs.Lease) {
	w.leases.add(no, string(l.AssignmentID), string(l.WorkerID), int64(l.Incarnation), int64(l.ClaimSeq))
}
