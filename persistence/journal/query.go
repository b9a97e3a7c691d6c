package journal

import (
	"context"
	"database/sql/driver"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// query selects jobs through one index. The job table has the alias j. A unary "+" in a condition stops SQLite from
// choosing another index.
type query struct {
	from, where string
	args        []driver.Value
	ordinal     string        // the column of the index that holds the ordinal
	low, high   int64         // exclusive bounds of the ordinal
	indexed     bool          // an index has been chosen
	blocks      bool          // that index is job_block, with the alias b
	state       entropy.State // the only state that it selects, or ""
	ungrouped   bool          // it omits the jobs of groups
}

// and adds a condition. It does not affect copies of q.
func (q *query) and(cond string, args ...driver.Value) {
	q.where, q.args = q.where+" AND "+cond, append(slices.Clip(q.args), args...)
}

// join requires a row in a table of labels or links, and uses that table as the index if none has been chosen.
func (q *query) join(table, cond string, args ...driver.Value) {
	if q.indexed {
		q.and("EXISTS (SELECT 1 FROM "+table+" t WHERE "+cond+" AND t.ordinal = j.ordinal)", args...)
		return
	}
	q.from, q.ordinal, q.indexed = table+" t CROSS JOIN job j ON j.ordinal = t.ordinal", "t.ordinal", true
	q.and(cond, args...)
}

// lookUp adds a condition on an indexed column of j, and uses its index if none has been chosen.
func (q *query) lookUp(cond string, arg driver.Value) {
	if q.indexed {
		cond = "+" + cond
	}
	q.and(cond, arg)
	q.indexed = true
}

// sql returns the statement that selects the given columns, and its arguments.
func (q query) sql(columns string) (string, []driver.Value) {
	if q.ungrouped {
		q.and("+j.grp IS NULL")
	}
	if q.ungrouped && q.blocks {
		q.and("(SELECT 1 FROM job_block u WHERE u.field = ? AND u.member = b.member AND u.value = '' AND u.block = b.block)", int64(byUngrouped))
	}
	if q.blocks {
		q.and("b.block BETWEEN ? AND ? AND +j.ordinal > ? AND +j.ordinal < ?", q.low/blockSize, q.high/blockSize, q.low, q.high)
	} else {
		q.and(q.ordinal+" > ? AND "+q.ordinal+" < ?", q.low, q.high)
	}
	return "SELECT " + columns + " FROM " + q.from + " WHERE " + q.where, q.args
}

// The values of job.member that a listing includes.
var (
	allJobs     = []bool{false, true}
	onlySingles = []bool{false}
	onlyMembers = []bool{true}
)

// throughBlocks returns q as scans of a field of job_block. A nil value selects all values.
func (q query) throughBlocks(f field, value driver.Value, members []bool) (all []query) {
	q.from, q.indexed, q.blocks = "job_block b CROSS JOIN job j ON "+inBlock, true, true
	if value != nil {
		q.and("b.value = ?", value)
	}
	for _, member := range members {
		q := q
		q.and(fmt.Sprintf("b.field = %d AND b.member = %t AND j.member = %[2]t", f, member))
		if f != byNothing {
			q.and("+" + fieldSQL[f] + " = +b.value")
		}
		all = append(all, q)
	}
	return all
}

func isLeased(s entropy.State) bool { return s == entropy.Assigned || s == entropy.Running }

// inState returns q restricted to one state.
func (q query) inState(s entropy.State) query {
	switch q.state = s; {
	case q.indexed:
		q.and("+j.state = ?", string(s))
	case isLeased(s):
		q.join("lease", "+j.state = ?", string(s))
	default:
		q.and("j.state = ? AND j.state NOT IN ('assigned', 'running')", string(s))
	}
	return q
}

func ceilMilli(t time.Time) int64 { return t.Add(time.Millisecond - 1).UnixMilli() }

// isLiveActor is [entropy.Job.LiveActor] for the job j.
const isLiveActor = "(+j.finished_ms IS NULL AND instr(ifnull(j.grp, ''), ' " + jobs.LabelKind + "=') AND +j.id GLOB 'actor-*')"

// filterQuery returns the query for all of a filter's conditions except its states.
func filterQuery(f *entropy.JobFilter) query {
	q := query{from: "job j", where: "true", ordinal: "j.ordinal", high: math.MaxInt64}
	if f.Number != 0 {
		q.lookUp("j.ordinal = (SELECT entity FROM job_number WHERE number = ?)", int64(f.Number))
	}
	if f.Array != "" {
		q.join("job_link", "t.kind = 'array' AND t.target = ?", string(f.Array))
	}
	for _, l := range []link{{linkParent, string(f.Parent)}, {linkAncestor, string(f.Ancestor)}} {
		if l.target != "" { // links that are older than their target are left over from a pruned job with the same ID
			q.join("job_link", "t.kind = ? AND t.target = ? AND +t.ordinal > ifnull((SELECT no FROM entity WHERE name = 'job:' || ?), 0)", l.kind, l.target, l.target)
		}
	}
	for _, k := range slices.Sorted(maps.Keys(f.Labels)) {
		q.join("job_label", "t.key = ? AND t.value = ?", k, f.Labels[k])
	}
	if f.Name != "" {
		q.lookUp("j.name = ? AND j.name <> ''", f.Name)
	}
	if f.Queue == jobs.DefaultQueue {
		q.and("+j.queue = ?", f.Queue)
	} else if f.Queue != "" {
		q.lookUp("j.queue = ? AND j.queue <> 'default'", f.Queue)
	}
	if !f.Since.IsZero() {
		q.and("j.created_ms >= ?", ceilMilli(f.Since))
	}
	if !f.Until.IsZero() {
		q.and("j.created_ms < ?", ceilMilli(f.Until))
	}
	if !f.ActiveSince.IsZero() {
		q.and("(+j.finished_ms IS NULL OR +j.finished_ms >= ?)", ceilMilli(f.ActiveSince))
	}
	if f.Held {
		q.and("+j.held = ? AND +j.finished_ms IS NULL", true)
	}
	if f.OmitActors {
		q.and("NOT " + isLiveActor)
	}
	if f.Tenant != "" {
		q.and("+j.tenant = ?", f.Tenant)
	}
	if f.User != "" {
		q.and("? IN (j.principal, "+fieldSQL[byUser]+")", f.User)
	}
	if f.Dir != "" {
		q.and("instr(j.dir, ?) = 1", strings.TrimRight(f.Dir, "/")+"/")
	}
	q.addWords(f.Search)
	return q
}

// plan turns a filter into queries.
type plan struct {
	f           *entropy.JobFilter
	base        query
	endedAbove  int64 // the finished jobs that match have higher ordinals
	backfilled  bool  // see Reader.backfilled
	largeTenant bool  // see weighTenant
}

var errNotBackfilled = entropy.Errorf(entropy.CodeInvalid, "this query requires the current journal format; start a control plane on the journal to upgrade it")

// plan prepares a filter. It converts the filter's times to bounds of the ordinal.
func (r *Reader) plan(ctx context.Context, c *conn, f *entropy.JobFilter) (p plan, err error) {
	if !r.backfilled && (f.User != "" || f.Search != "") || r.format < levelsFormat && f.Dir != "" {
		return p, errNotBackfilled
	}
	p = plan{f: f, base: filterQuery(f), backfilled: r.backfilled}
	if f.Labels[jobs.LabelRetryOf] != "" { // an array has few retries, but finding a bound reads every hour since its submission
		return p, nil
	}
	bound := func(to *int64, block string, by field, comparison string, t time.Time) {
		if err == nil && r.backfilled && !t.IsZero() {
			*to, err = c.number(ctx, "SELECT "+block+" FROM job_block WHERE field = ? AND member IN (0, 1) AND value "+comparison+" ?",
				int64(by), t.UnixMilli()/hourMillis)
		}
	}
	const below, above = "ifnull(min(block) * 64 - 1, 1 << 62)", "(max(block) + 1) * 64"
	bound(&p.base.low, below, byCreated, ">=", f.Since)
	bound(&p.base.high, above, byCreated, "<=", f.Until)
	bound(&p.endedAbove, below, byFinished, ">=", f.ActiveSince)
	return p, err
}

// weighTenant finds out whether the filter is only a tenant, which has jobs in an eighth of the blocks or more. Reading
// the whole history in the order of an index then finds a page sooner than sorting that tenant's jobs.
func (p *plan) weighTenant(ctx context.Context, c *conn) error {
	if p.f.Tenant == "" || len(p.base.args)+len(p.f.States) != 1 {
		return nil
	}
	const blocks = "(SELECT count(*) FROM job_block WHERE field = ? AND member IN (0, 1) AND value = ?)"
	large, err := c.number(ctx, "SELECT 8 * "+blocks+" >= "+blocks, int64(byTenant), p.f.Tenant, int64(byNothing), "")
	p.largeTenant = large != 0
	return err
}

// queries returns disjoint queries that together select the filter's jobs, each in the order of their ordinals.
// If perState is true, each selects only one state.
func (p *plan) queries(members []bool, perState bool) (all []query) {
	q, states := p.base, slices.Compact(slices.Sorted(slices.Values(p.f.States)))
	if len(members) == 1 {
		q.and(fmt.Sprintf("j.member = %t", members[0]))
	}
	switch {
	case len(states) > 0 && q.indexed && !perState:
		args := make([]driver.Value, len(states))
		for i, s := range states {
			args[i] = string(s)
		}
		q.and("+j.state IN (?"+strings.Repeat(",?", len(states)-1)+")", args...)
		return []query{q}
	case len(states) > 0:
	case perState || !q.indexed && (p.f.Held || !p.f.ActiveSince.IsZero()):
		states = entropy.States
	default:
		return p.narrow(q, members)
	}
	for _, s := range states { // the index of states is ordered by age only within a state
		if q := q.inState(s); !s.Terminal() {
			all = append(all, q)
		} else if !p.f.Held {
			q.low = max(q.low, p.endedAbove)
			all = append(all, p.narrow(q, members)...)
		}
	}
	return all
}

// narrow makes a query that could read the whole history use job_block, if that helps.
func (p *plan) narrow(q query, members []bool) []query {
	switch user := p.f.User; {
	case q.indexed || !p.backfilled:
	case user != withoutRole(user): // either a principal, or a name with a colon
		return append(q.throughBlocks(byUser, user, members), q.throughBlocks(byUser, withoutRole(user), members)...)
	case user != "":
		return q.throughBlocks(byUser, user, members)
	case p.f.Tenant != "":
		return q.throughBlocks(byTenant, p.f.Tenant, members)
	case len(members) == 1 && (q.state == "" || q.state == entropy.Succeeded):
		return q.throughBlocks(byNothing, "", members)
	}
	return []query{q}
}
