package jobcmd

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// activeStates are the states of jobs that occupy a worker.
var activeStates = []entropy.State{entropy.Running, entropy.Assigned, entropy.Lost}

// Rows lists jobs for a terminal. An array with its retries is one row, and running work comes first, however old it
// is. If the filter's limit cuts the list, more is true, but the page has a cursor only if no row would be skipped.
func Rows(ctx context.Context, service cli.Client, filter entropy.JobFilter) (page entropy.JobPage, more bool, err error) {
	filter.Collapse = true
	active := filter
	active.States = slices.DeleteFunc(slices.Clone(activeStates), func(s entropy.State) bool {
		return len(filter.States) > 0 && !slices.Contains(filter.States, s)
	})
	if len(active.States) > 0 && filter.Cursor == "" {
		if err := appendRows(ctx, service, active, &page); err != nil {
			return page, false, err
		}
	}
	err = appendRows(ctx, service, filter, &page)
	slices.SortStableFunc(page.Jobs, func(a, b *entropy.Job) int { return urgency(a) - urgency(b) })
	if len(page.Jobs) > filter.Limit {
		return entropy.JobPage{Jobs: page.Jobs[:filter.Limit]}, true, err
	}
	return page, page.Next != "", err
}

// appendRows adds the matches that the list lacks, until it is full. A search, which reads every job, gets one page.
func appendRows(ctx context.Context, service cli.Client, filter entropy.JobFilter, list *entropy.JobPage) error {
	for {
		page, err := service.Jobs(ctx, filter)
		for _, j := range page.Jobs {
			if !slices.ContainsFunc(list.Jobs, func(listed *entropy.Job) bool { return listed.ID == j.ID }) {
				list.Jobs = append(list.Jobs, j)
			}
		}
		list.Next, filter.Cursor = page.Next, page.Next
		if err != nil || page.Next == "" || len(list.Jobs) >= filter.Limit || filter.Search != "" {
			return err
		}
	}
}

// urgency is the sort key that orders jobs as running, waiting, finished.
func urgency(j *entropy.Job) int {
	switch {
	case slices.Contains(activeStates, j.State):
		return 0
	case !j.State.Terminal():
		return 1
	}
	return 2
}

// drawRows prints a listing on a terminal.
func drawRows(ctx context.Context, a *cli.App, service cli.Client, filter entropy.JobFilter) (err error) {
	var page entropy.JobPage
	more, array := false, ""
	if filter.Array == "" {
		page, more, err = Rows(ctx, service, filter)
	} else {
		page, err = service.Jobs(ctx, filter)
		more, array = page.Next != "", cli.RefOf(ctx, service, filter.Array)
	}
	if err != nil {
		return err
	}
	t, now := new(cli.Table), a.Now()
	t.Row("JOB", "NAME", "STATE", "WORKER", "SUBMITTED", "TOOK", "DETAILS")
	for _, j := range page.Jobs {
		ref := cli.JobRef(j)
		if m := j.Spec.Array; m != nil && array != "" {
			ref = array + "." + strconv.Itoa(m.Index)
		}
		t.Row(ref, cli.Shorten(cli.Dash(j.Spec.Name), 24), stateOf(j), cli.Dash(WorkerOf(j)), shortTime(j.CreatedAt, now), Took(j, now))
	}
	room := columnsOf(a.Stdout)
	for column := range len(t.Rows[0]) - 1 {
		width := 0
		for _, row := range t.Rows {
			width = max(width, utf8.RuneCountInString(row[column]))
		}
		room -= width + 2
	}
	for i, j := range page.Jobs {
		t.Rows[i+1] = append(t.Rows[i+1], cli.Printable(detailsWithin(j, now, room)))
	}
	if err := t.Write(a.Stdout); err != nil || !more {
		return err
	}
	noteCut(a, page)
	return nil
}

// Details returns an array's counts, a member's values or a job's command, with its progress.
func Details(j *entropy.Job, now time.Time) string { return detailsWithin(j, now, math.MaxInt) }

// detailsWithin is like [Details], but shortens the command to fit the given number of columns.
func detailsWithin(j *entropy.Job, now time.Time, columns int) string {
	text, progress := cmp.Or(memberCounts(j), cli.Shorten(paramsOf(&j.Spec), 120)), ""
	if j.Progress != nil {
		progress += "; " + cli.Shorten(j.Progress.String(), 28)
	}
	if end := expectedEnd(j.Expected, now); end != "" {
		progress += "; ends " + end
	}
	const shortest, longest = 12, 40
	room := min(columns-utf8.RuneCountInString(text+progress), longest)
	switch work := cli.Printable(WorkOf(&j.Spec)); {
	case text == "":
		text = cli.Shorten(work, max(room, shortest))
	case j.Array != nil && j.Spec.Name == "" && room >= shortest:
		text += cli.Shorten("; "+work, room)
	}
	return text + progress
}

// memberCounts summarizes an array, as in "12/60 succeeded, 4 running, 44 pending". It returns "" for other jobs.
func memberCounts(j *entropy.Job) string {
	if j.Array == nil {
		return ""
	}
	text := fmt.Sprintf("%d/%d succeeded", j.Array.States[entropy.Succeeded], j.Array.Count)
	for _, s := range slices.Backward(entropy.States) {
		if n := j.Array.States[s]; n > 0 && s != entropy.Succeeded {
			text += fmt.Sprintf(", %d %s", n, s)
		}
	}
	if j.Array.Held > 0 {
		text += fmt.Sprintf(" (%d held)", j.Array.Held)
	}
	return text
}

// paramsOf formats the values of an array member, as in "lr=0.1 seed=3".
func paramsOf(s *entropy.JobSpec) string {
	words := s.ParamNames()
	for i, name := range words {
		words[i] += "=" + cli.ShellWords([]string{s.Env[name]})
	}
	return strings.Join(words, " ")
}

// shortTime formats t in the local time zone, without the date if that is today's.
func shortTime(t, now time.Time) string {
	switch t, now = t.Local(), now.Local(); {
	case t.Year() != now.Year():
		return t.Format(time.DateOnly)
	case t.YearDay() != now.YearDay():
		return t.Format("Jan 2 15:04")
	}
	return t.Format(time.TimeOnly)
}

// noteCut says that a listing is incomplete. Scripts read the cursor from this message.
func noteCut(a *cli.App, page entropy.JobPage) {
	advice := "raise --limit or add a filter"
	if page.Next != "" {
		advice = "repeat the command with --cursor " + cli.Printable(page.Next)
	}
	a.Notef("there are more jobs; %s", advice)
}
