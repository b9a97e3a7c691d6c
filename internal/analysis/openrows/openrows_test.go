package openrows

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
)

func day(n int) time.Time { return time.Date(2026, 1, n, 0, 0, 0, 0, time.UTC) }

// parse reads a row such as "a3:10-14", which is order 3 of supplier a, from day 10 to day 14. An open row has no end.
func parse(text string) (r Row, end string) {
	name, days, _ := strings.Cut(text, ":")
	start, end, _ := strings.Cut(days, "-")
	n, _ := strconv.Atoi(start)
	return Row{ID: name, Entity: name[:1], Case: name, Start: day(n)}, end
}

// importAll imports each export, whose files are separated by "+", and returns the last update.
func importAll(keyed bool, exports ...string) (u Update) {
	var stored []string
	var list List
	for _, export := range exports {
		x := NewExport(keyed, day(365))
		var ended []string
		for file := range strings.SplitSeq(export, "+") {
			f := NewExport(keyed, day(365))
			for text := range strings.FieldsSeq(file) {
				r, end := parse(text)
				if n, err := strconv.Atoi(end); err == nil {
					f.AddEnded(r, r.ID, day(n))
					ended = append(ended, text)
				} else if end == "canceled" {
					f.AddCanceled(r.ID)
				} else {
					f.AddOpen(r)
				}
			}
			x.Merge(f)
		}
		from, needed := x.Since(&list)
		for _, text := range stored {
			r, end := parse(text)
			if n, _ := strconv.Atoi(end); needed && !day(n).Before(from) {
				x.AddStored(r, day(n))
			}
		}
		u, stored = x.Apply("erp", &list), slices.Compact(slices.Sorted(slices.Values(append(stored, ended...))))
		list = u.List
	}
	return u
}

// proves E-1: a row stays open until an export ends it, cancels it, or omits it while repeating the other rows of its period.
func TestLaterExports(t *testing.T) {
	const ended, open = "a1:1-5 a2:20-25 a3:40-45 a4:55-60 b1:2-6 b2:50-55 ", "a7:10 a8:30 b7:58 "
	const all = "a7:10 a8:30 b7:58"
	for name, tt := range map[string]struct {
		later   []string
		want    string // an ended row is followed by "!"
		changed bool
	}{
		"repeats":                       {[]string{ended + open}, all, false},
		"closes":                        {[]string{ended + "a7:10-61 a8:30 b7:58"}, "a7:10! a8:30 b7:58", true},
		"closes, and is repeated":       {[]string{"a7:10-61", "a7:10-61"}, "a8:30 b7:58", false},
		"closes, and reopens":           {[]string{"a7:10-61", ended + open}, "a8:30 b7:58", false},
		"changes a start":               {[]string{ended + "a7:59 a8:30 b7:58"}, "a8:30 b7:58 a7:59", true},
		"changes, alone":                {[]string{"a7:11"}, "a7:11 a8:30 b7:58", true},
		"cancels":                       {[]string{"a7:10-canceled"}, "a8:30 b7:58", true},
		"omits one":                     {[]string{ended + "a8:30 b7:58"}, "a8:30 b7:58", true},
		"omits all":                     {[]string{ended}, "", true},
		"omits, and lists again":        {[]string{ended, ended + open}, all, true},
		"has only open rows, and omits": {[]string{"a7:10 b7:58"}, "a7:10 b7:58", true},
		"has only new rows":             {[]string{"a5:58-61 a9:61"}, all + " a9:61", true},
		"has only changed rows":         {[]string{"a1:1-5 a5:58-61"}, all, true},
		"begins later":                  {[]string{"a3:40-45 a4:55-60 b2:50-55 b7:58"}, all, false},
		"has another supplier":          {[]string{"b1:2-6 b2:50-55 b7:58"}, all, false},
		"has another site":              {[]string{"a20:1-6 a21:50-60 a22:40"}, "a7:10 a8:30 a22:40 b7:58", true},
		"is an old one":                 {[]string{"a1:1-5 a2:20-25 a6:24"}, all, false},
		"comes in two files":            {[]string{ended + "+" + open}, all, false},
		"closes in its second file":     {[]string{ended + open + "+ a8:30-61"}, "a7:10 a8:30! b7:58", true},
	} {
		u := importAll(true, append([]string{ended + open}, tt.later...)...)
		var got []string
		for _, r := range u.List.Rows {
			got = append(got, fmt.Sprint(r.Case, ":", r.Start.YearDay(), map[bool]string{true: "!"}[r.Ended]))
		}
		if strings.Join(got, " ") != tt.want || u.Changed != tt.changed {
			t.Errorf("an export that %s: %q, changed: %v", name, got, u.Changed)
		}
	}
}

// Without a key, the lines of an order look alike, and the order is open while one of them is.
func TestLinesOfAnOrder(t *testing.T) {
	for later, open := range map[string]int{"a1:1-5 a1:1": 1, "a1:1-5 a1:1-6": 0} {
		if u := importAll(false, "a1:1-5 a1:1", later); len(u.List.Open()) != open {
			t.Errorf("%s: %+v", later, u.List.Rows)
		}
	}
}

// A long list is split into events that fit, and counts only once all have arrived.
func TestLongList(t *testing.T) {
	x := NewExport(true, day(365))
	for n := range 5000 {
		x.AddOpen(Row{ID: fmt.Sprint(n), Entity: "a:a", Case: fmt.Sprint("order:", n), Start: day(1 + n%300)})
	}
	list := x.Apply("erp", new(List)).List
	var events []*entropy.Event
	for _, text := range list.Events("a") {
		e := new(entropy.Event)
		if err := json.Unmarshal(text, e); err != nil || len(text) > analysis.MaxObservation {
			t.Fatal(len(text), err)
		}
		events = append(events, e)
	}
	var c Collector
	if len(events) < 3 || slices.ContainsFunc(slices.Delete(slices.Clone(events), 1, 2), c.Add) {
		t.Fatalf("a list of %d events is complete without one", len(events))
	}
	if slices.IndexFunc(events, c.Add) != len(events)-1 || c.Newest.ID != list.ID || !slices.Equal(c.Newest.Rows, list.Rows) {
		t.Errorf("%d of %d rows", len(c.Newest.Rows), len(list.Rows))
	}
}
