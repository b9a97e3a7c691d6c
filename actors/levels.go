package actors

import (
	"cmp"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// tooOldAlarm returns one alarm for all live workers whose release is too old for new jobs, or none.
func tooOldAlarm(workers []entropy.WorkerInfo) []service.Alarm {
	var old []string
	for i := range workers {
		if w := &workers[i]; w.State == jobs.WorkerAlive && w.TooOld() {
			old = append(old, string(w.ID)+human.InBrackets(cmp.Or(w.AgentVersion, "a Go program")))
		}
	}
	if len(old) == 0 {
		return nil
	}
	a := alarms.New(alarms.WorkersTooOld, "",
		"some workers get no new jobs, because they or their supervisors are over one release behind: %s", human.Some(old, 10))
	a.Hint = alarms.UpgradeWorker
	return []service.Alarm{a}
}

// errTooOld refuses a request that a worker of an unsupported release might misread.
func errTooOld(w entropy.WorkerID, request string) error {
	return entropy.Errorf(entropy.CodeInvalid, "the release of worker %s is too old to %s", w, request).WithHint("%s", alarms.UpgradeWorker)
}
