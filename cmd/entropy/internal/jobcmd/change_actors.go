package jobcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/pages"
)

const (
	maxActorNames   = 10 // in a note
	maxActorNumbers = 50 // in a suggested command
)

// noteCanceledActors names the named actors that a command has canceled, and the command that brings them back.
func noteCanceledActors(ctx context.Context, a *cli.App, service cli.Client, actors []*entropy.Job) {
	if len(actors) == 0 {
		return
	}
	var names, commands, refs []string
	for _, j := range actors {
		names = append(names, fmt.Sprintf("%q", j.Spec.Named))
		if len(actors) <= maxActorNumbers {
			refs = append(refs, cli.ExactJobRef(ctx, service, j))
			continue
		}
		c := fmt.Sprintf("entropy retry --tenant %s --label %s=%s --yes", j.TenantName(), jobs.LabelKind, j.Spec.Named.Kind)
		if !slices.Contains(commands, c) {
			commands = append(commands, c)
		}
	}
	a.Notef("this deleted the state of %s: %s", human.Count(len(actors), "actor"), cli.Printable(human.Some(names, maxActorNames)))
	if refs != nil {
		a.Notef("until a message creates a new actor of the same name, undo it with: entropy retry %s", strings.Join(refs, " "))
	}
	for _, c := range commands {
		a.Notef("until a message creates a new actor of the same name, bring back all canceled actors of the kind with: %s", c)
	}
}

// noteCanceledSelection is like noteCanceledActors, for the jobs that a filter has selected. It empties the set.
func noteCanceledSelection(ctx context.Context, a *cli.App, service cli.Client, f entropy.JobFilter, canceled map[entropy.JobID]bool) {
	if len(canceled) == 0 {
		return
	}
	var actors []*entropy.Job
	f = entropy.JobFilter{Tenant: f.Tenant, Name: f.Name, Labels: f.Labels, OmitEnv: true, Limit: entropy.MaxBatch} // their states have changed
	for j, err := range pages.Jobs(ctx, service.Jobs, f) {
		if err != nil {
			a.Notef("warning: cannot list the actors whose state this deleted (%s); entropy retry brings them back", entropy.AsError(err).Message)
			return
		}
		if canceled[j.ID] && j.Spec.Named != nil {
			actors = append(actors, j)
		}
		if delete(canceled, j.ID); len(canceled) == 0 {
			break
		}
	}
	slices.Reverse(actors)
	noteCanceledActors(ctx, a, service, actors)
}

// noteRetriedActor explains what the retry of the job old has done to a named actor, whose job is now j.
func noteRetriedActor(ctx context.Context, a *cli.App, service cli.Client, old entropy.JobID, j *entropy.Job) {
	name := cli.Printable(fmt.Sprintf("%q", j.Spec.Named))
	if j.ID == old {
		a.Notef("actor %s keeps its state: %s", name, cli.Printable(j.Message))
		return
	}
	was, err := service.Job(ctx, old)
	if err != nil { // the note is optional
		return
	}
	r, dropped := was.ActorRecord(), ""
	if r.Unread > len(r.Timers) { // release 0.5.0 dropped the timers too
		dropped = "; the cancel dropped messages or timers, which are not delivered again"
	}
	a.Notef("actor %s is back as job %s, with its state and %s%s", name, cli.JobRef(j), human.Count(len(r.Timers), "timer"), dropped)
}
