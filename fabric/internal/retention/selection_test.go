package retention

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// proves P-4 (retention): an array stays, however old it is, while some of its members have yet to be created.
func TestArrayWithUnmadeMembersStays(t *testing.T) {
	long, rules := time.Unix(1, 0), ruleSet{{RetentionRule: &service.RetentionRule{Jobs: entropy.Duration(time.Hour)}}}
	for _, canceled := range []*time.Time{nil, &long} {
		s := &selection{gone: map[int64]bool{}}
		s.judgeArray(journal.StoredArray{No: 1, Array: &jobs.Array{CreatedAt: long, Rest: &jobs.ArrayRest{Count: 5, CanceledAt: canceled}}}, rules, time.Now())
		if s.gone[1] != (canceled != nil) {
			t.Errorf("canceled at %v: selected is %t", canceled, s.gone[1])
		}
	}
}
