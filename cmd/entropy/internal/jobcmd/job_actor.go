package jobcmd

import (
	"cmp"
	"context"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// Limits on the characters that "entropy job" shows of a saved state and of a message.
const (
	shownState = 2000
	shownBody  = 200
)

// drawActor prints an actor's state, last error, messages and timers, if the caller may see them.
func drawActor(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job) error {
	if !j.Spec.Actor || j.RunnerOf() != "" || j.Array != nil || j.Version == 0 || j.FilesDeletedAt != nil {
		return nil
	}
	v, err := service.InspectActor(ctx, j.ID)
	switch code := entropy.ErrorCode(err); {
	case code == entropy.CodeForbidden, code == entropy.CodeNotFound: // a job's token may not inspect its descendants
		return nil
	case err != nil:
		return err
	}
	if v.State != nil {
		a.Printf("\nSaved state:\n  %s\n", cli.Shorten(cli.Printable(string(v.State)), shownState))
	}
	if v.Runner != "" {
		a.Printf("\nRunner:\n  %s\n", cli.Printable(v.Runner))
	}
	if v.LastError != "" {
		a.Printf("\nLast error:\n  %s\n", cli.Printable(v.LastError))
		if j.ActorHeld() {
			a.Printf("  Its output may show the cause: entropy logs %s\n", cli.JobRef(j))
		}
	}
	record := j.ActorRecord()
	err = cmp.Or(drawMessages(a, "Waiting messages", v.Waiting, v.Messages), drawMessages(a, "Timers", len(record.Timers), v.Timers),
		drawMessages(a, "Rejected messages", record.Rejected, v.Rejected))
	if err != nil || j.Suspect() == 0 {
		return err
	}
	return a.Printf("\nIf message %d causes the error, reject it with: entropy release --skip %[1]d %s\n", j.Suspect(), cli.JobRef(j))
}

// drawMessages prints the listed messages under a title that counts all of them.
func drawMessages(a *cli.App, title string, total int, list []jobs.MessageView) error {
	if len(list) == 0 {
		return nil
	}
	a.Printf("\n%s (%d):\n", title, max(total, len(list)))
	t := new(cli.Table)
	for _, m := range list {
		name := cli.Dash(cli.Printable(m.Timer))
		if m.Number > 0 {
			name = strconv.FormatUint(m.Number, 10)
		}
		t.Row("  "+name, a.Stamp(&m.At), cli.Shorten(cli.Printable(string(m.Body)), shownBody), cli.Printable(m.Reason))
	}
	return t.Write(a.Stdout)
}

// skipMessage returns the operation that skips one of an actor's messages, and releases the actor.
func skipMessage(number uint64) Changer {
	return func(service cli.Client, ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
		if err := service.SkipMessage(ctx, id, number); err != nil {
			return nil, err
		}
		if j, err := service.Job(ctx, id); err != nil || !j.Held {
			return j, err
		}
		return service.Release(ctx, id, op)
	}
}
