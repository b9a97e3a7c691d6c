package fabric

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// addFailover adds to st whether a failover to the standby would work now, and raises an alarm if it would not.
func (c *Control) addFailover(ctx context.Context, st *entropy.Status) {
	if c.cfg.pair != nil {
		st.Failover = c.cfg.pair.plane.Status()
	}
	if f := st.Failover; f != nil && f.Ready {
		if f.Problem = c.strandedWorkers(ctx); f.Problem != "" {
			f.Ready, f.Reason = false, replica.ReasonWorkers
		}
	}
	if st.Failover == nil && c.cfg.AllowStandby {
		st.Failover = c.follower.status()
	}
	if f := st.Failover; f != nil && f.Ready && c.lacksBusPort() {
		f.Ready, f.Reason = false, replica.ReasonPrimary
		f.Problem = "port " + defaultBusPort + " was taken on this control plane's host, so NATS clients do not find it; free the port, and restart it"
	}
	if st.Failover != nil && !st.Failover.Ready {
		alarms.Add(st, alarms.New(alarms.Failover, "", "a failover would not work now: %s", st.Failover.Problem))
	}
}

// lacksBusPort reports whether the embedded NATS server had to move from its default port.
func (c *Control) lacksBusPort() bool {
	url := c.BusURL()
	return url != "" && c.cfg.Bus.URL == "" && c.cfg.Bus.Listen == "" && isFixed(":"+defaultBusPort) && !strings.HasSuffix(url, ":"+defaultBusPort)
}

// strandedWorkers describes the live workers that might not reconnect after a failover of the pair. It returns "" if
// there are none.
func (c *Control) strandedWorkers(ctx context.Context) string {
	workers, err := c.system.Workers(ctx)
	if err != nil {
		return "cannot list the workers: " + err.Error()
	}
	names := make(map[string][]string) // worker names, by the reason why they might not reconnect
	for i := range workers {
		w := &workers[i]
		if why := c.server.FailoverObstacle(w); why != "" && w.State == jobs.WorkerAlive {
			names[why] = append(names[why], string(w.ID))
		}
	}
	var problems []string
	for _, why := range slices.Sorted(maps.Keys(names)) {
		problems = append(problems, fmt.Sprintf("%s might not follow (%s): %s", human.Count(len(names[why]), "worker"), human.Some(names[why], 5), why))
	}
	return strings.Join(problems, "; ")
}

// keptAlarms returns an alarm for each saved copy of a data directory, on this host or the standby's. A host saves such
// a copy when it has data that the serving control plane lacks. The alarm lasts until an operator removes the copy.
func (c *Control) keptAlarms() (all []service.Alarm) {
	theirs := c.follower.kept()
	if c.cfg.pair != nil {
		theirs = slices.Concat(theirs, c.cfg.pair.plane.Kept())
	}
	for _, path := range theirs {
		all = append(all, alarms.New(alarms.DataKept, path, "%s", replica.KeptText("the standby's host", path)))
	}
	for _, path := range c.cfg.replica().Kept() {
		all = append(all, alarms.New(alarms.DataKept, path, "%s", replica.KeptText("this control plane's host", path)))
	}
	return all
}
