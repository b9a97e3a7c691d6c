package analysis

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// DeviationGroup is deviations that seem to have one cause. Embedded is the most
// surprising of them, or the one that explains it.
type DeviationGroup struct {
	Deviation
	Count    int       `json:"count"`
	Entities int       `json:"entities"` // different ones
	Cases    int       `json:"cases"`    // different ones; 0: they are about none
	First    time.Time `json:"first"`    // when the earliest was known
	Last     time.Time `json:"last"`
}

// groupGap is how far apart deviations of one cause may be: over a weekend.
const groupGap = 3 * 24 * time.Hour

// GroupDeviations puts together what seems to have one cause: what is about one case; what
// is about one step of an entity; and what happens to one step of many entities of a kind
// in the same way, each not long after another. The groups are in the order of their first
// members in all.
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
	latest := map[string]int{} // by what they have in common
	for _, i := range byTime {
		for _, key := range causes(&all[i]) {
			before, ok := latest[key]
			if ok && (strings.HasPrefix(key, "case ") || follows(&all[i], &all[before])) {
				a, b := find(before), find(i)
				parent[max(a, b)] = min(a, b)
			}
			latest[key] = i
		}
	}
	return gather(all, find)
}

// follows reports whether d was found while another lasted, or soon after that was found.
func follows(d, before *Deviation) bool {
	return before.Open || before.EndedAt != nil && d.At.Before(*before.EndedAt) || d.At.Sub(before.At) <= groupGap
}

// causes names what a deviation may have in common with others of its cause.
func causes(d *Deviation) []string {
	if IsPeerChannel(d.Channel) { // the comparison has already found the cause
		return []string{"peers " + d.EntityID + "\x00" + d.Step + "\x00" + d.Channel}
	}
	kind, _ := core.SplitEntity(d.EntityID)
	keys := []string{"step " + d.EntityID + "\x00" + d.Step, "way " + kind + "\x00" + d.Step + "\x00" + cmp.Or(d.Direction, d.Channel)}
	if c := d.CaseID(); c != "" {
		keys = append(keys, "case "+c)
	}
	return keys
}

// CaseID returns the case that a deviation is about; "" when it is about none.
func (d *Deviation) CaseID() string {
	if strings.HasPrefix(d.CorrelationID, "win:") {
		return ""
	}
	return d.CorrelationID
}

// explains reports whether d stands for a group better than another: it is more surprising,
// but a schedule that has moved explains the runs that were missed at the old time.
func explains(d, other *Deviation) bool {
	moved := func(x, y *Deviation) bool {
		return x.Channel == "schedule" && (y.Channel == "missing" || y.Channel == "late") && y.EntityID == x.EntityID && !y.At.After(x.At)
	}
	return moved(d, other) || d.Bits > other.Bits && !moved(other, d)
}

func gather(all []Deviation, find func(int) int) []DeviationGroup {
	groups, place := []DeviationGroup{}, map[int]int{}
	entities, cases := map[int]map[string]bool{}, map[int]map[string]bool{}
	for i := range all {
		d, root := &all[i], find(i)
		n, ok := place[root]
		if !ok {
			n = len(groups)
			place[root] = n
			groups = append(groups, DeviationGroup{Deviation: *d, First: d.At, Last: d.At})
			entities[n], cases[n] = map[string]bool{}, map[string]bool{}
		}
		g := &groups[n]
		if explains(d, &g.Deviation) {
			open := g.Open
			g.Deviation, g.Open = *d, open || d.Open
		}
		g.Count++
		g.Open = g.Open || d.Open
		if d.At.Before(g.First) {
			g.First = d.At
		}
		if d.At.After(g.Last) {
			g.Last = d.At
		}
		entities[n][d.EntityID] = true
		if c := d.CaseID(); c != "" {
			cases[n][c] = true
		}
	}
	for n := range groups {
		groups[n].Entities, groups[n].Cases = len(entities[n]), len(cases[n])
	}
	return groups
}
