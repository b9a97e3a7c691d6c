package analysiscmd

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/when"
)

// This file detects tables whose rows have a start and an end, such as lists of orders.

var (
	deliveryNames = lazyregexp.New(`(?i)deliver(ed|y)|shipped|ship(ping|ment)?[._ -]?date|(^|(date|goods)[._ -]?)recei(ved|pt)|arriv|liefer(t|datum)|wareneingang`)
	supplierNames = lazyregexp.New(`(?i)^(supplier|vendor)([._ -]?(name|id|no|number|code))?$`)
	dateNames     = lazyregexp.New(`(?i)(^|[._ -])date([._ -]|$)`)
	failureWords  = lazyregexp.New(`(?i)^(fail(ed|ure)?|error|time(d)?[_ ]?out)$`)
	booleanWords  = lazyregexp.New(`(?i)^(true|false|yes|no|y|n)$`)
	plannedNames  = lazyregexp.New(`(?i)promis|schedul|requir|expect|estimat|planned|deadline|(^|[._ -])(due|eta$)`)
)

// isDelivery reports whether a column is named like the actual end of an order.
func isDelivery(name string) bool {
	return deliveryNames().MatchString(name) && !plannedNames().MatchString(name)
}

// isPlanned reports whether a field is named like a time at which something should happen. Actual times are preferred.
func (f *field) isPlanned() bool { return plannedNames().MatchString(f.Name) }

// hasDeliveries reports whether a column is named like the end of an order.
func (l *preview) hasDeliveries() bool {
	return slices.ContainsFunc(l.names, isDelivery)
}

// maxPlaceholders is how many different texts, such as "N/A" and "TBD", may stand for a missing time in one column.
const maxPlaceholders = 8

// dropPlaceholders makes the placeholders in a column of times count as empty cells.
func (f *field) dropPlaceholders() {
	if f.time == 0 || f.time == f.filled {
		return
	}
	g := *f
	g.seen, g.Examples, g.cells = map[string]int{}, nil, nil
	g.Values, g.filled, g.time, g.numbers, g.dates, g.clocks = 0, 0, 0, 0, 0, 0
	for row, cell := range f.cells {
		if !when.IsPlaceholder(cell) {
			g.add(cell, row)
		}
	}
	if g.isTime() && f.Values-g.Values <= maxPlaceholders {
		*f = g
	}
}

// longStep is the duration beyond which a step is dated by its end. An export lists an order once it has been delivered, so
// the order dates in tomorrow's export would lie far back in today's.
const longStep = 48 * time.Hour

// span checks whether the time column and a second time field hold the start and end of each step, that is, whether one
// of them is nearly always earlier. If so, their difference is used as the duration. Unless a flag chose the time or
// duration column, the start then becomes the time column, or the end if most steps exceed longStep.
func (l *preview) span(c *columns, second *field, given columns) {
	first := l.used("time")
	if first == nil || first.Name != c.time {
		return
	}
	firstStyle, secondStyle := first.style(), second.style()
	before, after, long := 0, 0, 0
	for row := range min(len(first.cells), len(second.cells)) {
		x, errX := firstStyle.Parse(first.cells[row])
		y, errY := secondStyle.Parse(second.cells[row])
		if errX == nil && errY == nil && x.Unix() != 0 && y.Unix() != 0 {
			before, after = before+boolToInt(y.Before(x)), after+boolToInt(y.After(x))
			long += boolToInt(y.Sub(x).Abs() > longStep)
		}
	}
	if given.duration == "" && 20*min(before, after) >= max(before, after) {
		return
	}
	second.Use, c.duration, c.from, c.to = "duration", second.Name, first.Name, second.Name
	if before > after || before+after == 0 { // if no row shows the order, the time is the end
		c.from, c.to = c.to, c.from
	}
	dated := c.from
	if 2*long > before+after {
		dated = c.to
		l.orders = l.used("case") == nil && (given.duration != "" || isDelivery(c.to) || 2*second.filled > first.filled)
	}
	if dated == second.Name && given.time == "" && given.duration == "" && (l.orders || second.filled >= first.filled) {
		first.Use, second.Use, c.time, c.duration = "duration", "time", second.Name, first.Name
	}
}

// isImpossibleEnd reports whether the end of an order can only be a placeholder, such as 1970-01-01 or 2099-12-31.
func isImpossibleEnd(end, now time.Time) bool {
	return end.Unix() == 0 || end.After(now.AddDate(1, 0, 0))
}

// isDatedByEnd reports whether the rows have a start and an end, and the end is the event's time.
func (c columns) isDatedByEnd() bool { return c.from != "" && c.to == c.time }

// isUnfinished reports whether the events are dated by their end, and rec has no end, as an open order or a draft does.
// A later export supplies the complete row.
func (c columns) isUnfinished(rec records.Record) bool {
	var row map[string]json.RawMessage
	if !c.isDatedByEnd() || json.Unmarshal(rec.Data, &row) != nil {
		return false
	}
	return row[c.to] != nil && when.IsPlaceholder(cellText(row[c.to]))
}

// isOrderStatus reports whether f tells how far an order has come, such as "billed" or "paid". That changes between exports, and
// the newest orders always differ from the older ones, so it would raise false alarms as a step or an outcome. A status such as
// "completed" is an outcome if some rows have failed, or if the rows do not end in a delivery and may thus be long jobs.
func (l *preview) isOrderStatus(c *columns, f *field) bool {
	return l.orders && statusNames().MatchString(f.Name) &&
		(f.verdicts() < 0.5 || isDelivery(c.to) && !slices.ContainsFunc(f.cells, failureWords().MatchString))
}

// areOrderLines reports whether the rows of a case, as l has detected it, are the lines of one order rather than its steps.
// The argument has the columns of the orders. Their lines may differ in a column such as the product, but share their start.
func (l *preview) areOrderLines(orders columns) bool {
	step, cases := l.used("step"), l.used("case")
	sharedStart := slices.ContainsFunc(l.Fields, func(f field) bool { return f.Name == orders.from && f.varies(cases) == 0 })
	otherID := !caseNames().MatchString(cases.Name) && caseNames().MatchString(orders.from)                     // such as the employee of an order
	labeled := slices.ContainsFunc(l.Fields, func(f field) bool { return f.isLabel() && f.varies(cases) == 1 }) // it may name steps
	if step != nil {
		return step.varies(cases) == 0
	}
	return !labeled || (sharedStart || otherID) && isDelivery(orders.to)
}

// isEmptyTime reports whether a field is named like a date, but no row has filled it in yet.
func (f *field) isEmptyTime() bool {
	text := strings.Join(f.Examples, "")
	dated := timeNames().MatchString(f.Name) || strings.HasSuffix(strings.ToLower(f.Name), "ed")
	return (dateNames().MatchString(f.Name) || isDelivery(f.Name) && dated) && f.Values <= 1 && when.IsPlaceholder(text) && !booleanWords().MatchString(text)
}

// checkTimes checks that the detected times are the only choice: at most a start and an end, both with values. Otherwise it refuses
// a file with a key, whose settings all later exports would inherit.
func (l *preview) checkTimes(c columns) error {
	var names []string
	empty := ""
	for i := range l.Fields {
		switch f := &l.Fields[i]; {
		case f.isPlanned():
		case f.isEmptyTime():
			names, empty = append(names, f.Name), f.Name
		case f.isTime() && (f.numbers < f.filled || timeNames().MatchString(f.Name)):
			names = append(names, f.Name)
		}
	}
	if c.key != "" && (len(names) > 2 || empty != "") {
		return cli.Usagef("%s: cannot tell which of these times to analyze: %s", l.File, strings.Join(names, ", ")).
			WithHint("name the columns, for lead times as --time END --duration START --entity SUPPLIER; later exports inherit them")
	}
	if isDelivery(empty) && !isDelivery(c.time) {
		l.doubt("no row has a time in %s; if these are open orders, name it with --time, and their start with --duration", empty)
	}
	return nil
}
