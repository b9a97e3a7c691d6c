package journal

import (
	"slices"

	"github.com/entropy-fabric/entropy"
)

// leaseRows gathers what a batch does to the lease table. The changes of one job reach the
// table in their order, so that the table's own keys refuse a second live lease.
type leaseRows struct {
	w     *writer
	ended []int64 // ordinals
	last  *entry  // that granted a lease
}

// add takes a change. Again says that the batch has an earlier change of the same job.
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

// flush deletes each run of neighbors with one statement, and then inserts.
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
	if err := l.w.leases.flush(); err != nil { // the writer repeats the appends one by one, and then last is the one to blame
		return refuse(err, "%s has a live lease, or assignment %s is taken", l.last.change.Entity, l.last.lease.grant.AssignmentID)
	}
	return nil
}

func (w *writer) addLease(no int64, l *entropy.Lease) {
	w.leases.add(no, string(l.AssignmentID), string(l.WorkerID), int64(l.Incarnation), int64(l.ClaimSeq))
}
