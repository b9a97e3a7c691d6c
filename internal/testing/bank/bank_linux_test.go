package bank

import (
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func TestBank(t *testing.T) {
	testenv.Release(t, "storms")
	newGoBank(t).run(100, 10_000, 200)
}

func TestSmallBank(t *testing.T) {
	testenv.Integration(t)
	newGoBank(t).run(12, 400, 16)
}

func TestPythonBank(t *testing.T) {
	testenv.Release(t, "storms")
	newPythonBank(t).run(10, 700, 8)
}

func (b *bank) run(size, count, tellers int) {
	faults := []func(){b.killWorkers, b.killControl, b.outage, b.badDeploy, b.killAll, b.restore, b.addStandby, b.failOver}
	for i, fault := range faults {
		faults[i] = b.amidCrowd(fault)
	}
	Trial{Accounts: size, Transfers: count, Tellers: tellers, NewTeller: b.restorableTeller, Prepare: b.gatherCrowd, Faults: faults}.Run(b.t)
	b.verify()
}
