package slurmcmd

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/jobcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

const sbatchLong = `Submit a batch script as Slurm's sbatch does, and print the job's number. Without SCRIPT,
the script is read from standard input. Options on the command line override SBATCH_
environment variables, which override the script's #SBATCH and #ENTROPY lines.

The job runs in the current directory, with your environment. If the workers do not
share that directory, it is shipped, and entropy fetch or --wait brings the job's
files back. --ship and --shared choose without asking the workers.

Options that have no effect are named in a note. See docs/jobs/slurm.md.`

// slurmCommand returns a command that parses Slurm's options. They are registered with pflag only for help and shell
// completion, because pflag does not support abbreviations.
func slurmCommand(a *cli.App, c *cobra.Command, table slurm.Table, run func(ctx context.Context, o slurm.Options, args []string) error) *cobra.Command {
	c.Hidden, c.DisableFlagParsing, c.Annotations = true, true, map[string]string{cli.FailsWith: "1"}
	for _, name := range slices.Sorted(maps.Keys(table)) {
		if o := table[name]; o.Value {
			c.Flags().StringP(name, o.Short, "", "")
		} else if name != "help" {
			c.Flags().BoolP(name, o.Short, false, "")
		}
	}
	global := map[string]*string{"server": &a.Global.Server, "token-file": &a.Global.TokenFile, "ca-file": &a.Global.CAFile}
	for name := range global {
		table[name] = slurm.Option{Value: true}
	}
	return a.Command(c, func(ctx context.Context, words []string) error {
		o := slurm.Options{}
		args, err := table.Parse(words, o)
		switch {
		case err != nil:
			return cli.Outcome{Code: 255, Message: c.Name() + ": " + cli.Printable(err.Error())} // as Slurm does
		case o.Has("help") || o.Has("usage"):
			return c.Help()
		case o.Has("version"):
			return a.Printf("%s\n", slurm.Version)
		case o["mpi"] == "list":
			return a.Printf("%s\n", slurm.MPITypes)
		}
		for name, value := range global {
			*value = cmp.Or(o[name], *value)
			delete(o, name)
		}
		return run(ctx, o, args)
	})
}

// sbatchCommand returns Slurm's sbatch.
func sbatchCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "sbatch [OPTION…] [SCRIPT [ARG…]]", Short: "Submit a batch script written for Slurm", Long: sbatchLong}
	return slurmCommand(a, c, slurm.Sbatch(), func(ctx context.Context, o slurm.Options, args []string) error {
		given := slurm.FromEnvironment(a.Env)
		given.Override(o)
		b := &batchJob{a: a, given: given}
		if err := b.submit(ctx, args); err != nil || b.id == "" || !b.script.Options.Has("wait") {
			return err
		}
		return b.wait(ctx)
	})
}

// submit submits the script and prints the job's number. Some tools merge stdout and stderr, and parse the number from
// either the first line or the last word. So if the streams are merged, submit prints the number first, and
// ends any notes with it.
func (b *batchJob) submit(ctx context.Context, args []string) error {
	a, held := b.a, new(bytes.Buffer)
	if b.brief = isMerged(a); b.brief {
		quiet := *a
		quiet.Stderr, b.a = held, &quiet
	}
	err := b.prepareScript(ctx, args)
	defer b.script.Close()
	if err == nil {
		err = b.deliver(ctx)
	}
	if b.a = a; b.id != "" && !b.script.Options.Has("quiet") {
		format := "Submitted batch job %s\n"
		if b.script.Options.Has("parsable") {
			format = "%s\n"
		}
		err = a.Printf(format, b.ref)
	}
	notes := held.String()
	if notes != "" && b.id != "" && !strings.HasSuffix(notes, " "+b.ref+"\n") {
		notes = strings.TrimSuffix(notes, "\n") + "; this is job " + b.ref + "\n"
	}
	_, _ = io.WriteString(a.Stderr, notes)
	return err
}

// isMerged reports whether standard output and standard error are one pipe or file.
func isMerged(a *cli.App) bool {
	out, ok1 := a.Stdout.(*os.File)
	bad, ok2 := a.Stderr.(*os.File)
	if !ok1 || !ok2 || cli.IsTerminal(out) {
		return false
	}
	x, err1 := out.Stat()
	y, err2 := bad.Stat()
	return err1 == nil && err2 == nil && os.SameFile(x, y)
}

// deliver submits the job. If the control plane rejects the mail address, it submits the job without notification.
func (b *batchJob) deliver(ctx context.Context) error {
	began := b.a.Now()
	b.a.PrintRemarks()
	service, result, err := b.send(ctx)
	if code := entropy.ErrorCode(err); b.mails && (code == entropy.CodeInvalid || code == entropy.CodeNotFound || code == entropy.CodeForbidden) {
		refusal := entropy.AsError(err).Message
		b.sub.Spec.Notify, b.sub.Spec.NotifyOn = "", ""
		if service, result, err = b.send(ctx); err == nil {
			b.a.Notef("warning: no mail will be sent: %s; see docs/jobs/notifications.md",
				cli.Printable(strings.TrimRight(strings.TrimSuffix(refusal, reasons.SeeMailDocs.String()), ",;")))
		}
	}
	if err != nil {
		return err
	}
	if b.script.Options.Has("test-only") {
		b.a.Notef("the job is valid and was not submitted; its flags are: %s", cmp.Or(cli.Printable(strings.Join(b.script.Translation.Words, " ")), "none"))
		return nil
	}
	b.service, b.id, b.ref = service, result.ID, cli.RefOf(ctx, service, result.ID)
	if err = b.refuseReusedKey(); err == nil {
		err = b.checkRepeat(ctx, result.Created)
	}
	if err != nil {
		b.id = "" // the job belongs to an earlier submission
		return err
	}
	if result.Created {
		b.warnOfOldOutput(began)
		b.recordCopy(began)
	}
	if shipped.Is(&b.sub.Spec) && !b.script.Options.Has("wait") && b.sub.Spec.Console == nil {
		b.a.Notef("when the job has ended, get its output and files with: entropy fetch %s", b.ref)
	}
	return nil
}

// send submits the job or, with --test-only, asks the control plane whether it would accept it.
func (b *batchJob) send(ctx context.Context) (service cli.Client, result entropy.SubmitResult, err error) {
	if !b.script.Options.Has("test-only") {
		return submit.Deliver(ctx, b.a, b.sub, b.files, b.script.Flags.NotBefore)
	}
	if service, err = b.a.Connect(); err != nil {
		return nil, result, err
	}
	_, err = cli.Patiently(ctx, b.a, func() ([]entropy.SubmitResult, error) { return service.CheckSubmit(ctx, []entropy.Submission{b.sub}) })
	return service, result, err
}

// wait waits for the job, fetches its files and returns its exit code. For an array, it returns the highest exit code
// of any member.
func (b *batchJob) wait(ctx context.Context) error {
	ctx = jobs.WithOriginal(ctx, true) // to Slurm, a retry is another submission
	ended := jobcmd.WaitFor(ctx, b.a, b.service, []entropy.JobID{b.id}, jobcmd.WaitOptions{Quiet: true, NoEstimate: true, Fetched: true})
	outcome, failed := ended.(cli.Outcome) //nolint:errorlint // it is not wrapped
	if ended != nil && !failed {
		return ended
	}
	j, err := b.service.Job(ctx, b.id)
	if err == nil {
		err = b.fetchShipped(ctx, j)
	}
	if err != nil || !failed {
		return err
	}
	runs := []*entropy.Job{j}
	if j.Array != nil {
		if runs, err = reruns.Members(ctx, b.service, j.ID); err != nil {
			return err
		}
	}
	outcome.Code = 1
	for _, m := range runs {
		if m.ExitCode != nil && m.Reason == entropy.ReasonExit {
			outcome.Code = max(outcome.Code, *m.ExitCode)
		}
	}
	return outcome
}

// recordCopy records a shipped job in its directory, for its fetch.
func (b *batchJob) recordCopy(at time.Time) {
	if !shipped.Is(&b.sub.Spec) {
		return
	}
	if dir, err := changes.OpenDirectory(b.dir); err == nil {
		dir.Submitted(b.id, &b.sub.Spec, at)
		_ = dir.Close() // the fetch warns of an unusable record
	}
}

// fetchShipped downloads a finished job's files if its directory was shipped. Contested paths leave Slurm's exit code as it is.
func (b *batchJob) fetchShipped(ctx context.Context, j *entropy.Job) error {
	if !shipped.Is(&j.Spec) {
		return nil
	}
	return jobcmd.FetchBriefly(ctx, b.a, b.service, j, b.dir, true)
}
