package notices

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/internal/format/jobnotes"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// A notification quotes the end of a job's stdout and stderr. It reads the last tailBytes bytes of each, and keeps at
// most tailLines lines and tailRunes characters.
const (
	tailLines = 10
	tailRunes = 1200
	tailBytes = 8 << 10
	maxCause  = 500 // characters
)

// sendJob sends the notification about a job. It takes the target from the job, not from the request, so that no
// request can redirect the job's output.
func (n *Notifier) sendJob(ctx context.Context, t *executor.Task) (any, error) {
	var args struct {
		Job    entropy.JobID   `json:"job_id"`
		Notice *jobs.JobNotice `json:"notice"`
	}
	if err := t.Args(&args); err != nil {
		return nil, err
	}
	ctx = jobs.WithOriginal(ctx, true) // a retry has its own notification
	j, err := n.conf.Service.Job(ctx, args.Job)
	if err != nil {
		return nil, err
	}
	if j.Spec.Notify == "" || !j.State.Terminal() && args.Notice == nil {
		return nil, executor.Invalidf("job %s has not ended, or names no target", j.ID)
	}
	target, err := n.targetOf(ctx, &j.Spec)
	if err != nil {
		return nil, err
	}
	to := address{target: target}
	if target != j.Spec.Notify {
		to.recipient = j.Spec.Notify
	}
	if args.Notice != nil && args.Notice.Kind == stateHeld && j.Spec.Array != nil {
		return n.sendStop(ctx, t, to, j)
	}
	if args.Notice != nil {
		return n.mail.post(ctx, to, noticeLetter(t, j, args.Notice))
	}
	l := &letter{task: t, summary: headline(j), state: string(j.State),
		compose: func(ctx context.Context) (string, map[string]any, error) { return n.jobText(ctx, j) }}
	if j.State == entropy.Failed && j.Array == nil {
		l.summary += ": " + oneLine(n.causeOf(j), maxCause/4)
	}
	for _, note := range j.ActorNotes() {
		l.summary += "; warning: " + note
	}
	return n.mail.post(ctx, to, l)
}

// jobText returns the message about a job that has ended.
func (n *Notifier) jobText(ctx context.Context, j *entropy.Job) (string, map[string]any, error) {
	fields := map[string]any{"job_id": j.ID, "number": j.Number, "name": j.Spec.Name, "tenant": j.TenantName(), "state": j.State}
	lines, example := []string{headline(j)}, j
	if schedule := j.Spec.Labels[schedules.LabelSchedule]; schedule != "" {
		lines, fields["schedule"] = append(lines, "Schedule: "+oneLine(schedule, maxCause)), schedule
	}
	if j.Array != nil {
		fields["members"], lines = j.Array.States, append(lines, n.memberWarnings(ctx, j.ID)...)
		page, err := n.conf.Service.Jobs(ctx, entropy.JobFilter{Array: j.ID, States: []entropy.State{entropy.Failed}, Limit: 1})
		if err != nil {
			return "", nil, err
		}
		if example = nil; len(page.Jobs) > 0 {
			example = page.Jobs[0]
			lines = append(lines, "One failed member: "+string(example.ID))
		}
	}
	if example != nil {
		lines = append(lines, n.details(ctx, example, fields)...)
	}
	lines = append(lines, "", "More: entropy job "+string(j.ID))
	return strings.Join(lines, "\n"), fields, nil
}

// causeOf returns why a job did not succeed, without its secrets.
func (n *Notifier) causeOf(j *entropy.Job) string {
	if secrets, complete := n.secretsOf(j); complete && j.Message != "" { // a handler's error may quote anything
		return oneLine(builtin.Redact(j.Message, secrets...), maxCause)
	}
	return cmp.Or(string(j.Reason), string(j.State))
}

func jobName(j *entropy.Job) string {
	name := string(j.ID)
	if j.Number != 0 {
		name = fmt.Sprint(j.Number)
	}
	if j.Spec.Name != "" {
		name += " (" + oneLine(j.Spec.Name, maxCause) + ")"
	}
	return name
}

func headline(j *entropy.Job) string {
	name, verb := jobName(j), string(j.State)
	if j.State == entropy.Canceled {
		verb = "was canceled"
	}
	if a := j.Array; a != nil {
		return fmt.Sprintf("Array %s %s: %d of %d members succeeded, %d failed, %d were canceled", name, verb,
			a.States[entropy.Succeeded], a.Count, a.States[entropy.Failed], a.States[entropy.Canceled])
	}
	if j.StartedAt != nil && j.FinishedAt != nil {
		verb += " after " + j.FinishedAt.Sub(*j.StartedAt).Round(time.Second).String()
	}
	return "Job " + name + " " + verb
}

// details returns the message lines with a job's cause of failure, its worker, its notes and its last output. It also
// stores those values, except the notes, in the fields map.
func (n *Notifier) details(ctx context.Context, j *entropy.Job, fields map[string]any) (lines []string) {
	secrets, complete := n.secretsOf(j)
	if j.State != entropy.Succeeded {
		cause := n.causeOf(j)
		lines, fields["reason"], fields["cause"] = append(lines, "Cause: "+cause), j.Reason, cause
	}
	for _, note := range j.ActorNotes() {
		lines = append(lines, "Warning: "+note)
	}
	a := j.Summary().LastAttempt()
	if fields["exit_code"] = j.ExitCode; a == nil || j.StartedAt == nil {
		return lines
	}
	lines, fields["worker"] = append(lines, fmt.Sprintf("Worker: %s (attempt %d)", a.WorkerID, a.Number)), a.WorkerID
	if !complete {
		return append(lines, "The output is left out: it may contain a secret that the control plane cannot recognize.")
	}
	lines = append(lines, n.warnings(j)...)
	for _, stream := range []string{"stdout", "stderr"} {
		chunk, err := n.conf.Service.Log(ctx, entropy.LogQuery{JobID: j.ID, Stream: stream, Offset: -tailBytes, Limit: tailBytes})
		if err != nil {
			lines = append(lines, "Its "+stream+" cannot be read.")
		} else if text := tail(string(chunk.Data), secrets); text != "" {
			lines, fields[stream] = append(lines, "", "Last lines of "+stream+":", text), text
		}
	}
	return lines
}

// warnings returns a line for each note about lost work. It returns none if they might show a secret.
func (n *Notifier) warnings(j *entropy.Job) (lines []string) {
	notes := jobnotes.Of(j)
	if len(notes) == 0 {
		return nil
	}
	secrets, complete := n.secretsOf(j)
	if !complete {
		return nil
	}
	for _, note := range notes {
		lines = append(lines, "Warning: "+oneLine(builtin.Redact(strings.TrimPrefix(note, reasons.Warning.String()), secrets...), maxCause))
	}
	return lines
}

// memberWarnings returns the warnings of one of an array's last successful members. They are optional, so it ignores errors.
func (n *Notifier) memberWarnings(ctx context.Context, array entropy.JobID) []string {
	const searched = 100
	page, _ := n.conf.Service.Jobs(ctx, entropy.JobFilter{Array: array, States: []entropy.State{entropy.Succeeded}, Limit: searched})
	for _, m := range page.Jobs {
		if lines := n.warnings(m); len(lines) > 0 {
			return append([]string{"One successful member with warnings: " + string(m.ID)}, lines...)
		}
	}
	return nil
}

// secretsOf returns the strings to redact, longest first: each line of the job's secrets, and of the
// credentials in its variables. complete is false if some secret cannot be redacted.
func (n *Notifier) secretsOf(j *entropy.Job) (hidden []string, complete bool) {
	values, complete := n.conf.Secrets(j)
	for _, v := range values {
		complete = complete && len(strings.TrimSpace(v)) >= 4 // Redact skips shorter ones
	}
	for _, spec := range j.Specs() {
		env, err := n.conf.Variables.Open(spec.Env)
		complete = complete && err == nil
		for name, v := range env {
			values = append(values, redact.Credentials(name, v)...)
		}
	}
	for _, v := range values {
		for line := range strings.Lines(v) {
			hidden = append(hidden, strings.TrimSpace(line))
		}
	}
	slices.SortFunc(hidden, func(a, b string) int { return len(b) - len(a) })
	return hidden, complete
}

var terminalCodes = lazyregexp.New(`\x1b\[[0-9;?]*[ -/]*[@-~]`)

// tail returns the last lines of some output as plain text, without secrets.
func tail(output string, secrets []string) string {
	output = builtin.Redact(output, secrets...) // redact before and after cleaning, which may split or join a secret
	output = strings.Map(func(r rune) rune {
		switch {
		case r == '\r':
			return '\n'
		case unicode.IsControl(r) && r != '\n' && r != '\t':
			return -1
		}
		return r
	}, terminalCodes().ReplaceAllString(strings.ReplaceAll(strings.ToValidUTF8(output, "?"), "\r\n", "\n"), ""))
	lines := strings.Split(strings.TrimRight(builtin.Redact(output, secrets...), "\n"), "\n")
	text := []rune(strings.Join(lines[max(0, len(lines)-tailLines):], "\n"))
	if len(text) > tailRunes {
		return "…" + string(text[len(text)-tailRunes:])
	}
	return string(text)
}

// oneLine returns a text without line breaks and control characters, cut to n characters.
func oneLine(text string, n int) string {
	runes := []rune(strings.Join(strings.FieldsFunc(text, unicode.IsControl), " "))
	if len(runes) > n {
		return string(runes[:n]) + "…"
	}
	return string(runes)
}
