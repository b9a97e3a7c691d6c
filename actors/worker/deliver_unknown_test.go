package worker

import (
	"context"
	"os"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestAnUnknownResultIsKeptUntilItsDirectoryIsRemoved(t *testing.T) {
	virtually(t, func(t *testing.T, f *fabric) {
		service := overruling{f, map[entropy.JobID][]jobs.Verdict{"lost": {jobs.VerdictNotFound}}}
		n := f.startNode(Config{Service: service, Slots: 1, Handlers: map[string]Handler{
			"plain": func(context.Context, *Run) (any, error) { return "ok", nil }}})
		f.submit("lost", entropy.JobSpec{Handler: "plain"})
		f.await(t, "a parked result", func() bool { return n.Stats().Parked == 1 })
		pass(2 * tendInterval)
		if problem := n.contactError.Load(); problem != "" {
			t.Errorf("heartbeats fail: %v", problem)
		}
		j := n.unknown.Report()[0]
		if result, err := os.ReadFile(j.Directory + "/result.json"); string(result) != `"ok"` || j.Tenant != jobs.DefaultTenant {
			t.Errorf("%+v has the result %s, %v", j, result, err)
		}
		if err := os.RemoveAll(j.Directory); err != nil {
			t.Fatal(err)
		}
		f.await(t, "its removal", func() bool { return n.Stats().Spooled == 0 && len(n.unknown.Report()) == 0 })
	})
}
