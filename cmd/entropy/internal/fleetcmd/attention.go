package fleetcmd

import (
	"context"
	"fmt"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// attention fetches the problems that need an operator's attention. If the request fails, it returns the alarms in status,
// and the error in the Unchecked list, so that the caller can still show the rest of the status.
func attention(ctx context.Context, client cli.Client, status *entropy.Status) service.Attention {
	alarms := service.Attention{Concerns: []service.Concern{}, Anomalies: []analysis.DeviationGroup{}, Unchecked: []string{}}
	a, err := client.Attention(ctx)
	if err == nil {
		return a
	}
	alarms.Unchecked = append(alarms.Unchecked, "cannot check what needs attention: "+entropy.AsError(err).Message)
	for _, alarm := range status.Alarms {
		alarms.Concerns = append(alarms.Concerns, service.Concern{Kind: service.ConcernAlarm, Key: "alarm:" + alarm, Title: alarm})
	}
	return alarms
}

// attentionLines returns one line for each problem that needs attention, and one for each check that could not be run.
// Problems beyond the given limit are only counted.
func attentionLines(a *service.Attention, limit int) []string {
	var lines []string
	shown := a.Concerns[:min(len(a.Concerns), limit)]
	for i := range shown {
		lines = append(lines, cli.Printable(concernLine(&shown[i])))
	}
	if n := a.Omitted + len(a.Concerns) - len(shown); n > 0 {
		lines = append(lines, fmt.Sprintf("ATTENTION  and %d more", n))
	}
	for _, why := range a.Unchecked {
		lines = append(lines, "UNKNOWN  "+cli.Printable(why))
	}
	return lines
}

func concernLine(c *service.Concern) string {
	if c.Kind == service.ConcernAlarm {
		return "ALARM  " + c.Title
	}
	line := "ATTENTION  " + c.Title
	switch {
	case c.Job != nil && c.Job.Number != 0 && (c.Job.Spec.Name != "" || c.Count > 1 && c.Job.Array == nil):
		line += fmt.Sprintf(" (job %d)", c.Job.Number)
	case c.Job != nil && c.Job.Number == 0:
		line += " (" + string(c.Job.ID) + ")"
	case c.Action != "":
		line += " (" + c.Action + ")"
	}
	if c.Detail != "" {
		return line + ": " + c.Detail
	}
	if c.Job != nil && c.Job.Array == nil && c.Job.Message != "" {
		return line + ": " + c.Job.Message
	}
	return line
}
