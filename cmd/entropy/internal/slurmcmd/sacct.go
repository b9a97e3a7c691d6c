package slurmcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

const (
	sacctFormat = "JobID,JobName,Partition,Account,AllocCPUS,State,ExitCode"
	sacctBrief  = "JobID,State,ExitCode"
	sacctLong   = "JobID,JobIDRaw,JobName,Partition,MaxVMSize,MaxVMSizeNode,MaxVMSizeTask,AveVMSize,MaxRSS,MaxRSSNode,MaxRSSTask,AveRSS," +
		"MaxPages,MaxPagesNode,MaxPagesTask,AvePages,MinCPU,MinCPUNode,MinCPUTask,AveCPU,NTasks,AllocCPUS,Elapsed,State,ExitCode," +
		"AveCPUFreq,ReqCPUFreqMin,ReqCPUFreqMax,ReqCPUFreqGov,ReqMem,ConsumedEnergy,MaxDiskRead,MaxDiskReadNode,MaxDiskReadTask,AveDiskRead," +
		"MaxDiskWrite,MaxDiskWriteNode,MaxDiskWriteTask,AveDiskWrite,ReqTRES,AllocTRES,TRESUsageInAve,TRESUsageInMax,TRESUsageInMaxNode," +
		"TRESUsageInMaxTask,TRESUsageInMin,TRESUsageInMinNode,TRESUsageInMinTask,TRESUsageInTot,TRESUsageOutMax,TRESUsageOutMaxNode," +
		"TRESUsageOutMaxTask,TRESUsageOutAve,TRESUsageOutTot"
)

// sacct holds the options of the sacct command.
type sacct struct {
	filter
	separators
	jobs, stateWords, formats   []string
	startText, endText, unit    string
	allUsers, allocations, each bool
	brief, long, duplicates     bool
	noHeader, helpFormat, exact bool

	lastRow    bool // print only the last row; see cutPipe
	hasSteps   bool // --jobs names a batch step
	inStates   []state
	start, end time.Time
}

func (sep *separators) register(c *command) {
	c.Flags().BoolVarP(&sep.after, "parsable", "p", false, "end each column with |")
	c.Flags().BoolVarP(&sep.between, "parsable2", "P", false, "separate the columns with |")
}

func sacctCommand(a *cli.App) *cobra.Command {
	c := newCommand(a, "sacct", "List jobs with their states, exit codes and usage", map[string]string{"uid": "user", "users": "user", "fields": "format",
		"states": "state", "cluster": "clusters", "help-fields": "helpformat"})
	var o sacct
	o.separators.register(c)
	s := c.Flags()
	s.StringArrayVarP(&o.jobs, "jobs", "j", nil, "list these `JOBS`, separated by commas")
	s.StringArrayVarP(&o.users, "user", "u", nil, "list jobs of these `USERS` or tenants instead of yours")
	s.BoolVarP(&o.allUsers, "allusers", "a", false, "list jobs of all users")
	s.StringArrayVar(&o.names, "name", nil, "list only jobs with these `NAMES`")
	s.StringArrayVarP(&o.stateWords, "state", "s", nil, "list only jobs that were in these `STATES` between the start and end time")
	s.StringArrayVarP(&o.partitions, "partition", "r", nil, "list only jobs in these `QUEUES`")
	s.StringArrayVarP(&o.accounts, "accounts", "A", nil, "list only jobs of these `TENANTS`")
	s.StringArrayVarP(&o.nodes, "nodelist", "N", nil, "list only jobs that ran on these `WORKERS`")
	s.StringVarP(&o.startText, "starttime", "S", "", "list jobs that had not ended by this `TIME` (default midnight)")
	s.StringVarP(&o.endText, "endtime", "E", "", "list jobs submitted by this `TIME` (default now)")
	s.StringArrayVarP(&o.formats, "format", "o", nil, "print these `FIELDS`, each as NAME[%WIDTH]")
	s.BoolVarP(&o.helpFormat, "helpformat", "e", false, "list the fields")
	s.BoolVarP(&o.brief, "brief", "b", false, "print ID, state and exit code")
	s.BoolVarP(&o.long, "long", "l", false, "print more columns")
	s.BoolVarP(&o.noHeader, "noheader", "n", false, "print no header")
	s.StringVar(&o.delimiter, "delimiter", "", "use `TEXT` instead of | with -p and -P")
	s.BoolVarP(&o.allocations, "allocations", "X", false, "leave out the batch step of each job")
	s.BoolVarP(&o.duplicates, "duplicates", "D", false, "also list the earlier runs of requeued jobs")
	s.BoolVar(&o.each, "array", false, "print each waiting member of an array on its own line")
	s.StringVar(&o.unit, "units", "", "print sizes in this `UNIT`: K, M, G, T or P")
	s.BoolVar(&o.exact, "noconvert", false, "print requested memory in M and used memory in K")
	c.accept("allclusters/L", "clusters/M=", "federation", "local", "use-local-uid", "verbose/v")
	command := c.runs(o.run)
	run := command.RunE
	command.RunE = func(c *cobra.Command, words []string) error { return run(c, o.cutPipe(words)) }
	return command
}

// cutPipe removes a shell pipeline that was passed as literal arguments. Snakemake passes "| tail -1" this way, and
// then takes the whole output for one account name. So if the pipeline contains tail or head, cutPipe makes sacct print
// only its last row.
func (o *sacct) cutPipe(words []string) []string {
	for i, word := range words {
		if word == "|" && (i == 0 || !strings.HasPrefix(words[i-1], "--de")) {
			o.lastRow = slices.Contains(words[i:], "tail") || slices.Contains(words[i:], "head")
			return words[:i]
		}
	}
	return words
}

// run ignores arguments that are not options, as Slurm's sacct does.
func (o *sacct) run(ctx context.Context, s *session, _ []string) (err error) {
	all := o.fields(ctx, s)
	if o.helpFormat {
		return s.Printf("%s\n", strings.Join(all.fieldNames(), "\n"))
	}
	if o.unit = strings.ToUpper(o.unit); len(o.unit) > 1 || !strings.Contains(sizeUnits, o.unit) {
		return fmt.Errorf("invalid unit %q: use K, M, G, T or P", o.unit)
	}
	if o.brief {
		o.formats = append([]string{sacctBrief}, o.formats...)
	} else if o.long {
		o.formats = append([]string{sacctLong}, o.formats...)
	}
	format := cmp.Or(strings.Join(o.formats, ","), s.Env("SACCT_FORMAT"), sacctFormat)
	if strings.EqualFold(format, "all") {
		format = strings.Join(all.fieldNames(), ",")
	}
	l, err := all.parseTable(format, o.separators)
	if err != nil {
		return err
	}
	l.whole = isWholeID
	if o.inStates, err = parseStates(list(o.stateWords...)); err != nil {
		return err
	}
	o.jobs = list(o.jobs...)
	if err := o.readWindow(s.Now()); err != nil {
		return err
	}
	o.me = !o.allUsers && len(o.users)+len(o.jobs) == 0 && os.Getuid() != 0
	var rows []*record
	if err := s.connect(ctx, func() (err error) { rows, err = o.rows(ctx, s); return err }); err != nil {
		return err
	}
	if o.lastRow && len(rows) > 0 {
		rows = rows[len(rows)-1:]
	}
	return l.write(s.Stdout, rows, !o.noHeader)
}

// readWindow sets the start and end of the time window, with the defaults from sacct's manual. If the window ends now,
// its end is left zero, because the control plane's clock may be ahead of the local one.
func (o *sacct) readWindow(now time.Time) (err error) {
	start, end := o.startText, o.endText
	switch byState := len(o.inStates) > 0; {
	case byState && end == "" && start != "":
		end = start
	case start != "" || len(o.jobs) > 0:
	case byState:
		start = "now"
	default:
		start = "today"
	}
	if start != "" {
		if o.start, err = slurm.ParseTime(start, now, true); err != nil {
			return err
		}
	}
	if end != "" && !strings.EqualFold(end, "now") {
		if o.end, err = slurm.ParseTime(end, now, true); err == nil && o.end.Before(o.start.Truncate(time.Second)) {
			return fmt.Errorf("the start time %s is after the end time %s", stamp(o.start, ""), stamp(o.end, ""))
		}
	}
	return err
}

// rows returns the lines to print.
func (o *sacct) rows(ctx context.Context, s *session) (rows []*record, err error) {
	records, err := o.load(ctx, s)
	if err != nil {
		return nil, err
	}
	if o.each {
		records = unfold(records)
	} else {
		records = fold(records)
	}
	for _, r := range records {
		if r.state == completing { // sacct shows a cancellation before the job has stopped
			r.state = canceled
		}
		runs, err := o.runs(ctx, s, r)
		if err != nil {
			return nil, err
		}
		for _, run := range slices.DeleteFunc(runs, func(r *record) bool { return !o.inWindow(r) }) {
			if o.allocations || !o.onlyStep(run) {
				rows = append(rows, run)
			}
			if run.run != nil && !o.allocations {
				step := *run
				step.step = true
				rows = append(rows, &step)
			}
		}
	}
	return rows, nil
}

// onlyStep reports whether --jobs names a job only by its batch step, as in 17.batch.
func (o *sacct) onlyStep(r *record) bool {
	named := func(suffix string) bool {
		return slices.ContainsFunc([]string{r.id(), r.rawID(), r.arrayID()}, func(id string) bool { return slices.Contains(o.jobs, id+suffix) })
	}
	return o.hasSteps && named(".batch") && !named("")
}

func (o *sacct) load(ctx context.Context, s *session) (records []*record, err error) {
	own, err := o.prepare(ctx, s)
	if err != nil {
		return nil, err
	}
	o.allowFolding(s, &own, o.each)
	if len(o.jobs) == 0 {
		own.ActiveSince = o.start
		if !o.end.IsZero() {
			own.Until = o.end.Add(time.Second)
		}
		records, err = s.list(ctx, own)
		return o.apply(records), err
	}
	refs := make([]string, len(o.jobs))
	for i, ref := range o.jobs {
		refs[i] = strings.TrimSuffix(ref, ".batch")
		o.hasSteps = o.hasSteps || refs[i] != ref
	}
	records, unknown, err := s.findAll(ctx, refs, nil)
	if i := slices.IndexFunc(unknown, func(ref string) bool { return !slurmID().MatchString(ref) }); i >= 0 {
		return nil, fmt.Errorf("job %s: %w", unknown[i], errNoJob)
	}
	return o.apply(records), err
}

// runs returns a job's record. With --duplicates, the records of its earlier runs precede it.
func (o *sacct) runs(ctx context.Context, s *session, r *record) (runs []*record, err error) {
	if !o.duplicates || r.folded || r.Attempt == 0 || r.Attempt == 1 && r.run != nil {
		return []*record{r}, nil
	}
	j, err := s.service.Job(ctx, r.ID)
	if err != nil {
		return []*record{r}, unlessMissing(err)
	}
	for i := range j.Attempts {
		t := &j.Attempts[i]
		if t.StartedAt == nil || t.End == "" || r.run != nil && t.Number == r.run.Number {
			continue
		}
		job, earlier := *r.Job, *r
		job.FinishedAt, earlier.Job, earlier.run, earlier.state = t.EndedAt, &job, t, requeued
		if t.End == jobs.EndFailed || t.End == entropy.EndLost {
			earlier.state = failure(t.Reason, t.Message)
		}
		runs = append(runs, &earlier)
	}
	return append(runs, r), nil
}

// inWindow reports whether a job existed between start and end, in one of the wanted states.
func (o *sacct) inWindow(r *record) bool {
	during := func(from, to time.Time) bool {
		return !from.IsZero() && (o.end.IsZero() || !from.Truncate(time.Second).After(o.end)) && (to.IsZero() || !to.Before(o.start))
	}
	if len(o.inStates) == 0 {
		return during(r.CreatedAt, r.end())
	}
	return slices.ContainsFunc(o.inStates, func(s state) bool {
		switch {
		case s != pending && s != running:
			return s == r.state && during(cmp.Or(r.end(), o.start, r.CreatedAt), r.end())
		case o.start.IsZero() && o.end.IsZero(): // without a window, match the current state: every started job was once both pending and running
			return s == r.state
		case s == pending:
			return during(r.CreatedAt, cmp.Or(r.start(), r.end()))
		}
		return during(r.start(), r.end())
	})
}
