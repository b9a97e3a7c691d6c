package analysis

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// DeviationGroup is a set of deviations that appear to share a cause. The embedded Deviation represents the group. It
// is the most surprising member, unless another is still open or more overdue, or another member explains that one,
// as a schedule change explains a missed run. An open deviation of long runs or unusual numbers stands for its earlier ones.
type DeviationGroup struct {
	Deviation
	Count    int       `json:"count"`
	Entities int       `json:"entities"` // number of distinct entities
	Cases    int       `json:"cases"`    // number of distinct cases; 0 if no member belongs to a case
	First    time.Time `json:"first"`    // earliest detection time
	Last     time.Time `json:"last"`
	// Members has an entry for each entity, that of the embedded Deviation first.
	Members []GroupMember `json:"members,omitempty"`
}

// GroupMember is the part of a [DeviationGroup] that concerns one entity.
type GroupMember struct {
	EntityID string `json:"entity_id"`
	Step     string `json:"step"`
	ID       string `json:"id"`      // one of the entity's deviations: an open one, if there is any
	Open     bool   `json:"open"`    // whether that deviation is open
	Overdue  int    `json:"overdue"` // number of the entity's cases that are overdue now
}

// note adds a deviation to the member for its entity. places holds the positions of the group's members.
func (g *DeviationGroup) note(d *Deviation, places map[string]int) {
	if _, known := places[d.EntityID]; !known {
		places[d.EntityID] = len(g.Members)
		g.Members = append(g.Members, GroupMember{EntityID: d.EntityID, Step: d.Step, ID: d.ID})
	}
	m := &g.Members[places[d.EntityID]]
	if d.Open && !m.Open {
		m.Step, m.ID, m.Open = d.Step, d.ID, true
	}
	if d.Open && (d.Channel == "late" || d.Channel == "missing") && d.CaseID() != "" {
		m.Overdue++
	}
}

// groupGap is the longest gap between deviations with the same cause. It spans a weekend.
const groupGap = 3 * 24 * time.Hour

// GroupDeviations groups deviations that appear to share a cause. Those of one case or one rare step always belong together.
// Deviations close in time belong together if they concern the same step of one entity, or affect the same step of
// several entities of one kind in the same way. Groups are ordered by the position of their first member in the input.
func GroupDeviations(all []Deviation) []DeviationGroup {
	byTime := make([]int, len(all))
	parent := make([]int, len(all))
	for i := range all {
		byTime[i], parent[i] = i, i
	}
	slices.SortStableFunc(byTime, func(x, y int) int { return all[x].At.Compare(all[y].At) })
	find := func(i int) int {
		for parent[i] != i {
			parent[i] = parent[parent[i]]
			i = parent[i]
		}
		return i
	}
	latest := map[string]int{} // index of the latest deviation for each grouping key
	for _, i := range byTime {
		for _, key := range groupKeys(&all[i]) {
			before, ok := latest[key]
			if ok && (strings.HasPrefix(key, "case ") || strings.HasPrefix(key, "rare ") || follows(&all[i], &all[before])) {
				a, b := find(before), find(i)
				parent[max(a, b)] = min(a, b)
			}
			latest[key] = i
		}
	}
	return buildGroups(all, find)
}

// follows reports whether d was detected within groupGap of the earlier deviation, or while that one was open. Another
// entity's deviation must also have begun by then, or one supplier's lasting alarm would hide all later ones. An adopted
// deviation ends by the wall clock, so the events of a later export may only seem to overlap it.
func follows(d, before *Deviation) bool {
	lasted := before.Open || before.EndedAt != nil && d.At.Before(*before.EndedAt) && (before.Ended != "adopted" || d.Ended == "adopted")
	return d.At.Sub(before.At) <= groupGap || lasted && (d.EntityID == before.EntityID || d.Window.From.Sub(before.At) <= groupGap)
}

// groupKeys returns the keys by which d is grouped with other deviations.
func groupKeys(d *Deviation) []string {
	if IsPeerChannel(d.Channel) { // these alarms already name the worker or job at fault
		return []string{"peers " + d.EntityID + "\x00" + d.Step + "\x00" + d.Channel}
	}
	kind, _ := core.SplitEntity(d.EntityID)
	keys := []string{"step " + d.EntityID + "\x00" + d.Step, "way " + kind + "\x00" + d.Step + "\x00" + cmp.Or(d.Direction, d.Channel)}
	if c := d.CaseID(); c != "" {
		keys = append(keys, "case "+c)
	}
	if d.Direction == "rare" {
		keys = append(keys, "rare "+kind+"\x00"+d.Step)
	}
	if d.isFailedJob() {
		keys = append(keys, "step "+d.EntityID+"\x00attempt")
	}
	return keys
}

// isFailedJob reports whether d says that one of Entropy's own jobs took an unusual path by failing.
func (d *Deviation) isFailedJob() bool {
	return strings.HasPrefix(d.CorrelationID, "job/") && d.Channel == "sequence" && (d.Step == "failed" || d.Step == "attempt_failed")
}

// CaseID returns the ID of the deviation's case, or "" if it has none.
func (d *Deviation) CaseID() string {
	if strings.HasPrefix(d.CorrelationID, "win:") {
		return ""
	}
	return d.CorrelationID
}

// explains reports whether d is a better representative of a group than the other deviation. The more surprising one
// wins, with two exceptions. A schedule change wins over the runs that were missed at the old time, and an alarm about
// repeated failures wins over a single failed job. While any is open, one that has ended never wins.
func explains(d, other *Deviation) bool {
	if d.EntityID != other.EntityID && d.Open != other.Open {
		return d.Open
	}
	if d.Open && (d.EndedAt == nil) != (other.EndedAt == nil) { // here Open is true of the whole entity
		return d.EndedAt == nil
	}
	covers := func(x, y *Deviation) bool {
		return x.Channel == "schedule" && (y.Channel == "missing" || y.Channel == "late") && y.EntityID == x.EntityID && !y.At.After(x.At) ||
			x.Channel == "outcome" && y.isFailedJob()
	}
	return covers(d, other) || d.Bits > other.Bits && !covers(other, d)
}

// groupEntity identifies an entity within a group.
type groupEntity struct {
	root   int
	entity string
}

// groupFault identifies a deviation and its repeats within a group.
type groupFault struct {
	groupEntity
	step, channel string
}

func faultOf(root int, d *Deviation) groupFault {
	return groupFault{groupEntity{root, d.EntityID}, d.Step, d.Channel}
}

func isOverdue(d *Deviation) bool {
	return d.Channel == "late" || d.Channel == "missing" || d.Channel == "stalled"
}

func buildGroups(all []Deviation, find func(int) int) []DeviationGroup {
	groups, place := []DeviationGroup{}, map[int]int{}
	entities, cases := map[int]map[string]int{}, map[int]map[string]bool{}
	open := map[groupEntity]bool{}         // entities with an open deviation in the group
	current := map[groupFault]*Deviation{} // the open deviations
	urgency := map[groupEntity]int{}       // an entity that is overdue itself comes first, then the one with the most overdue cases
	for i := range all {
		if d := &all[i]; d.Open && isOverdue(d) && d.CaseID() == "" {
			urgency[groupEntity{find(i), d.EntityID}] = len(all)
		} else if e := (groupEntity{find(i), d.EntityID}); d.Open && isOverdue(d) {
			urgency[e] = min(urgency[e]+1, len(all))
		}
		if all[i].Open {
			open[groupEntity{find(i), all[i].EntityID}] = true
			current[faultOf(find(i), &all[i])] = &all[i]
		}
	}
	for i := range all {
		d, root := new(all[i]), find(i)
		d.Open = open[groupEntity{root, d.EntityID}]
		candidate := d
		if !all[i].Open && (d.Channel == "run" || d.Channel == "value") { // its text quotes a measurement that is outdated
			candidate = cmp.Or(current[faultOf(root, d)], d)
		}
		n, ok := place[root]
		if !ok {
			n = len(groups)
			place[root] = n
			groups = append(groups, DeviationGroup{Deviation: *candidate, First: d.At, Last: d.At})
			entities[n], cases[n] = map[string]int{}, map[string]bool{}
		}
		g := &groups[n]
		if more := urgency[groupEntity{root, d.EntityID}] - urgency[groupEntity{root, g.EntityID}]; more > 0 || more == 0 && explains(candidate, &g.Deviation) {
			g.Deviation = *candidate
		}
		g.Count++
		if d.At.Before(g.First) {
			g.First = d.At
		}
		if d.At.After(g.Last) {
			g.Last = d.At
		}
		g.note(&all[i], entities[n])
		if c := d.CaseID(); c != "" {
			cases[n][c] = true
		}
	}
	for n := range groups {
		g := &groups[n]
		g.Entities, g.Cases = len(entities[n]), len(cases[n])
		own := entities[n][g.EntityID]
		g.Members[0], g.Members[own] = g.Members[own], g.Members[0]
	}
	return groups
}
