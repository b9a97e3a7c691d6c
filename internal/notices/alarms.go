package notices

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

const (
	cursor       = "notices" // in the ledger
	pollInterval = 15 * time.Second
	// alarmsPerHour bounds the alarms that one target gets; one more message says that the limit was reached.
	alarmsPerHour = 30
	// maxAlarmAge keeps imported history from being sent.
	maxAlarmAge = 24 * time.Hour
	maxAlarm    = 2000 // characters
)

func (n *Notifier) wantsAlarms() bool {
	for _, t := range n.targets {
		if t.Alarms {
			return true
		}
	}
	return false
}

// placeCursor makes a new follower begin at the end of the ledger, and drops one that is no longer needed.
func (n *Notifier) placeCursor(ctx context.Context) error {
	if !n.wantsAlarms() {
		return n.conf.Ledger.Forget(ctx, cursor)
	}
	row, err := n.conf.Ledger.Cursor(ctx, cursor)
	if err != nil || row > 0 {
		return err
	}
	if row, err = n.conf.Ledger.Last(ctx); err != nil || row == 0 {
		return err
	}
	return n.conf.Ledger.SetCursor(ctx, cursor, row)
}

// followAlarms sends the analyzer's alarms, and the remedies and returns of workers.
func (n *Notifier) followAlarms(ctx context.Context) {
	f := ledger.Follower{Source: n.conf.Ledger, Name: cursor, Types: []string{entropy.EntropyDeviation, entropy.WorkerUnrestricted, entropy.WorkerRestricted}, Logger: n.conf.Logger,
		Handle: func(ctx context.Context, rows []entropy.LedgerEntry) error {
			for i := range rows {
				var e entropy.Event
				if json.Unmarshal(rows[i].Event, &e) != nil || e.Source.System != "entropy" || time.Since(e.TS) > maxAlarmAge {
					continue
				}
				if cause, tenant, text := describe(&e); text != "" {
					if err := n.alarm(ctx, cause, tenant, text); err != nil {
						return err
					}
				}
			}
			return nil
		}}
	if err := f.Run(ctx); err != nil {
		n.conf.Logger.Error("alarms are no longer sent", "error", err)
	}
}

// describe returns the message about an event, or no text if it is not worth one.
func describe(e *entropy.Event) (cause, tenant, text string) {
	if e.Type == entropy.EntropyDeviation {
		var d entropy.DeviationAttrs
		if json.Unmarshal(e.Attrs, &d) != nil || !d.Bounded || d.Muted {
			return "", "", ""
		}
		if entropy.IsPeerChannel(d.Channel) { // it is raised again while it has no remedy
			return e.CorrelationID + d.Channel + e.Tags["assignment"], e.Tags["tenant"],
				fmt.Sprintf("Alarm: %s is %s (tenant %s): %s", strings.Replace(e.EntityID, ":", " ", 1), d.Channel, e.Tags["tenant"], strings.Join(d.Why, "; "))
		}
		return e.ID, "", fmt.Sprintf("Alarm: anomaly in %s, step %s (%s): %s", e.EntityID, d.Step, d.Channel, strings.Join(d.Why, "; "))
	}
	w, err := entropy.DecodeWorkerEvent(*e)
	r := w.Attrs.Restriction
	if err != nil || r == nil {
		return "", "", ""
	}
	_, name := entropy.SplitEntity(e.EntityID)
	cause = fmt.Sprint(e.Type, name, r.Kind, r.Tenant, r.Since.UnixMilli()) // the same for all its trials
	if e.Type == entropy.WorkerUnrestricted {
		return cause, r.Tenant, fmt.Sprintf("Worker %s is no longer %s for tenant %s: %s", name, r.Kind, r.Tenant, r.Reason)
	}
	return cause, r.Tenant, fmt.Sprintf("Remedy: worker %s is %s", name, r.Describe(e.TS))
}

var (
	// amounts are the parts of an alarm that change while it lasts, unlike the digits in a name.
	amounts = regexp.MustCompile(`(^|[\s(])\d\S*`)
	// followed matches the alarms of the status that followAlarms sends.
	followed = regexp.MustCompile(`^(worker \S+ is (failing|slow|quarantined) for tenant |job \S+ is stuck: |\d+ more jobs are stuck)`)
)

// pollAlarms sends lost workers once, and each alarm of the status once a day while it lasts.
func (n *Notifier) pollAlarms(ctx context.Context) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		status, _ := n.conf.Service.Status(ctx) // an error leaves both empty until the next round
		workers, _ := n.conf.Service.Workers(ctx)
		var err error
		for _, text := range slices.DeleteFunc(status.Alarms, followed.MatchString) {
			err = errors.Join(err, n.alarm(ctx, time.Now().UTC().Format(time.DateOnly)+amounts.ReplaceAllString(text, " "), "", "Alarm: "+text))
		}
		for i := range workers {
			if w := &workers[i]; w.State == entropy.WorkerLost && w.LostAt != nil && time.Since(*w.LostAt) < maxAlarmAge {
				err = errors.Join(err, n.alarm(ctx, fmt.Sprint(w.ID, " lost ", w.LostAt.UnixMilli()), "", fmt.Sprintf("Alarm: worker %s is lost: %s", w.ID, w.Reason)))
			}
		}
		if err != nil && ctx.Err() == nil {
			n.conf.Logger.Warn("cannot request the notification of an alarm; retrying", "error", err)
		}
	}
}

// alarm requests a message for each target that takes the alarms of a tenant. A target that is
// limited to some tenants gets no alarm about the whole cluster, which may name others' jobs.
func (n *Notifier) alarm(ctx context.Context, cause, tenant, text string) error {
	for name, t := range n.targets {
		m := &message{command: CommandAlarm, cause: name + "\x00" + cause, args: map[string]any{"to": name, "text": oneLine(text, maxAlarm)}}
		if !t.Alarms || !t.Serves(tenant) || n.requested(ctx, m) {
			continue
		}
		if now := time.Now(); !n.admit(name, now) {
			m.cause = name + "\x00limit " + now.UTC().Truncate(time.Hour).String()
			m.args["text"] = fmt.Sprintf("More than %d alarms were raised within an hour; further ones are not sent. See entropy status and entropy surprise.", alarmsPerHour)
		}
		if err := n.request(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

func (n *Notifier) admit(target string, now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.recent[target] = slices.DeleteFunc(n.recent[target], func(at time.Time) bool { return now.Sub(at) > time.Hour })
	if len(n.recent[target]) >= alarmsPerHour {
		return false
	}
	n.recent[target] = append(n.recent[target], now)
	return true
}

func (n *Notifier) sendAlarm(ctx context.Context, t *executor.Task) (any, error) {
	var args struct {
		To   string `json:"to"`
		Text string `json:"text"`
	}
	if err := t.Args(&args); err != nil {
		return nil, err
	}
	return n.sender.Send(ctx, t, args.To, args.Text, nil)
}
