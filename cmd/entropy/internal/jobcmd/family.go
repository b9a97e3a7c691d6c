package jobcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// shownChildren limits the number of child jobs that "entropy job" lists.
const shownChildren = 20

// mailboxOf describes an actor's mailbox. It returns "" for a job that is not an actor.
func mailboxOf(j *entropy.Job) string {
	if !j.Spec.Actor || j.Array != nil || j.RunnerOf() != "" {
		return ""
	}
	box, a := j.Mail(), j.ActorRecord()
	text := human.Count(int(a.Gaps.Count(box.Last)), "message") + " received in total"
	if a.Saved > 0 {
		text += fmt.Sprintf(", state saved through %d", a.Through)
	} else if box.Done > 0 {
		text += fmt.Sprintf(", done through %d", box.Done)
	}
	if len(a.Timers) > 0 {
		text += fmt.Sprintf("; %d delayed, the next until %s", len(a.Timers), cli.Stamp(&a.Timers[0].At))
	}
	return text
}

// drawChildren lists the newest jobs that a job has submitted.
func drawChildren(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job) error {
	if j.StartedAt == nil && j.Spec.Named == nil {
		return nil
	}
	page, err := service.Jobs(ctx, entropy.JobFilter{OmitEnv: true, Parent: j.ID, Limit: shownChildren})
	if err != nil || len(page.Jobs) == 0 {
		return err
	}
	if err := a.Printf("\nChildren:\n"); err != nil {
		return err
	}
	if err := jobTable(page.Jobs, a.Now(), false).Write(a.Stdout); err != nil || page.Next == "" {
		return err
	}
	return a.Printf("and more: entropy jobs --parent %s\n", cli.JobRef(j))
}

// resolveFamily resolves the parent and ancestor references to job IDs and stores them in f. It skips an empty reference.
func resolveFamily(ctx context.Context, a *cli.App, service cli.Client, f *entropy.JobFilter, parent, ancestor string) error {
	for ref, id := range map[*string]*entropy.JobID{&parent: &f.Parent, &ancestor: &f.Ancestor} {
		if *ref == "" {
			continue
		}
		resolved, err := existingJob(ctx, a, service, *ref)
		if err != nil {
			return err
		}
		*id = resolved
	}
	return nil
}

// existingJob resolves ref and checks that the job exists. In a filter, a mistyped job would silently match nothing.
func existingJob(ctx context.Context, a *cli.App, service cli.Client, ref string) (entropy.JobID, error) {
	id, err := a.ResolveJob(ctx, service, ref)
	if err == nil {
		_, err = service.Job(ctx, id)
	}
	return id, err
}

// connectTree connects to the control plane, and resolves the value of --tree to the ID of an existing job.
func connectTree(ctx context.Context, a *cli.App, ref string) (entropy.JobID, error) {
	service, id, err := cli.ConnectJob(ctx, a, ref)
	if err == nil {
		_, err = service.Job(ctx, id)
	}
	return id, err
}

// treeTable lists jobs below their parents, the oldest first. A job is indented by its depth even if its parent is not listed.
func treeTable(list []*entropy.Job, now time.Time) *cli.Table {
	list = slices.Clone(list)
	slices.Reverse(list)
	listed, children := map[entropy.JobID]bool{}, map[entropy.JobID][]*entropy.Job{}
	top := jobs.MaxDepth
	for _, j := range list {
		listed[j.ID], top = true, min(top, len(j.Ancestors()))
	}
	for _, j := range list {
		parent := j.Parent()
		if !listed[parent] {
			parent = ""
		}
		children[parent] = append(children[parent], j)
	}
	t := new(cli.Table)
	t.Row(jobColumns...)
	var add func(parent entropy.JobID)
	add = func(parent entropy.JobID) {
		for _, j := range children[parent] {
			row := jobRow(j, now)
			row[0] = strings.Repeat("  ", len(j.Ancestors())-top) + row[0]
			t.Row(row...)
			add(j.ID)
		}
	}
	add("")
	return t
}
