package notices

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const outageInterval = 15 * time.Second

// outage is a period in which the control plane cannot write to its journal, as when a pair without a witness has lost
// its standby. Notifications are normally journaled as actions, so the alarm about an outage must be sent directly.
type outage struct {
	id   string          // "" while there is no outage
	told map[string]bool // the targets that have been notified
}

func (n *Notifier) watchOutages(ctx context.Context) {
	for o := new(outage); retry.Sleep(ctx, outageInterval) == nil; {
		n.reportOutage(ctx, o, n.conf.Ready())
	}
}

// reportOutage notifies each target once of an outage that has lasted for two consecutive calls, and once of its end.
func (n *Notifier) reportOutage(ctx context.Context, o *outage, cause error) {
	if cause != nil && o.id == "" {
		*o = outage{entropy.NewID(), make(map[string]bool)}
		return
	}
	text, kind := "Resolved: the control plane records changes again", string(resolved)
	if e := entropy.AsError(cause); e != nil {
		text, kind = oneLine("Alarm: "+alarms.Line(service.Alarm{Text: e.Message, Hint: e.Hint}), maxAlarm), "outage"
	}
	for name, t := range n.targets {
		if !t.Alarms || !t.Serves("") || o.told[name] == (cause != nil) {
			continue
		}
		m := message{command: CommandAlarm, cause: name + "\x00" + o.id + kind}
		task := &executor.Task{Order: actions.ActionOrder{ActionID: m.id()}, Log: n.conf.Logger}
		limited, cancel := context.WithTimeout(ctx, time.Minute) // do not delay the other targets
		_, err := n.sender.Send(limited, task, name, text, map[string]any{"kind": kind})
		cancel()
		switch {
		case err != nil && ctx.Err() == nil:
			n.conf.Logger.Warn("cannot send a message about an outage; retrying", "target", name, "error", err)
		case err == nil && cause != nil:
			o.told[name] = true
		case err == nil:
			delete(o.told, name)
		}
	}
	if cause == nil && len(o.told) == 0 {
		*o = outage{}
	}
}
