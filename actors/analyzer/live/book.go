package live

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/calendar"
)

// book indexes the newest deviations and their status. It is built only from ledger events, so it never lists a
// deviation that was not recorded.
type book struct {
	all   []*entropy.Deviation           // in ledger order
	about map[*entropy.Deviation]subject // the tenant and job of each deviation that has a tenant
	final map[string]string              // the final explanation of each ended deviation, by ID
	mutes []analysis.EntropyMute
	today today
	rules map[string]*calendar.Recurrence // recurrence rules, by mute ID
	open  map[bookKey][]*entropy.Deviation
	rare  map[bookKey]*entropy.Deviation // point-in-time deviations that may later be retracted or become normal

	alarms  map[*entropy.Deviation]*record // the open deviations that are alarms
	dormant map[string][]*record           // by kind of entity; oldest first
	spared  int                            // how many open alarms the last trim has spared
}

// maxBook is the minimum number of deviations kept in memory, besides all older open alarms. The ledger has all of them.
const maxBook = 10_000

// bookKey identifies a group of deviations that end together.
type bookKey struct {
	entity, step, channel, correlation string
	from                               time.Time
}

func keyOf(entity, step, channel, correlation string, from time.Time) bookKey {
	if channel == analyzer.Late {
		channel = analyzer.Missing
	}
	return bookKey{entity, step, channel, correlation, from.UTC()}
}

// apply updates the book from one of the analyzer's own events, which the ledger received at the given time.
func (b *book) apply(e *entropy.Event, received time.Time) {
	switch e.Type {
	case analysis.EntropyMuted:
		b.mute(e.Attrs)
	case analysis.EntropyDeviation:
		d := &entropy.Deviation{ID: e.ID, EntityID: e.EntityID, CorrelationID: e.CorrelationID}
		if json.Unmarshal(e.Attrs, &d.DeviationAttrs) == nil {
			b.enter(d, e, received)
		}
	case analysis.EntropyRecovered:
		var r analysis.RecoveredAttrs
		if json.Unmarshal(e.Attrs, &r) != nil {
			return
		}
		k := keyOf(e.EntityID, r.Step, r.Channel, e.CorrelationID, r.From)
		for _, d := range b.open[k] {
			if b.end(d, r.At, r.How); e.Tags["why"] != "" {
				if b.final == nil {
					b.final = make(map[string]string)
				}
				b.final[d.ID] = e.Tags["why"]
			}
		}
		if d := b.rare[k]; d != nil {
			b.end(d, r.At, r.How)
			delete(b.rare, k)
		}
		delete(b.open, k)
	}
}

// enter adds a deviation. It reads only the entity and the tags of e, the deviation's event.
func (b *book) enter(d *entropy.Deviation, e *entropy.Event, received time.Time) {
	k := keyOf(d.EntityID, d.Step, d.Channel, d.CorrelationID, d.Window.From)
	if d.Open = incident.Lasts(d.Channel, d.Bounded && !d.Sensitive); d.Open {
		if b.open == nil {
			b.open = make(map[bookKey][]*entropy.Deviation)
		}
		for _, before := range b.open[k] {
			if before.ID == d.ID { // it was kept for a prune that did not reach it
				return
			}
			b.end(before, d.At, "worse") // an escalation, such as late to missing, replaces the open deviation
		}
		b.open[k] = []*entropy.Deviation{d}
		b.noteAlarm(d, e, received)
	} else if d.Sensitive || d.Channel == analyzer.Sequence {
		if b.rare == nil {
			b.rare = make(map[bookKey]*entropy.Deviation)
		}
		b.rare[k] = d
	}
	b.noteSubject(d, e)
	if b.all = append(b.all, d); len(b.all) >= b.spared+2*maxBook {
		b.trim(maxBook)
	}
}

// adopt marks a step's one-off deviations as accepted by a user. Lasting deviations are left to the analyzer, which
// ends them itself.
func (b *book) adopt(entity, step string, at time.Time) {
	f := entropy.DeviationFilter{Entity: strings.TrimSuffix(entity, "*"), Step: step}
	for _, d := range b.all {
		if !d.Open && d.Ended == "" && f.Selects(d) {
			b.end(d, at, analyzer.EndedAdopted)
		}
	}
}

func (b *book) end(d *entropy.Deviation, at time.Time, how string) {
	at = at.UTC()
	d.Open, d.EndedAt, d.Ended = false, &at, how
	delete(b.alarms, d)
}

// trim drops all but the newest n deviations and the open alarms. The analyzer's memory limit bounds those.
func (b *book) trim(n int) {
	gone := b.all[:len(b.all)-n]
	var kept []*entropy.Deviation
	for _, d := range gone {
		if b.alarms[d] != nil {
			kept = append(kept, d)
			continue
		}
		k := keyOf(d.EntityID, d.Step, d.Channel, d.CorrelationID, d.Window.From)
		delete(b.about, d)
		delete(b.final, d.ID)
		if d.Open {
			delete(b.open, k)
		}
		if b.rare[k] == d {
			delete(b.rare, k)
		}
	}
	b.all, b.spared = slices.Concat(kept, b.all[len(gone):]), len(kept)
	clear(b.dormant)
	for _, d := range b.all {
		b.noteDormant(d)
	}
}

// The default and maximum number of deviations in a response.
const (
	someDeviations = 50
	mostDeviations = 1000
)

// list returns the deviations that match f, the most surprising first. Ties, or all results if f.Recent is set, are
// sorted newest first.
func (b *book) list(f entropy.DeviationFilter) []entropy.Deviation { return b.listFor("", f) }

// listFor is like list, but returns only the deviations of one tenant unless that is "".
func (b *book) listFor(tenant string, f entropy.DeviationFilter) []entropy.Deviation {
	all, n := b.selected(tenant, f), f.Limit
	if n <= 0 {
		n = someDeviations
	}
	return all[:min(len(all), n, mostDeviations)]
}

// selected returns all deviations that a filter selects, in the order of list.
func (b *book) selected(tenant string, f entropy.DeviationFilter) []entropy.Deviation {
	all := []entropy.Deviation{}
	for _, d := range slices.Backward(b.all) {
		shown, s := *d, b.about[d]
		if tenant != "" && s.tenant != tenant || f.Bounded && incident.LeftToPeers(d.EntityID, d.CorrelationID, d.Step, d.Channel) {
			continue
		}
		shown.Muted = d.Muted || b.covers(d.EntityID, d.Step, s, d.At)
		shown.Historical = b.alarms[d] != nil && b.alarms[d].old
		if !s.selectedBy(f, &shown) {
			continue
		}
		if s.job != "" && len(d.Why) > 0 {
			shown.Why = append([]string{"job " + s.job + ": " + d.Why[0]}, d.Why[1:]...)
		}
		all = append(all, shown)
	}
	slices.SortStableFunc(all, func(x, y entropy.Deviation) int {
		if f.Recent {
			return y.At.Compare(x.At)
		}
		return cmp.Or(cmp.Compare(y.Bits, x.Bits), y.At.Compare(x.At))
	})
	return all
}
