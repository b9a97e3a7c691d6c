package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// orderTable returns a table of 300 orders in March, with three steps each. The row argument is a template: ROW, ORDER,
// STEP and PLACED are replaced by values, and the text between braces is the layout of the step's time.
func orderTable(header, row string) string {
	text := header + "\n"
	for i := range 900 {
		placed := time.Date(2025, 3, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(i/3) * 2 * time.Hour)
		before, rest, _ := strings.Cut(row, "{")
		layout, after, _ := strings.Cut(rest, "}")
		line := before + placed.Add(time.Duration(i%3)*10*time.Minute).Format(layout) + after + "\n"
		text += strings.NewReplacer("ROW", fmt.Sprint(i), "ORDER", fmt.Sprint("A", i/3), "STEP", []string{"received", "packed", "shipped"}[i%3], "PLACED", placed.Format(time.DateTime)).Replace(line)
	}
	return text
}

// `entropy surprise` prints which CSV columns it took for the time, the step and the case ID. If a guess is doubtful or
// rows were skipped, it must not report "no anomalies".
func TestColumnGuesses(t *testing.T) {
	testenv.Integration(t)
	const iso = "{2006-01-02 15:04:05}"
	for _, tt := range []struct {
		header, row, flags, note string
		clear                    bool
	}{
		{"order_id,status,timestamp,created_at", "ORDER,STEP," + iso + ",PLACED", "", "time = timestamp, step = status, case = order_id, entity = none", true},
		{"order_id,status,date,seen", "ORDER,STEP,PLACED," + iso, "", "time = seen,", true},
		{"id,order,status,date,time", "ROW,ORDER,STEP,{2006-01-02,15:04:05}", "", "time = {date} {time}, step = status, case = order,", true},
		{"Action,case:concept:name,concept:name,time:timestamp", "STEP,ORDER,STEP," + iso, "", "step = concept:name, case = case:concept:name", true},
		{"Case ID,Activity,Timestamp", "ORDER,STEP,{1/2/2006 15:04}", "", "dates have the month first", true},
		{"order_id,status,timestamp,tags,more", "ORDER,STEP," + iso + ",red;large,a;b;c", "", "case = order_id", true},
		{"order_id#status#timestamp", "ORDER#STEP#" + iso, "--separator #", "case = order_id", true},
		{"a,b,c", "ORDER,STEP," + iso, "", "--time-column c --entity-column FIELD --case-column FIELD --step-column FIELD", false},
		{"a,b,c", "ORDER,STEP," + iso, "--case-column a --step-column b", "time = c, step = b, case = a", true},
		{"order_id,status,timestamp", "ORDER,STEP,{2006-01-02}", "", "timestamp does not change within a case", false},
		{"order_id,status,timestamp\nA0,lost,never", "ORDER,STEP," + iso, "", "1 of 901 records were skipped", false},
	} {
		b := newBench(t)
		b.app.Now = func() time.Time { return time.Date(2025, 6, 1, 0, 0, 0, 0, time.UTC) }
		code := b.run(append([]string{"surprise", "--events", writeFile(t, "orders.csv", orderTable(tt.header, tt.row))}, strings.Fields(tt.flags)...)...)
		allClear := strings.Contains(b.stdout.String(), "no anomalies in 900 events")
		if allClear != tt.clear || (code == exitOK) != tt.clear || !strings.Contains(b.stderr.String(), tt.note) {
			t.Errorf("%s %s: exit %d, want %q:\n%s%s", tt.header, tt.flags, code, tt.note, b.stdout.String(), b.stderr.String())
		}
	}
}
