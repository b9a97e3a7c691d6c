package journal

import (
	"context"
	"database/sql/driver"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// treeLinks returns the links of a job to its parent and its ancestors.
func treeLinks(j *entropy.Job) (links []link) {
	if parent := j.Parent(); parent != "" {
		links = append(links, link{linkParent, string(parent)})
	}
	for _, id := range j.Ancestors() {
		links = append(links, link{linkAncestor, string(id)})
	}
	return links
}

// neededAncestors selects the ancestors of unfinished jobs. Retention keeps them, because cancellation propagates through them.
const neededAncestors = `SELECT DISTINCT e.no FROM job_link l JOIN job j ON j.ordinal = l.ordinal JOIN entity e ON e.name = 'job:' || l.target
	WHERE l.kind = 'ancestor' AND j.finished_ms IS NULL`

// EachDescendant calls f for every unfinished job that has ancestors. Like [Reader.EachQueued], it reads in several
// transactions.
func (r *Reader) EachDescendant(ctx context.Context, f func(*entropy.Job) error) error {
	return r.eachJob(ctx, "SELECT "+jobColumns+" FROM job j "+jobJoins+` WHERE j.ordinal IN (SELECT ordinal FROM job_link WHERE kind = 'ancestor')
		AND +j.finished_ms IS NULL AND j.ordinal > ? ORDER BY j.ordinal LIMIT ?`, f)
}

// JobEvents returns the events of a job whose versions are in [first, last], in order. That includes events from
// before a cut, except an actor's expired events that its state covers.
func (r *Reader) JobEvents(ctx context.Context, id entropy.JobID, first, last uint64) ([]entropy.Event, error) {
	const where = "WHERE v.entity = (SELECT no FROM entity WHERE name = ?1) AND v.version BETWEEN ?2 AND ?3"
	const sql = "SELECT " + eventColumns + eventTables + where + " UNION ALL SELECT " + eventColumns + keptTables + where + " ORDER BY 3"
	var page entropy.EventPage
	err := r.readEvents(ctx, sql, []driver.Value{core.Entity(entropy.KindJob, string(id)), int64(first), int64(last)}, &page)
	return page.Events, err
}
