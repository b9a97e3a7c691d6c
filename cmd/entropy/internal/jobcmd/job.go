package jobcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/checkout"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/installed"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

func jobCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "job JOB",
		Short: "Show a job's details, attempts and artifacts",
		Long: "Show a job's details, attempts and artifacts. For an actor, also show its saved state,\n" +
			"last error, waiting and rejected messages, and timers. For a named actor with messages,\n" +
			"show which runner has it, or why none does." + cli.RefsHelp,
		Args: cli.Argument(1, 1, "a job ID"),
	}
	return a.Command(cli.WithOriginal(c), func(ctx context.Context, args []string) error {
		err := ShowJob(ctx, a, args[0])
		if (args[0] == "ls" || args[0] == "list") && entropy.ErrorCode(err) == entropy.CodeNotFound {
			return entropy.Errorf(entropy.CodeNotFound, "job %s not found", args[0]).WithHint("to list jobs, run: entropy jobs")
		}
		return err
	})
}

// ShowJob prints the job that ref identifies, as entropy job does.
func ShowJob(ctx context.Context, a *cli.App, ref string) error {
	service, err := a.Connect()
	if err != nil {
		return err
	}
	j, err := cli.FindJob(ctx, a, service, ref)
	if err != nil {
		return err
	}
	return a.One(j, func() error {
		if err := drawJob(a, j); err != nil {
			return err
		}
		if err := drawActor(ctx, a, service, j); err != nil {
			return err
		}
		if cli.IsTerminal(a.Stdout) { // a script that searches for a state must not match the members' output
			if causes := failuresOf(ctx, a, service, j); causes != "" {
				return a.Printf("\n%s", causes)
			}
		}
		return drawChildren(ctx, a, service, j)
	})
}

// drawJob prints a job as text: its details, attempts and artifacts.
func drawJob(a *cli.App, j *entropy.Job) error {
	facts := new(cli.Table)
	for _, f := range jobFacts(a, j) {
		facts.Row(f[0], f[1])
	}
	if err := facts.Write(a.Stdout); err != nil {
		return err
	}
	if len(j.Attempts) > 0 {
		a.Printf("\nAttempts:\n")
		if err := attemptTable(a, j.Attempts).Write(a.Stdout); err != nil {
			return err
		}
	}
	if n := len(j.Attempts); n > 0 && len(j.Attempts[n-1].Members) > 0 {
		a.Printf("\nMembers of attempt %d:\n", j.Attempts[n-1].Number)
		if err := rankTable(a, &j.Attempts[n-1]).Write(a.Stdout); err != nil {
			return err
		}
	}
	drawNotes(a, j.Attempts)
	drawDeliveries(a, j)
	if err := drawAttemptArtifacts(a, j.Attempts); err != nil {
		return err
	}
	if len(j.Artifacts) > 0 {
		a.Printf("\nArtifacts:\n")
		return artifactTable(j.Artifacts).Write(a.Stdout)
	}
	return nil
}

// drawNotes prints the notes attached to each attempt.
func drawNotes(a *cli.App, attempts []entropy.Attempt) {
	title := "\nNotes:\n"
	for i := range attempts {
		for _, n := range slices.DeleteFunc(slices.Clone(attempts[i].Notes), installed.IsListing) {
			a.Printf("%s  attempt %d: %s\n", title, attempts[i].Number, n)
			title = ""
		}
	}
}

// jobFacts returns a job's details as label and value pairs, omitting empty values.
func jobFacts(a *cli.App, j *entropy.Job) (facts [][2]string) {
	add := func(label, value string) {
		if value != "" && value != "-" {
			facts = append(facts, [2]string{label, value})
		}
	}
	add("ID", string(j.ID))
	add("Number", numberOf(j))
	add("Name", j.Spec.Name)
	if kind := j.RunnerOf(); kind != "" {
		add("Runner", fmt.Sprintf("runs the turns of the actors of kind %s; list them with: entropy jobs --label %s=%[1]s", kind, jobs.LabelKind))
	}
	add("State", stateOf(j))
	if j.Progress != nil {
		add("Progress", j.Progress.String())
	}
	for _, n := range noticesOf(j) {
		add("Notice", n.Text)
	}
	add("Message", j.Message)
	add("Command", WorkOf(&j.Spec))
	add("Queue", fmt.Sprintf("%s (tenant %s, priority %d)", j.QueueName(), j.TenantName(), j.Priority()))
	add("Array", arrayOf(j))
	add("Parameters", paramsOf(&j.Spec))
	add("Parent", string(j.Parent()))
	add("Mailbox", mailboxOf(j))
	add("Warning", strings.Join(j.ActorNotes(), "; "))
	add("Retried by", reruns.RetriesOf(j))
	add("Directory", directoryOf(j))
	ContentFacts(&j.Spec, add)
	add("Depends on", afterOf(j))
	add("Nodes", hostsOf(j.Spec.Nodes))
	add("Resources", j.Spec.Resources.String())
	add("GPU type", gpuRequest(&j.Spec))
	add("GPUs", gpuShares(j))
	add("Labels", cli.Pairs(j.Spec.Labels))
	add("Requires", cli.Pairs(j.Spec.Require))
	add("Secrets", cli.Pairs(j.Spec.Secrets))
	add("Worker", WorkerOf(j))
	if j.Spec.Named != nil && j.Failures > 0 {
		add("Failures", strconv.Itoa(j.Failures)+" in a row")
	} else if j.Spec.Named == nil && j.Attempt > 0 {
		add("Attempt", fmt.Sprintf("%d (failures %d, losses %d)", j.Attempt, j.Failures, j.Losses))
	}
	if j.ExitCode != nil {
		add("Exit code", strconv.Itoa(*j.ExitCode))
	}
	add("Signal", j.Signal)
	usageFacts(j, add)
	if string(j.Result) != "null" && (j.Spec.Pool == nil || j.Spec.Actor) { // a call's result is a pickle
		add("Result", string(j.Result))
	}
	add("Checkpoint", checkpointOf(a, j))
	if j.SaveSchedule != nil {
		add("Saves", j.SaveSchedule.String())
	}
	add("Checkpoint error", j.CheckpointRefused)
	timeFacts(a, j, add)
	add("Notifies", j.Spec.Notify)
	editFacts(j, add)
	return facts
}

// timeFacts calls add with the lines about a job's history and expected end.
func timeFacts(a *cli.App, j *entropy.Job, add func(label, value string)) {
	now := a.Now()
	if j.Shared {
		add("Shared with", "tenant "+j.TenantName())
	}
	add("Files deleted", atWords(a, j.FilesDeletedAt))
	add("Retry of", string(j.Spec.RetryOf))
	add("Submitted", atWords(a, &j.CreatedAt))
	add("Not before", atWords(a, j.Spec.NotBefore))
	add("Started", atWords(a, j.StartedAt))
	if j.State == entropy.Lost { // a lost job is reassigned at RetryAt, unless its worker reconnects first
		add("Reassigned", atWords(a, j.RetryAt))
	} else if j.Spec.Named != nil {
		add("Next turn", atWords(a, j.RetryAt))
	} else {
		add("Next attempt", atWords(a, j.RetryAt))
	}
	add("Finished", atWords(a, j.FinishedAt))
	add("Took", Took(j, now)+ranFor(j.LastAttempt()))
	add("Usually takes", usualFact(j))
	add("Expected end", expectedEnd(j.Expected, now))
}

// checkpointOf describes the checkpoint from which the job's next attempt would resume.
func checkpointOf(a *cli.App, j *entropy.Job) string {
	from := j.ResumeFrom()
	if len(from) == 0 {
		return ""
	}
	c := from[0]
	of := ""
	if c.From != "" {
		of = " of job " + string(c.From)
	}
	return fmt.Sprintf("%d of attempt %d%s, %s, %s", c.Seq, c.Attempt, of, human.Size(c.Size), atWords(a, &c.At))
}

// arrayOf summarizes the states of an array's members. For a member, it names the array.
func arrayOf(j *entropy.Job) string {
	if m := j.Spec.Array; m != nil {
		return fmt.Sprintf("member %d of %s", m.Index, m.Of)
	}
	if j.Array == nil {
		return ""
	}
	text := fmt.Sprintf("%d members, %d to %d:", j.Array.Count, j.Array.First, j.Array.Last)
	for _, s := range entropy.States {
		if n := j.Array.States[s]; n > 0 {
			text += fmt.Sprintf(" %d %s", n, s)
		}
	}
	if n := j.Array.MaxRunning; n > 0 {
		text += fmt.Sprintf(" (at most %d at a time)", n)
	}
	return text
}

// afterOf formats a job's dependencies in the syntax of --after.
func afterOf(j *entropy.Job) string {
	words := make([]string, len(j.Spec.After))
	for i, d := range j.Spec.After {
		if words[i] = string(d.Job); !d.NeedsSuccess() {
			words[i] += ":" + d.On
		}
	}
	return strings.Join(words, " ")
}

// atWords formats t as a timestamp followed by the time relative to now.
func atWords(a *cli.App, t *time.Time) string {
	if t == nil || t.IsZero() {
		return ""
	}
	now := a.Now()
	d := cli.Age(t, now)
	if t.After(now) {
		return a.Stamp(t) + " (" + d + ")"
	}
	return a.Stamp(t) + " (" + d + " ago)"
}

func attemptTable(a *cli.App, attempts []entropy.Attempt) *cli.Table {
	t := new(cli.Table)
	t.Row("  #", "WORKER", "ASSIGNED", "STARTED", "ENDED", "END", "NOTE")
	for i := range attempts {
		at := &attempts[i]
		end := string(at.End)
		end = cmp.Or(end, "live")
		t.Row("  "+strconv.Itoa(at.Number), workersOf(at), a.Stamp(&at.AssignedAt), a.Stamp(at.StartedAt), a.Stamp(at.EndedAt), end, attemptNote(at))
	}
	return t
}

// workersOf returns the name of an attempt's worker. For a multi-node attempt, it returns the first name and the number
// of other workers.
func workersOf(at *entropy.Attempt) string {
	if n := len(at.Members); n > 1 {
		return fmt.Sprintf("%s +%d", at.WorkerID, n-1)
	}
	return string(at.WorkerID)
}

// hostsOf describes a multi-node job's node request. It returns "" for a single-node job.
func hostsOf(n *entropy.Nodes) string {
	if n == nil {
		return ""
	}
	text := strconv.Itoa(n.Most)
	if n.Fewest() < n.Most {
		text = fmt.Sprintf("%d to %d", n.Fewest(), n.Most)
	}
	if n.Share {
		text += "; members may share a host"
	}
	if n.Launch == jobs.LaunchFirst {
		text += "; member 0 starts the others"
	}
	return text
}

// rankTable lists the members of a multi-node attempt.
func rankTable(a *cli.App, at *entropy.Attempt) *cli.Table {
	t := new(cli.Table)
	t.Row("  #", "WORKER", "ADDRESS", "RESOURCES", "ENDED", "END", "NOTE")
	for rank, m := range at.PerHost() {
		end, place := string(m.End), "-"
		switch {
		case end == "":
			end = "live"
		case m.End == jobs.EndPreempted:
			end = "stopped"
		}
		if m.Reason == entropy.ReasonMember {
			m.Reason, m.Message = "", "another member ended first"
		}
		if m.Reason == entropy.ReasonPreempt {
			m.Reason, m.Message = "", at.Message
		}
		if p := &at.Members[rank].MemberPlace; p.Port > 0 {
			place = p.Endpoint()
		}
		t.Row("  "+strconv.Itoa(rank), string(m.WorkerID), place, cli.Dash(m.Resources.String()), a.Stamp(m.EndedAt), end, attemptNote(&m))
	}
	return t
}

// attemptNote summarizes how an attempt ended.
func attemptNote(at *entropy.Attempt) string {
	var notes []string
	add := func(ok bool, format string, args ...any) {
		if ok {
			notes = append(notes, fmt.Sprintf(format, args...))
		}
	}
	code := value(at.ExitCode)
	add(code != 0 && !reasons.ExitCode(code).In(at.Message), "exit code %d", code)
	add(at.Signal != "", "%s", at.Signal)
	add(at.Reason != "" && at.Reason != entropy.ReasonExit, "%s", at.Reason)
	add(at.Message != "", "%s", at.Message)
	add(at.Counted != "", "counted as a %s", at.Counted)
	add(at.Reattached > 0, "reattached %d×", at.Reattached)
	add(at.Late, "result arrived late")
	return strings.Join(notes, "; ")
}

func value[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// gpuRequest describes the GPU model and memory that a job requests.
func gpuRequest(s *entropy.JobSpec) string {
	if s.GPUMemory == 0 {
		return s.GPU
	}
	return strings.TrimSpace(s.GPU + " with " + human.Size(int64(s.GPUMemory/entropy.Unit)))
}

// gpuShares describes the GPUs that are or were assigned to a job.
func gpuShares(j *entropy.Job) string {
	t := j.Summary().LastAttempt()
	if t == nil {
		return ""
	}
	names := make([]string, len(t.GPUs))
	for i, s := range t.GPUs {
		names[i] = strconv.Itoa(s.Index)
		if s.Amount < entropy.Unit {
			names[i] = s.Amount.String() + " of " + names[i]
		}
		if s.UUID != "" {
			names[i] += " (" + s.UUID + ")"
		}
	}
	return strings.Join(names, ", ")
}

// ContentFacts calls add with the lines that describe a job's project, commit, setup and input directories.
func ContentFacts(spec *entropy.JobSpec, add func(label, value string)) {
	describe := func(t entropy.Tree) string {
		return t.Path + " (" + human.Count(t.Files, "file") + ", " + human.Size(t.Size) + ", " + t.SHA256[:min(12, len(t.SHA256))] + ")"
	}
	git := spec.Git
	if spec.Project != nil {
		add("Project", describe(*spec.Project))
		git = spec.Project.Git
	}
	if state, ok := checkout.Parse(git); ok && state.Dirty {
		add("Commit", state.Commit+", with uncommitted changes")
	} else if ok {
		add("Commit", state.Commit)
	}
	if spec.Setup != nil {
		add("Setup", spec.Setup.Command)
	}
	for _, t := range spec.InputTrees {
		add("Input", describe(t))
	}
	for _, d := range spec.After {
		if d.Into != "" {
			add("Input", d.Into+" (results of "+string(d.Job)+")")
		}
	}
}

// directoryOf describes where a job of sbatch or --here runs. It returns "" for other jobs.
func directoryOf(j *entropy.Job) string {
	b, fetch := dirid.Placement(&j.Spec), "entropy fetch "+cli.JobRef(j)
	switch dirid.ModeOf(&j.Spec) {
	case dirid.InPlace:
		return b.Dir.Path
	case dirid.Either:
		return b.Dir.Path + " or a copy; to bring back the files of a copy, run " + fetch
	case dirid.InCopy:
		return "a copy of " + b.Dir.Path + "; to bring its files back, run " + fetch
	default:
		return ""
	}
}
