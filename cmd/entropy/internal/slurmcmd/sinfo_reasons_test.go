package slurmcmd

import (
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestSinfoListsQuarantinesAndFaultyGPUs(t *testing.T) {
	selects, err := (&sinfo{reasons: true}).selector()
	if err != nil {
		t.Fatal(err)
	}
	for want, w := range map[string]jobs.Worker{
		"none":                {Devices: []jobs.Device{{Fault: "resumed", Trusted: "resumed"}}},
		"GPU 1: gone":         {Devices: []jobs.Device{{}, {Index: 1, Lost: true, Fault: "gone"}}},
		"quarantined for lab": {Restrictions: []entropy.Restriction{{Kind: jobs.RestrictQuarantined, Tenant: "lab"}}},
	} {
		w.State = jobs.WorkerAlive
		if n := (&node{WorkerInfo: &entropy.WorkerInfo{Worker: w}}); n.reason() != want || selects(n) != (want != "none") {
			t.Errorf("reason %q, want %q; listed: %t", n.reason(), want, selects(n))
		}
	}
}
