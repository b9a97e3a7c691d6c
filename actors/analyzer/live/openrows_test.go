package live

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/openrows"
)

// proves E-5: the alarms about overdue rows follow the lists, however long the analyzer was down in between. An adopted row stays quiet.
func TestOverdueRowsOutlastRestarts(t *testing.T) {
	s := newSite(t)
	for n := range 40 {
		e := step("erp", "supplier:a", "event", "", day0.AddDate(0, 0, n-40))
		e.Attrs = fmt.Appendf(nil, `{"latency_sec":%d}`, 86400*(4+n%4))
		s.put(t, s.now(), e)
	}
	for i, tt := range []struct{ listed, want string }{{"1 2", "1 2"}, {"1 2", "1 2"}, {"2", "2"}, {"1 2", "1 2"}, {"adopt", ""}, {"1 2 3", "3"}, {"", ""}} {
		s.clock.Add(int64(2 * night.Seconds())) // the earlier lists are too old for the replay
		s.restart()
		list := openrows.List{ID: fmt.Sprint("list", i), Source: "erp", At: s.now()}
		for name := range strings.FieldsSeq(tt.listed) {
			list.Rows = append(list.Rows, openrows.Row{Entity: "supplier:a", Step: "event", Case: name, Start: day0.AddDate(0, 0, -18)})
		}
		var v entropy.Event
		err := json.Unmarshal(list.Events("supplier")[0], &v)
		if tt.listed == "adopt" {
			err = s.w.Adopt(t.Context(), "supplier:a", "event", "")
		} else {
			s.put(t, s.now(), v)
		}
		s.settle()
		found, listErr := s.w.Deviations(t.Context(), entropy.DeviationFilter{Open: true})
		var open []string
		for _, d := range found {
			if d.CaseID() != "" {
				open = append(open, d.CaseID())
			}
		}
		if slices.Sort(open); err != nil || listErr != nil || strings.Join(open, " ") != tt.want {
			t.Fatalf("list %d: %q are open: %v, %v", i, open, err, listErr)
		}
	}
	raised := 0
	for _, v := range s.all(t, analysis.EntropyDeviation) {
		if v.Tags[openRowsTag] != "" {
			raised++
		}
	}
	if raised != 4 {
		t.Errorf("%d alarms were raised, want 4", raised)
	}
}
