package journal

import (
	"cmp"
	"slices"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// netChange is the net effect of a batch on one entity. Several changes to the entity result in a single write of its
// final state.
type netChange struct {
	expected uint64 // the entity's version before the first change
	last     *entry
}

// project updates the tables that are derived from a batch's events.
func (t *tx) project(batch []*request) error {
	nets := make(map[int64]*netChange, len(batch)) // by the entity's number
	leases, sum := leaseRows{w: t.w}, newSummary(t.w)
	order := make([]*netChange, 0, len(batch))
	for _, r := range batch {
		for i := range r.entries {
			e := &r.entries[i]
			if len(e.rows) == 0 {
				continue
			}
			n := nets[e.no]
			if err := leases.add(e, n != nil); err != nil {
				return err
			}
			if err := sum.add(e, n); err != nil {
				return err
			}
			switch {
			case n == nil:
				n = &netChange{expected: e.change.Expected, last: e}
				nets[e.no], order = n, append(order, n)
			case e.change.Expected != version(n.last):
				return conflict("%s is at version %d, not %d", e.change.Entity, version(n.last), e.change.Expected)
			default:
				inherit(e, n.last)
				n.last = e
			}
		}
	}
	if err := leases.flush(); err != nil {
		return err
	}
	for _, n := range order {
		if err := t.store(n); err != nil {
			return err
		}
	}
	if err := t.updateJobs(slices.DeleteFunc(order, func(n *netChange) bool { return n.last.job == nil || n.expected == 0 })); err != nil {
		return err
	}
	if err := t.flushJobs(); err != nil {
		return err
	}
	return sum.write()
}

func version(e *entry) uint64 { return e.change.Expected + uint64(len(e.rows)) }

// inherit carries row data over from an earlier change to the same job in the batch, because only the last change
// is written.
func inherit(e, before *entry) {
	if e.job == nil || before.job == nil {
		return
	}
	j, b := e.job, before.job
	j.same = j.same && b.same
	j.edited = cmp.Or(j.edited, b.edited)
	j.fixedColumns = cmp.Or(b.fixedColumns, j.fixedColumns)
}

func (t *tx) store(n *netChange) error {
	if n.last.doc != nil {
		return t.storeDoc(n)
	}
	row := n.last.job
	if row.finished.set {
		t.ended = append(t.ended, n.last.change.Entity)
	}
	if n.expected == 0 {
		t.addJob(n.last.no, row)
		return nil
	}
	if err := t.storeEdited(n.last.no, row.edited); err != nil {
		return err
	}
	if row.record == "" {
		return nil
	}
	_, err := t.w.recordJob.exec(n.last.no, int64(row.version), row.record)
	return err
}

// updateJobs updates the rows of existing jobs. Jobs submitted together tend to change state together, so one
// statement updates each run of consecutive rows with identical changes.
func (t *tx) updateJobs(nets []*netChange) error {
	slices.SortFunc(nets, func(a, b *netChange) int { return cmp.Compare(a.last.no, b.last.no) })
	for len(nets) > 0 {
		n := 1
		for n < len(nets) && nets[n].continues(nets[n-1]) {
			n++
		}
		if err := t.updateRun(nets[0], int64(n)); err != nil {
			return err
		}
		nets = nets[n:]
	}
	return nil
}

// continues reports whether one UPDATE can cover both n and the preceding change: their job rows must be adjacent and
// change in the same way.
func (n *netChange) continues(before *netChange) bool {
	a, b := before.last.job, n.last.job
	return n.last.no == before.last.no+1 && n.expected == before.expected &&
		a.version == b.version && a.state == b.state && a.same == b.same && (a.same || a.schedulingColumns == b.schedulingColumns)
}

// updateRun applies the same change to a run of consecutive job rows, given the first row's change and the number of rows.
func (t *tx) updateRun(first *netChange, count int64) (err error) {
	var changed int64
	if row, no := first.last.job, first.last.no; row.same {
		changed, err = t.w.updateJob.exec(int64(row.version), row.state, no, no+count-1, int64(first.expected))
	} else {
		changed, err = t.w.updateScheduling.exec(int64(row.version), row.state, row.held, row.excluded,
			row.retried, row.blocked, int64(row.priority), row.eligible.value(), row.wake.value(), row.finished.value(), row.duration,
			no, no+count-1, int64(first.expected))
	}
	return checkUpdated(changed == count, err, first)
}

func (t *tx) storeDoc(n *netChange) error {
	d, v := n.last.doc, int64(version(n.last))
	if n.expected == 0 {
		_, err := t.w.insertDoc.exec(d.kind, d.id, v, d.record)
		if err = asConflict(err, "%s already exists", n.last.change.Entity); err != nil {
			return err
		}
		if a, ok := n.last.change.State.(*jobs.Array); ok {
			t.w.addNumber(a.Number, n.last.no)
		}
		return t.storeAction(n)
	}
	changed, err := t.w.updateDoc.exec(v, d.record, d.kind, d.id, int64(n.expected))
	if err = checkUpdated(changed == 1, err, n); err != nil {
		return err
	}
	return t.storeAction(n)
}

// checkUpdated reports a conflict when an update did not find its rows at the expected version.
func checkUpdated(found bool, err error, n *netChange) error {
	if err == nil && !found {
		return conflict("%s is not at version %d", n.last.change.Entity, n.expected)
	}
	return err
}

func (t *tx) addJob(no int64, r *jobRow) {
	t.w.jobs.add(no, r.id, int64(r.version), r.state, r.held, r.excluded, r.retried, r.blocked, int64(r.priority), r.name, r.queue, r.tenant, r.handler,
		r.demand, r.created, r.eligible.value(), r.wake.value(), r.finished.value(), r.duration, r.member, r.principal, r.retryOf, r.title, r.search, r.group,
		r.dir)
	t.w.specs.add(no, r.spec)
	t.w.addNumber(r.number, no)
	for k, v := range r.labels {
		t.w.labels.add(k, v, no)
	}
	for _, l := range r.links {
		t.w.links.add(l.kind, l.target, no)
	}
	if r.record != "" {
		t.w.records.add(no, int64(r.version), r.record)
	}
}

func (t *tx) flushJobs() error {
	if err := foreign(t.w.jobs.flush()); err != nil {
		return asConflict(err, "a job already exists")
	}
	for _, in := range []*inserter{t.w.specs, t.w.labels, t.w.links, t.w.records} {
		if err := in.flush(); err != nil {
			return err
		}
	}
	return asConflict(t.w.jobNumbers.flush(), "a job number is already in use")
}
