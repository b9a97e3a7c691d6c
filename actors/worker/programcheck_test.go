package worker

import (
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestProgramCheckCoversOnlyEqualGrants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c programCheck
		grant := func(array entropy.JobID, program string) *jobs.Assignment {
			return &jobs.Assignment{Grant: jobs.Grant{Slots: 1}, Spec: entropy.JobSpec{Command: []string{program}, Array: &entropy.ArrayMember{Of: array}}}
		}
		checked := func(a *jobs.Assignment) bool {
			return errors.Is(c.do(a, func() error { return fs.ErrNotExist }), fs.ErrNotExist)
		}
		if err := c.do(grant("a", "true"), func() error { return nil }); err != nil || checked(grant("a", "true")) {
			t.Errorf("an equal grant was checked again, or the first failed: %v", err)
		}
		for _, other := range []*jobs.Assignment{grant("a", "false"), grant("a", "false"), grant("b", "true"), {Spec: grant("a", "true").Spec}} {
			if !checked(other) {
				t.Errorf("%+v was not checked", other)
			}
		}
		if <-time.After(programCheckAge); !checked(grant("a", "true")) {
			t.Error("the check did not expire")
		}
	})
}
