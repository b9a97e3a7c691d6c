package analysis

import (
	"fmt"
	"testing"
	"time"
)

// proves E-5: deviations (detected anomalies) form one group if they have the same correlation ID, or the same entity
// and step. So do those that affect one step of many entities in the same way. Otherwise, deviations that are weeks
// apart or concern different steps are not grouped.
func TestGroupDeviations(t *testing.T) {
	at := time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)
	found := func(entity, step, channel, direction, id string, days int, bits float64) Deviation {
		if id == "" {
			id = "win:" + entity
		}
		return Deviation{EntityID: entity, CorrelationID: id, Step: step, Channel: channel, Direction: direction, At: at.AddDate(0, 0, days), Bits: bits}
	}
	all := []Deviation{found("supplier:3", "answer", "location", "slower", "", 50, 30), found("job:1", "run", "run", "slower", "", 0, 22), found("job:1", "run", "location", "slower", "", 2, 40)}
	for i := range 59 {
		id := fmt.Sprint("order:", i)
		all = append(all, found(id, "packed", "missing", "", id, i/12, 12))
	}
	all = append(all, found("order:7", "(end)", "sequence", "order", "order:7", 9, 20), found("order:99", "packed", "missing", "", "order:99", 40, 12))
	groups := GroupDeviations(all)
	if len(groups) != 4 {
		t.Fatalf("%d groups: %+v", len(groups), groups)
	}
	for i, want := range []DeviationGroup{{Count: 1, Entities: 1}, {Count: 2, Entities: 1}, {Count: 60, Entities: 59, Cases: 59}, {Count: 1, Entities: 1, Cases: 1}} {
		g := groups[i]
		if g.Count != want.Count || g.Entities != want.Entities || g.Cases != want.Cases {
			t.Errorf("group %d: %+v", i, g)
		}
	}
	if groups[1].Bits != 40 || groups[2].Bits != 20 || !groups[2].First.Equal(at) || !groups[2].Last.Equal(at.AddDate(0, 0, 9)) {
		t.Errorf("%+v", groups[1:3])
	}
}

// proves E-5: two deviations of the same step are grouped if the second was detected before the first had ended.
func TestGroupWhileItLasts(t *testing.T) {
	at := time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)
	ended := at.AddDate(0, 0, 21)
	for days, want := range map[int]int{10: 1, 30: 2} {
		all := []Deviation{{EntityID: "job:a", EndedAt: &ended}, {EntityID: "job:a"}}
		all[0].At, all[1].At = at, at.AddDate(0, 0, days)
		if got := GroupDeviations(all); len(got) != want {
			t.Errorf("after %d days: %+v", days, got)
		}
	}
}

func TestALastingAlarmDoesNotHideOtherEntities(t *testing.T) {
	at := time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)
	for began, want := range map[int]int{1: 1, 50: 2} {
		all := []Deviation{{EntityID: "supplier:a", Open: true}, {EntityID: "supplier:b", Open: true}}
		all[0].At, all[1].At, all[1].Window.From = at, at.AddDate(0, 0, 60), at.AddDate(0, 0, began)
		if got := GroupDeviations(all); len(got) != want {
			t.Errorf("begun after %d days: %+v", began, got)
		}
	}
}

func TestGroupRareStepsAndFailures(t *testing.T) {
	rare := DeviationAttrs{Step: "refund", Channel: "sequence", Direction: "rare"}
	all := []Deviation{
		{EntityID: "jobs:a", CorrelationID: "job/1", Step: "failed", Channel: "sequence", Bits: 20},
		{EntityID: "jobs:a", Step: "attempt", Channel: "outcome", Bits: 15},
		{EntityID: "order:1", DeviationAttrs: rare}, {EntityID: "order:2", DeviationAttrs: rare},
	}
	all[3].At = rare.At.Add(2 * groupGap)
	if got := GroupDeviations(all); len(got) != 2 || got[0].Channel != "outcome" {
		t.Errorf("%+v", got)
	}
}

func TestAnAdoptedDeviationHidesNoOpenOne(t *testing.T) {
	start := time.Unix(1e9, 0)
	at := func(entity string, day int, bits float64, ended string) Deviation {
		d := Deviation{EntityID: entity, CorrelationID: "win:", Open: ended == "", Ended: ended}
		d.Step, d.Channel, d.At, d.Bits = "delivered", "run", start.AddDate(0, 0, day), bits
		if d.Window.From = d.At; !d.Open {
			d.EndedAt = new(start.AddDate(0, 0, 30))
		}
		return d
	}
	groups := GroupDeviations([]Deviation{at("supplier:a", 0, 30, "adopted"), at("supplier:b", 1, 10, ""), at("supplier:a", 25, 12, "")})
	if len(groups) != 2 || groups[0].EntityID != "supplier:b" || groups[1].Bits != 12 {
		t.Errorf("%+v", groups)
	}
}

func TestTheOrderOfMembersDoesNotChooseTheRepresentative(t *testing.T) {
	all := []Deviation{{EntityID: "supplier:a"}, {EntityID: "supplier:b", Open: true}, {EntityID: "supplier:a", Open: true}, {EntityID: "supplier:c"}}
	all[0].Bits, all[1].Bits, all[2].Bits, all[3].Bits = 30, 20, 10, 40
	for range all {
		if g := GroupDeviations(all); len(g) != 1 || g[0].Bits != 30 || !g[0].Open {
			t.Errorf("%+v", g)
		}
		all = append(all[1:], all[0])
	}
}

func TestAnOpenRepeatRepresentsItsGroup(t *testing.T) {
	run := func(id, entity string, bits float64, open bool) Deviation {
		return Deviation{ID: id, EntityID: entity, Open: open, Step: "done", Channel: "run", Bits: bits}
	}
	all := []Deviation{run("replaced", "job:a", 20, false), run("other", "job:b", 12, true), run("current", "job:a", 13, true)}
	for range all {
		if g := GroupDeviations(all); len(g) != 1 || g[0].ID != "current" || g[0].Count != 3 {
			t.Errorf("%+v", g)
		}
		all = append(all[1:], all[0])
	}
}

func TestAStoppedEntityLeadsItsGroup(t *testing.T) {
	missing := func(entity, id string, bits float64) Deviation {
		return Deviation{EntityID: entity, CorrelationID: id, Open: true, Step: "s", Channel: "missing", Bits: bits}
	}
	all := []Deviation{missing("supplier:a", "order:1", 30), missing("supplier:b", "order:2", 10), missing("supplier:b", "order:3", 10), missing("supplier:c", "win:c", 11)}
	for n, want := range map[int]string{1: "supplier:a", 3: "supplier:b", 4: "supplier:c"} {
		if got := GroupDeviations(all[:n]); len(got) != 1 || got[0].EntityID != want {
			t.Errorf("%d deviations: %+v", n, got)
		}
	}
}

func TestAnEndedAlarmHidesNoOpenOne(t *testing.T) {
	at := time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)
	slow := Deviation{EntityID: "jobs:etl", CorrelationID: "win:", EndedAt: new(at.Add(time.Hour)),
		Step: "attempt", Channel: "run", At: at, Bits: 50}
	failing := Deviation{EntityID: "jobs:etl", CorrelationID: "win:", Open: true,
		Step: "attempt", Channel: "outcome", At: at.Add(2 * time.Hour), Bits: 20}
	for _, all := range [][]Deviation{{slow, failing}, {failing, slow}} {
		if groups := GroupDeviations(all); len(groups) != 1 || groups[0].Channel != "outcome" || !groups[0].Open {
			t.Errorf("the groups are %+v", groups)
		}
	}
}
