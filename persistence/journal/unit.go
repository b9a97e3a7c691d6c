package journal

import (
	"context"
	"database/sql/driver"
	"encoding/json"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// StoredArray is an array with its entity number and those of its members.
type StoredArray struct {
	*jobs.Array
	No      int64
	Members []int64
}

// EachArray calls f for every array.
func (r *Reader) EachArray(ctx context.Context, f func(StoredArray)) error {
	return r.with(ctx, func(c *conn) error {
		const sql = `SELECT e.no, d.record, (SELECT json_group_array(ordinal) FROM job_link WHERE kind = 'array' AND target = d.id AND ordinal > e.no)
			FROM doc d JOIN entity e ON e.name = 'array:' || d.id WHERE d.kind = 'array'`
		return c.each(ctx, sql, nil, func(row []driver.Value) error {
			a := StoredArray{Array: new(jobs.Array), No: num(row[0])}
			if err := json.Unmarshal([]byte(str(row[1])), a.Array); err != nil {
				return err
			}
			if err := json.Unmarshal([]byte(str(row[2])), &a.Members); err != nil {
				return err
			}
			f(a)
			return nil
		})
	})
}

// unit is a group that [Journal.Cut] removes entirely or not at all: a job, or an array with its members.
type unit struct {
	numbers    []int64 // entity numbers; an array precedes its members
	needs      []*unit // its dependencies
	dependents int     // the number of remaining dependents; the unit can be removed at 0
	stays      bool
}

// Narrow deletes from c.Gone the expired entities that must still be kept:
//
//   - any entity with an event after the end of the cut;
//   - an array and all its members, if any of them is kept, because the array's outcome is derived from them;
//   - the dependencies of a kept job that has not succeeded, because a retry checks them again.
func (j *Journal) Narrow(ctx context.Context, c Cut) error {
	upto, err := j.cuttable(ctx, c.Upto)
	if err == nil {
		_, err = j.narrow(ctx, c.Gone, upto)
	}
	return err
}

// narrow implements Narrow. It returns the arrays and linked jobs to remove, dependents before their dependencies,
// so that the rules still hold if the cut is interrupted.
func (j *Journal) narrow(ctx context.Context, gone map[int64]bool, upto uint64) (order [][]int64, err error) {
	maps.DeleteFunc(gone, func(_ int64, goes bool) bool { return !goes })
	if len(gone) == 0 {
		return nil, nil
	}
	if err := j.keepUnreached(ctx, gone, upto); err != nil {
		return nil, err
	}
	units, err := j.units(ctx, gone)
	if err != nil {
		return nil, err
	}
	var free []*unit
	for _, no := range slices.Sorted(maps.Keys(units)) {
		if u := units[no]; u.numbers[0] == no && !u.stays && u.dependents == 0 {
			free = append(free, u)
		}
		delete(gone, no)
	}
	for i := 0; i < len(free); i++ {
		order = append(order, free[i].numbers)
		for _, no := range free[i].numbers {
			gone[no] = true
		}
		for _, u := range free[i].needs {
			if u.dependents--; u.dependents == 0 && !u.stays {
				free = append(free, u)
			}
		}
	}
	return order, nil
}

// keepUnreached deletes from the removal set every entity that has an event after the seq upto.
func (j *Journal) keepUnreached(ctx context.Context, gone map[int64]bool, upto uint64) error {
	for some := range slices.Chunk(slices.Sorted(maps.Keys(gone)), stepEvents) {
		err := j.with(ctx, func(c *conn) error {
			for _, no := range some {
				last, err := lastEvent(ctx, c, no)
				if err != nil {
					return err
				}
				if last > upto {
					delete(gone, no)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// units groups the expired entities that belong to an array or are linked by a dependency. It maps each one's number to
// the group with which it must be removed.
func (j *Journal) units(ctx context.Context, gone map[int64]bool) (map[int64]*unit, error) {
	units := make(map[int64]*unit)
	stays := func(no int64) bool { return !gone[no] }
	err := j.EachArray(ctx, func(a StoredArray) {
		u := &unit{numbers: append([]int64{a.No}, a.Members...)}
		u.stays = a.Unmade() > 0 || slices.ContainsFunc(u.numbers, stays)
		for _, no := range u.numbers {
			if gone[no] {
				units[no] = u
			}
		}
	})
	if err != nil {
		return nil, err
	}
	unitOf := func(no int64) *unit {
		if units[no] == nil {
			units[no] = &unit{numbers: []int64{no}}
		}
		return units[no]
	}
	// A job that has succeeded no longer needs its dependencies: its success shows that they were met.
	const sql = `SELECT l.ordinal, e.no FROM job_link l CROSS JOIN job j ON j.ordinal = l.ordinal
		CROSS JOIN entity e ON e.name IN ('job:' || l.target, 'array:' || l.target) WHERE l.kind = 'after' AND j.state <> 'succeeded'`
	return units, j.with(ctx, func(c *conn) error {
		return c.each(ctx, sql, nil, func(row []driver.Value) error {
			switch dependent, dependency := num(row[0]), num(row[1]); {
			case stays(dependency):
			case stays(dependent):
				unitOf(dependency).stays = true
			default:
				u, needed := unitOf(dependent), unitOf(dependency)
				u.needs = append(u.needs, needed)
				needed.dependents++
			}
			return nil
		})
	})
}

// mostAtOnce limits the entities that one transaction removes, because appends wait for it. A larger array takes
// several transactions. The first removes the array's own record, so the array disappears at once. If Cut is then
// interrupted, the next call removes the remaining members as ordinary expired jobs.
const mostAtOnce = 10_000

// transactions groups units, in order, into transactions of about stepEvents/4 entities. A unit larger than the given
// limit is split.
func transactions(units [][]int64, most int) (all [][]int64) {
	for _, u := range units {
		if n := len(all); n > 0 && len(all[n-1])+len(u) <= min(stepEvents/4, most) {
			all[n-1] = append(all[n-1], u...)
			continue
		}
		all = slices.AppendSeq(all, slices.Chunk(u, most))
	}
	return all
}
