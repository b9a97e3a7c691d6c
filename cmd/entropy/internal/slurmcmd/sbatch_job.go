package slurmcmd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/host/propagate"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// batchJob holds the state of an sbatch or srun submission.
type batchJob struct {
	a     *cli.App
	given slurm.Options // options from the command line and the environment
	brief bool          // a program reads stderr, so omit informational notes

	script submit.BatchScript
	text   []byte       // the script's content
	dir    string       // the working directory on this host
	mails  bool         // the spec's notification comes from --mail-type
	outer  *entropy.Job // the job in which sbatch runs, if any
	sub    entropy.Submission
	files  submit.Files

	service cli.Client
	id      entropy.JobID
	ref     string // the job's number
}

const (
	// maxScript is Slurm's default limit of a script's size, in bytes.
	maxScript = 4 << 20
	// slurmGrace is Slurm's default time between SIGTERM and SIGKILL.
	slurmGrace = 30 * time.Second
)

// prepareScript reads the script from the file in args, from --wrap or from stdin, and builds its submission.
func (b *batchJob) prepareScript(ctx context.Context, args []string) (err error) {
	path, name := "standard input", "sbatch"
	switch {
	case b.given.Has("wrap") && len(args) > 0:
		return cli.Usagef("--wrap cannot be combined with a script or arguments; quote the whole command")
	case b.given.Has("wrap"):
		path, name, b.text = "--wrap", "wrap", []byte("#!/bin/sh\n# This script was created by sbatch --wrap.\n\n"+b.given["wrap"]+"\n")
	case len(args) == 0:
		b.text, err = io.ReadAll(io.LimitReader(b.a.Stdin, maxScript+1))
	default:
		path, name, args = args[0], filepath.Base(args[0]), args[1:]
		b.text, err = readBatchScript(path)
	}
	if err != nil {
		return cli.Usagef("cannot read the script: %v", err)
	}
	if b.text, err = cleanScript(path, b.text); err != nil {
		return err
	}
	for _, option := range b.given.Names() {
		if why := submit.UnusableForSbatch(option); why != "" {
			b.a.Remarkf("--%s is ignored (%s)", option, why)
		}
	}
	if err := b.prepare(ctx, path, name, args); err != nil {
		return err
	}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		b.sub.Spec.Batch.Script, _ = filepath.Abs(path) // for display only
	}
	return nil
}

// readBatchScript reads a script from the current directory or, as Slurm does, from the PATH.
func readBatchScript(path string) ([]byte, error) {
	f, err := os.Open(path)
	if found, lerr := exec.LookPath(path); err != nil && lerr == nil {
		f, err = os.Open(found)
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxScript+1))
}

// cleanScript removes a byte-order mark and normalizes line endings. It rejects text that is not a batch script.
func cleanScript(path string, text []byte) ([]byte, error) {
	text = bytes.TrimPrefix(text, []byte("\ufeff"))
	first, _, _ := bytes.Cut(text, []byte("\n"))
	switch {
	case len(text) > maxScript:
		return nil, cli.Usagef("the script in %s is larger than %s", path, human.Size(maxScript))
	case len(bytes.TrimSpace(text)) == 0:
		return nil, cli.Usagef("the script in %s is empty; give a script, or a command with --wrap", path)
	case bytes.HasPrefix(text, []byte("\xff\xfe")) || bytes.HasPrefix(text, []byte("\xfe\xff")):
		return nil, cli.Usagef("the script in %s is UTF-16; save it as UTF-8", path)
	case !bytes.HasPrefix(text, []byte("#!")):
		return nil, cli.Usagef("%s is not a batch script: its first line does not start with #!", path).WithHint("add #!/bin/bash as the first line")
	case bytes.HasSuffix(first, []byte("\r")) && len(first) < len(text):
		return bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), nil
	case bytes.Contains(first, []byte("\r")):
		return bytes.ReplaceAll(text, []byte("\r"), []byte("\n")), nil
	}
	return text, nil
}

// prepare builds the submission of the script in b.text. The path is used to identify the script in messages.
func (b *batchJob) prepare(ctx context.Context, path, name string, args []string) (err error) {
	if err := b.script.Read(b.a, path, b.text, b.given); err != nil {
		return err
	}
	f := b.script.Flags
	if f.Spec.Image != "" || f.Spec.Handler != "" {
		return cli.Usagef("a batch script cannot have --image or --handler; use entropy submit for it")
	}
	f.Spec.Name, f.Spec.Retry.MaxAttempts = cmp.Or(f.Spec.Name, name), cmp.Or(f.Spec.Retry.MaxAttempts, 1)
	if err := b.checkAccount(ctx); err != nil {
		return err
	}
	chosen := f.Spec.Cwd
	f.Spec.Cwd, f.Here = "", false // b.place chooses the directory
	if b.sub, b.files, err = submit.Prepare(ctx, b.a, f, append([]string{"./" + submit.ScriptName}, args...)); err != nil {
		return err
	}
	spec := &b.sub.Spec
	if spec.Grace == 0 && spec.Disconnect.Worker != jobs.DisconnectStop { // a job that must end within its lease cannot wait so long
		spec.Grace = entropy.Duration(slurmGrace)
	}
	hasBraces := func(s string) bool { return strings.Contains(s, jobs.DefaultReplace) }
	if b.sub.Array != nil && slices.ContainsFunc(slices.Collect(maps.Values(spec.Env)), hasBraces) {
		return cli.Usagef("sbatch does not replace {} in a variable").WithHint("set it in the script, from $SLURM_ARRAY_TASK_ID")
	}
	if b.sub.Array != nil && b.sub.Array.Replace == "" && slices.ContainsFunc(args, hasBraces) {
		b.sub.Array.Replace = "\x01" // a placeholder that matches nothing, because Slurm does not substitute in arguments
	}
	if b.outer, err = submit.OuterJob(ctx, b.a); err != nil {
		return err
	}
	spec.AnyOf, spec.Batch = b.script.Translation.AnyOf, &entropy.Batch{User: b.loginName(), Comment: b.script.Options["comment"], Variables: b.variables()}
	for _, step := range []func() error{b.setFiles, b.setSignal, b.setLimits, b.setMail, b.setEnvironment,
		func() error { return b.setSingleton(ctx) }, func() error { return b.place(ctx, chosen) }, b.recordParents, spec.Validate} {
		if err := step(); err != nil {
			return err
		}
	}
	b.notePartition(ctx)
	return nil
}

// notePartition says so if the job's partition is not a queue of the cluster's policy. The note is optional.
func (b *batchJob) notePartition(ctx context.Context) {
	queue := b.sub.Spec.Queue
	service, err := b.a.Connect()
	if err != nil || queue == "" || queue == jobs.DefaultQueue || b.brief {
		return
	}
	policy, err := service.Policy(ctx)
	if _, known := policy.Queues[queue]; err == nil && !known {
		b.inform("the lab has not defined the partition %s, so it is a queue without limits that every worker serves", queue)
	}
}

// checkAccount ignores an --account that the caller cannot submit to, because scripts often come from other clusters.
func (b *batchJob) checkAccount(ctx context.Context) error {
	account, spec := b.script.Options["account"], &b.script.Flags.Spec
	if account == "" || spec.Tenant != account {
		return nil
	}
	service, err := b.a.Connect()
	if err != nil {
		return err
	}
	var me identity
	me.SessionInfo, err = cli.Patiently(ctx, b.a, func() (core.SessionInfo, error) { return service.Session(ctx) })
	if own := me.within(); err == nil && own != "" && own != account {
		b.a.Remarkf("--account=%s is ignored; your jobs belong to tenant %s", cli.Printable(account), own)
		spec.Tenant, b.script.Options["account"] = own, own
	}
	return err
}

// loginName returns the user name that Slurm's commands show for the new job. If an actor submits the job, that is the
// actor's owner, regardless of the account under which the actor runs.
func (b *batchJob) loginName() string {
	if b.outer != nil && submit.InActor(b.a) {
		return (&record{Job: b.outer}).user()
	}
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return b.a.Env("USER")
}

// variables returns the SLURM_ variables that are known at submission.
func (b *batchJob) variables() map[string]string {
	v := b.script.Options.Variables(&b.script.Translation.Shape)
	v["SLURM_SUBMIT_HOST"], _ = os.Hostname()                                                 // on error, the host name stays empty
	if export := b.script.Options["export"]; export != "" && !strings.Contains(export, "=") { // omit NAME=VALUE lists, whose values are private
		v["SLURM_EXPORT_ENV"] = export
	}
	propagate.Record(v)
	v[propagate.Umask] = cmp.Or(b.a.Env(propagate.Umask), v[propagate.Umask])
	if !b.script.Options.PropagatesStack() {
		delete(v, propagate.Stack)
	}
	submit.SetArrayVariables(v, b.sub.Array)
	return v
}

// recordParents stores the file system identities of the working directory's parent directories in the job. If a shared
// working directory is deleted and recreated while the job waits, workers can then still recognize it by its parents.
func (b *batchJob) recordParents() error {
	if spec := &b.sub.Spec; !shipped.Is(spec) && spec.Batch.Dir.Inode != 0 {
		spec.Batch.Variables[dirid.ParentsVariable] = dirid.Parents(&spec.Batch.Dir)
	}
	return nil
}

// setFiles sets the files of the script's standard streams.
func (b *batchJob) setFiles() error {
	usual := "slurm-%j.out"
	if b.sub.Array != nil {
		usual = "slurm-%A_%a.out"
	}
	pattern := func(option, usual string) string {
		if strings.EqualFold(b.script.Options[option], "none") {
			return "/dev/null"
		}
		return filepath.ToSlash(cmp.Or(b.script.Options[option], usual))
	}
	spec := b.sub.Spec.Batch
	spec.Input, spec.Output, spec.Error = pattern("input", ""), pattern("output", usual), pattern("error", "")
	mode := strings.ToLower(b.script.Options["open-mode"])
	if spec.Append = mode != "" && strings.HasPrefix("append", mode); !spec.Append && !strings.HasPrefix("truncate", mode) {
		return cli.Usagef("invalid --open-mode %.40q: write append or truncate", mode)
	}
	return nil
}

var signalOption = lazyregexp.New(`^(?i)(?:([BR]{1,2}):)?([A-Z0-9]+)(?:@([0-9]{1,5}))?$`)

// setSignal reads --signal=[B:]SIGNAL[@SECONDS].
func (b *batchJob) setSignal() (err error) {
	if !b.script.Options.Has("signal") {
		return nil
	}
	m := signalOption().FindStringSubmatch(b.script.Options["signal"])
	if m == nil {
		return cli.Usagef("invalid --signal %.80q: write [B:]SIGNAL[@SECONDS], such as USR1@90", b.script.Options["signal"])
	}
	if n, err := strconv.Atoi(m[2]); err == nil && cli.SignalName(n) != "" {
		m[2] = cli.SignalName(n)
	}
	seconds, _ := strconv.Atoi(cmp.Or(m[3], "60")) // the pattern allows only digits
	spec := b.sub.Spec.Batch
	spec.SignalBefore, spec.SignalShell = entropy.Duration(time.Duration(seconds)*time.Second), strings.ContainsAny(m[1], "Bb")
	spec.Signal, err = jobs.ParseSignal(m[2])
	return err
}

// setLimits reads --exclude and --deadline.
func (b *batchJob) setLimits() error {
	hosts, err := slurm.ExpandHosts(b.script.Options["exclude"])
	if err != nil {
		return cli.Usagef("--exclude: %v", err)
	}
	spec := &b.sub.Spec
	for _, host := range hosts {
		if spec.Require[jobs.LabelWorker] == host {
			return cli.Usagef("worker %s is both in --nodelist and in --exclude", host)
		}
		spec.Batch.Exclude = append(spec.Batch.Exclude, entropy.WorkerID(host))
	}
	if b.script.Options.Has("deadline") {
		at, err := slurm.ParseTime(b.script.Options["deadline"], b.a.Now(), false)
		if err != nil {
			return cli.Usagef("--deadline: %v", err)
		}
		spec.NotAfter = &at
	}
	return nil
}

// setMail turns --mail-type and --mail-user into a notification.
func (b *batchJob) setMail() error {
	on := ""
	var unsent []string
	for kind := range strings.SplitSeq(strings.ToUpper(b.script.Options["mail-type"]), ",") {
		switch kind {
		case "", "NONE":
		case "END", "ALL":
			on = jobs.NotifyOnEnd
		case "FAIL", "TIME_LIMIT", "INVALID_DEPEND":
			on = cmp.Or(on, jobs.NotifyOnFail)
		case "BEGIN", "REQUEUE", "STAGE_OUT", "ARRAY_TASKS", "TIME_LIMIT_50", "TIME_LIMIT_80", "TIME_LIMIT_90":
			unsent = append(unsent, kind)
		default:
			return cli.Usagef("invalid --mail-type %.40q: write END, FAIL, ALL or NONE", kind)
		}
	}
	if len(unsent) > 0 {
		b.a.Remarkf("--mail-type=%s is ignored; mail is sent only when a job ends", strings.Join(unsent, ","))
	}
	spec := &b.sub.Spec
	if on == "" || spec.Notify != "" {
		return nil
	}
	to, others, _ := strings.Cut(cmp.Or(b.script.Options["mail-user"], spec.Batch.User), ",")
	if others != "" {
		b.a.Remarkf("mail is sent only to the first address, %s", cli.Printable(to))
	}
	trial := entropy.JobSpec{Command: spec.Command, Notify: to}
	if b.mails = trial.Validate() == nil; b.mails {
		spec.Notify, spec.NotifyOn = to, on
	} else {
		b.a.Remarkf("no mail will be sent: %q is neither an address nor a notification target", to)
	}
	return nil
}

// setSingleton makes the job wait for the user's unfinished jobs of the same name. This implements
// --dependency=singleton. The control plane also adds any such jobs that the client's listing misses.
func (b *batchJob) setSingleton(ctx context.Context) error {
	if !b.script.Translation.IsSingleton() {
		return nil
	}
	service, err := b.a.Connect()
	if err != nil {
		return err
	}
	spec := &b.sub.Spec
	filter := entropy.JobFilter{OmitEnv: true, Name: spec.Name, Limit: entropy.MaxBatch,
		States: []entropy.State{entropy.Scheduled, entropy.Pending, entropy.Assigned, entropy.Running, entropy.Lost, entropy.Retrying}}
	for j, err := range pages.Jobs(ctx, service.Jobs, filter) {
		if err != nil {
			return fmt.Errorf("look for jobs of the same name: %w", err)
		}
		d := entropy.Dependency{Job: j.ID, On: jobs.OnEnd}
		if j.Spec.Array != nil {
			d.Job = j.Spec.Array.Of
		}
		if j.Spec.Batch != nil && j.Spec.Batch.User == spec.Batch.User && !slices.Contains(spec.After, d) {
			spec.After = append(spec.After, d)
		}
	}
	// An actor can list only its descendants, so check the calling job separately.
	if j := b.outer; j != nil && j.Spec.Batch != nil && j.Spec.Name == spec.Name && j.Spec.Batch.User == spec.Batch.User {
		b.dependOnOuter()
	}
	return nil
}
