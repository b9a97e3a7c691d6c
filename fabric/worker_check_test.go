package fabric_test

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/fabric"
)

func TestAWorkerGetsOneTestJob(t *testing.T) {
	t.Parallel()
	c, _ := startControl(t, fabric.ControlConfig{DataDir: t.TempDir(), LeaseTTL: time.Hour})
	ctx, key := t.Context(), workerKey(t, "a")
	worker := dialWorker(t, c.URL(), secret(t, c, fabric.WorkerTokenFile), key)
	r := jobs.Registration{Nonce: entropy.NewID(), KeyHash: identity.Hash(key), BootID: "boot", SpoolID: "spool", Hostname: "a", Slots: 1}
	if _, err := worker.CheckWorker(ctx, r.Host()); entropy.ErrorCode(err) != entropy.CodeUnauthorized {
		t.Fatalf("before it has joined: %v", err)
	}
	if _, err := worker.Register(ctx, r); err != nil {
		t.Fatal(err)
	}
	if _, err := worker.CheckWorker(ctx, jobs.WorkerHost{Hostname: "a", BootID: "clone"}); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Fatalf("from a clone with the same host name: %v", err)
	}
	for range 3 {
		if x, err := worker.CheckWorker(ctx, r.Host()); err != nil || x.State != entropy.Pending {
			t.Fatalf("%+v, %v", x, err)
		}
	}
	page, err := adminOf(t, c).Jobs(ctx, entropy.JobFilter{})
	if err != nil || len(page.Jobs) != 1 || page.Jobs[0].Spec.Require[jobs.LabelWorker] != "a" {
		t.Fatalf("want one job for worker a, got %+v, %v", page, err)
	}
}
