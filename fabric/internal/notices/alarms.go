package notices

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

const (
	cursor       = "notices" // name of the ledger cursor
	pollInterval = 15 * time.Second
	// alarmsPerHour limits the alarms per target and category. One further message reports that the limit was reached.
	alarmsPerHour = 30
	// maxAlarmAge is the age beyond which an alarm is not sent, so that importing old events causes no notifications.
	maxAlarmAge = 24 * time.Hour
	maxAlarm    = 2800 // maximum length of an alarm's text, in characters
	// bootTime is how long workers have to return after the control plane's start, as when a lab was off for the holidays.
	bootTime = 10 * time.Minute
)

func (n *Notifier) wantsAlarms() bool { return len(n.incidents) > 0 }

// placeCursor sets the position from which the notifier reads the ledger. On first use that is the end, so that old
// alarms are not sent.
func (n *Notifier) placeCursor(ctx context.Context) error {
	row, err := n.conf.Ledger.Cursor(ctx, cursor)
	if err != nil || row > 0 {
		return err
	}
	if row, err = n.conf.Ledger.Last(ctx); err != nil || row == 0 {
		return err
	}
	return n.conf.Ledger.SetCursor(ctx, cursor, row)
}

// followAlarms sends notifications when the analyzer's alarms open or end, and about remedies and failovers.
func (n *Notifier) followAlarms(ctx context.Context) {
	f := ledger.Follower{Source: n.conf.Ledger, Name: cursor, Logger: n.conf.Logger, Types: described,
		Handle: func(ctx context.Context, rows []entropy.LedgerEntry) error {
			now := time.Now()
			for i := range rows {
				if err := n.alarm(ctx, describeRow(&rows[i], now), now); err != nil {
					return err
				}
			}
			return n.sendIncidents(ctx, now)
		}}
	if err := f.Run(ctx); err != nil {
		n.conf.Logger.Error("alarms are no longer sent", "error", err)
	}
}

// sendStatus sends each alarm in status once a day, except those that followAlarms sends. Two kinds can be sent more
// often. The alarm that a failover would not work is sent whenever it recurs, so that a brief problem cannot mask a
// later one. The fault of a worker or GPU is sent again if it recurs with a different reason. See also makeWeekly.
func (n *Notifier) sendStatus(ctx context.Context, status *entropy.Status, now time.Time) (err error) {
	day := now.UTC().Format(time.DateOnly)
	if status.Failover != nil && status.Failover.Ready {
		n.readyAt = now
	}
	lasting := n.faults
	n.faults = make(map[string]string)
	for _, a := range alarms.Of(status) {
		key := alarms.Key(a)
		if a.Kind == alarms.Unfit || a.Kind == alarms.GPUFault {
			n.faults[key] = cmp.Or(lasting[key], alarms.TextKey(a))
			key += n.faults[key]
		}
		if a.Kind == alarms.Failover {
			if n.faults[key] = a.Text; n.readyAt.IsZero() && lasting[key] == "" {
				continue // the pair may be forming, so wait for the next poll
			}
			key += fmt.Sprint(n.readyAt.UnixMilli())
		}
		m := &alarm{kind: "status", text: "Alarm: " + alarms.Line(a), cause: day + "\x00" + key, former: day + alarms.TextKey(a)}
		switch worker, _, _ := strings.Cut(a.Subject, "/"); a.Kind {
		case alarms.Failing, alarms.Slow, alarms.Fast, alarms.Stuck, alarms.SourceSilent, alarms.Restricted:
			continue
		case alarms.Braked:
			n.noteBrake(a, now)
			continue
		case alarms.WorkerMissing, alarms.GPUMissing, alarms.UnknownJob:
			if a.Kind == alarms.WorkerMissing && now.Sub(status.StartedAt) < bootTime {
				continue
			}
			n.makeWeekly(m, a, status, now)
		case alarms.TargetFailing:
			m.except = a.Subject
		case alarms.Unfit, alarms.Refusing, alarms.Hanging:
			m.rule.Topics = []string{topicFit(worker)}
		}
		err = errors.Join(err, n.alarm(ctx, m, now))
	}
	return err
}

// makeWeekly changes m, the message about something that is missing, so that it is repeated weekly instead of daily.
// All missing workers share a message, which is also sent whenever another goes missing. The unknown jobs of one
// tenant on one worker share one too; theirs also goes to that tenant's targets.
func (n *Notifier) makeWeekly(m *alarm, a entropy.Alarm, status *entropy.Status, now time.Time) {
	about := a.Text
	if parts := strings.Split(a.Subject, "/"); a.Kind == alarms.UnknownJob && len(parts) > 2 {
		about, m.tenant = parts[0]+"/"+parts[1], parts[1]
		m.text += "; entropy status shows any others"
	}
	if a.Kind == alarms.WorkerMissing {
		if !slices.Contains(n.missing, a.Text) {
			n.missing = missingWorkerTexts(status)
		}
		about = strings.Join(n.missing, "\n")
		m.text += otherMissingWorkers(status, a.Subject)
	}
	year, week := now.UTC().ISOWeek()
	m.cause, m.former = fmt.Sprint(year, week, a.Kind, about), ""
}

func missingWorkerTexts(status *entropy.Status) (texts []string) {
	for _, a := range alarms.Of(status) {
		if a.Kind == alarms.WorkerMissing {
			texts = append(texts, a.Text)
		}
	}
	return texts
}

func otherMissingWorkers(status *entropy.Status, except string) string {
	var names []string
	for _, a := range alarms.Of(status) {
		if a.Kind == alarms.WorkerMissing && a.Subject != except {
			names = append(names, cmp.Or(a.Subject, "and more"))
		}
	}
	if names == nil {
		return ""
	}
	return "; also missing: " + strings.Join(names, ", ")
}

// pollAlarms periodically sends the status's alarms, alarms about lost workers, and incident messages that have become due.
// It also saves the incidents.
func (n *Notifier) pollAlarms(ctx context.Context) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	save := func() {
		if err := n.saveIncidents(context.WithoutCancel(ctx)); err != nil {
			n.conf.Logger.Warn("cannot save the open incidents", "error", err)
		}
	}
	defer save()
	for {
		save()
		select {
		case <-ctx.Done():
			return
		case <-n.announced:
			continue
		case <-ticker.C:
		}
		now := time.Now()
		if workers, err := n.conf.Service.Workers(ctx); err == nil {
			n.trackLosses(ctx, workers, now)
		}
		status, _ := n.conf.Service.Status(ctx) // on error, the status is empty until the next round
		err := errors.Join(n.sendStatus(ctx, &status, now), n.sendIncidents(ctx, now))
		if err != nil && ctx.Err() == nil {
			n.conf.Logger.Warn("cannot request the notification of an alarm; retrying", "error", err)
		}
	}
}

// requestAlarm requests an action that sends an alarm to a target, unless the alarm was already sent or the target has
// reached its rate limit.
func (n *Notifier) requestAlarm(ctx context.Context, target string, a *alarm, now time.Time) error {
	if n.sent(ctx, target, a.cause) || a.former != "" && n.sent(ctx, target, a.former) {
		return nil
	}
	fields := make(map[string]any)
	if maps.Copy(fields, a.fields); a.tenant != "" {
		fields["tenant"] = a.tenant
	}
	fields["kind"] = a.kind
	m := &message{command: CommandAlarm, cause: target + "\x00" + a.cause, args: map[string]any{"to": target, "text": oneLine(a.text, maxAlarm), "fields": fields}}
	budget := target + "\x00" + a.budget()
	n.recent[budget] = slices.DeleteFunc(n.recent[budget], func(at time.Time) bool { return now.Sub(at) > time.Hour })
	switch {
	case a.kind == "resolved":
	case len(n.recent[budget]) >= alarmsPerHour:
		m.cause = target + "\x00limit " + a.budget() + now.UTC().Truncate(time.Hour).String()
		m.args["text"] = fmt.Sprintf(
			"More than %d alarms about %s were raised within an hour; further ones are not sent. See entropy status and entropy surprise.", alarmsPerHour, a.budget())
		m.args["fields"] = map[string]any{"kind": "limit"}
	default:
		err := n.request(ctx, m)
		if err == nil {
			n.recent[budget] = append(n.recent[budget], now)
		}
		return err
	}
	return n.request(ctx, m)
}

// sent reports whether a notification for the alarm with the given cause was already requested for the target.
func (n *Notifier) sent(ctx context.Context, target, cause string) bool {
	return n.requested(ctx, &message{command: CommandAlarm, cause: target + "\x00" + cause})
}

func (n *Notifier) sendAlarm(ctx context.Context, t *executor.Task) (any, error) {
	var args struct {
		To     string         `json:"to"`
		Text   string         `json:"text"`
		Fields map[string]any `json:"fields"`
	}
	if err := t.Args(&args); err != nil {
		return nil, err
	}
	if job, ok := args.Fields["example"].(string); ok {
		args.Text += n.quoteError(ctx, t, entropy.JobID(job), entropy.WorkerID(fmt.Sprint(args.Fields["worker"])))
	}
	if _, known := n.targets[args.To]; !known || strings.TrimSpace(args.Text) == "" {
		return n.sender.Send(ctx, t, args.To, args.Text, args.Fields) // Send defaults to the only target, or reports the error
	}
	return n.mail.post(ctx, address{target: args.To, alarms: true}, &letter{task: t, summary: args.Text,
		compose: func(context.Context) (string, map[string]any, error) { return args.Text, args.Fields, nil }})
}

// quoteError returns the error output of a job's attempt on the given worker, or "". It does so only for actions that
// the notifier itself requested, so that a user cannot send another user's output to a target.
func (n *Notifier) quoteError(ctx context.Context, t *executor.Task, id entropy.JobID, worker entropy.WorkerID) string {
	if action, err := n.conf.Service.Action(ctx, t.Order.ActionID); err != nil || action.Principal != principal.String() {
		return ""
	}
	j, err := n.conf.Service.Job(ctx, id)
	if err != nil {
		return ""
	}
	secrets, complete := n.secretsOf(j)
	for i := range j.Attempts {
		a := &j.Attempts[i]
		if !complete || a.WorkerID != worker || a.End == "" {
			continue
		}
		text := "\nJob " + oneLine(jobName(j), 100) + ": " + oneLine(builtin.Redact(a.Message, secrets...), maxCause)
		for _, stream := range []string{"stderr", "stdout"} { // sbatch merges stderr into stdout
			chunk, err := n.conf.Service.Log(ctx, entropy.LogQuery{JobID: id, Attempt: a.Number, Stream: stream, Offset: -tailBytes, Limit: tailBytes})
			if lines := tail(string(chunk.Data), secrets); err == nil && lines != "" {
				return text + "\n" + oneLine(lines[strings.LastIndexByte(lines, '\n')+1:], maxCause)
			}
		}
		return text
	}
	return ""
}
