// Package schedulecmd implements entropy schedule.
package schedulecmd

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/jobcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const scheduleLong = `Run a job on a cron schedule.

Each schedule has a time zone. A time that daylight saving skips fires once, right after
the clocks change. A time that occurs twice fires only the first time. An expression with
no fixed hour, such as "*/10 * * * *", keeps its interval through both changes. Each
scheduled time creates at most one job, even across crashes.`

const scheduleCreateLong = `Create a schedule. CRON has five fields: minute, hour, day of month, month and day of
week. For example, "0 3 * * 1-5" is 03:00 from Monday to Friday. Months and weekdays can
be names (jan, mon). @hourly, @daily, @weekly, @monthly and @yearly are also accepted.

--catch-up handles runs that were missed while the control plane was down or its clock
was unreliable: none skips them, last runs the latest, and all runs up to --catch-up-max
of the latest. --overlap skip skips a run while any job of the schedule has not finished;
missed runs then wait, and run one after the other.

The other flags describe the job, as in entropy submit. A local script or program, such
as ./backup, and the files of --input are uploaded once, when the schedule is created.
To change them, use entropy schedule update.

Each job has the label schedule=NAME and the environment variables ENTROPY_SCHEDULE and
ENTROPY_SCHEDULED_AT, its scheduled time.`

// Command returns the "schedule" command.
func Command(a *cli.App) *cobra.Command {
	remove := scheduleModeCommand(a, "delete NAME", "Delete a schedule, keeping its jobs", schedules.ScheduleDelete)
	remove.Aliases = []string{"rm"}
	return a.Group(&cobra.Command{Use: "schedule", Short: "Run a job on a cron schedule", Long: scheduleLong},
		scheduleCreateCommand(a), updateCommand(a), scheduleListCommand(a), scheduleShowCommand(a), scheduleNextCommand(a), scheduleFireCommand(a),
		scheduleModeCommand(a, "pause NAME", "Pause a schedule; missed runs are not caught up", schedules.SchedulePause),
		scheduleModeCommand(a, "resume NAME", "Resume a paused schedule", schedules.ScheduleResume),
		remove)
}

// Flags holds the timing flags of "entropy schedule create".
type Flags struct {
	Cron, zone, catchUp, overlap string
	catchUpMax                   int
}

// Register adds the flags to s.
func (f *Flags) Register(s *pflag.FlagSet) {
	s.StringVar(&f.Cron, "cron", "", "`CRON` expression that sets when it fires (required)")
	s.StringVar(&f.zone, "zone", "UTC", "time `ZONE` of the cron expression, such as Europe/Berlin")
	s.StringVar(&f.catchUp, "catch-up", string(schedules.CatchUpNone), "`POLICY` for missed runs: none, last or all")
	s.IntVar(&f.catchUpMax, "catch-up-max", 0, "with --catch-up all, run only the latest `N` missed runs (default 10)")
	s.StringVar(&f.overlap, "overlap", string(schedules.OverlapAllow), "`POLICY` if an earlier run has not finished: allow or skip")
}

// Spec returns a schedule specification with the given name and the timing from the flags.
func (f *Flags) Spec(name string) entropy.ScheduleSpec {
	return entropy.ScheduleSpec{Name: name, Cron: f.Cron, Zone: f.zone,
		CatchUp: schedules.CatchUp(f.catchUp), CatchUpMax: f.catchUpMax, Overlap: schedules.Overlap(f.overlap)}
}

func scheduleCreateCommand(a *cli.App) *cobra.Command {
	var f Flags
	c := &cobra.Command{Use: "create NAME --cron CRON [flags] -- ARGV…", Short: "Create a schedule", Long: scheduleCreateLong,
		Example: `  entropy schedule create nightly --cron "0 3 * * 1-5" --zone Europe/Berlin -- ./backup
  entropy schedule create poll --cron "*/10 * * * *" --overlap skip --run-timeout 5m -- ./poll
  entropy schedule create report --cron @monthly --catch-up last --mem 4G -- ./report`}
	job := submit.NewTemplate(c.Flags())
	f.Register(c.Flags())
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := nameThenCommand(c, args); err != nil {
			return err
		}
		if f.Cron == "" {
			return cli.Usagef("--cron is required").WithHint(`for 03:00 every day, add --cron "0 3 * * *"`)
		}
		spec := f.Spec(args[0])
		service, err := job.Define(ctx, a, &spec, args[1:])
		if err != nil {
			return err
		}
		info, err := Create(ctx, a, service, spec)
		if err == nil {
			warnUnfit(ctx, a, service, &info.Job)
		}
		return err
	})
}

// nameThenCommand checks that the arguments are a schedule's name and, after --, a command.
func nameThenCommand(c *cobra.Command, args []string) error {
	switch dash := c.ArgsLenAtDash(); {
	case len(args) == 0 || dash == 0:
		return cli.Usagef("a schedule name is required")
	case dash > 1 || dash < 0 && len(args) > 1:
		return cli.Usagef("unexpected argument %q", args[1]).WithHint("put the command after --: entropy schedule create %s --cron @daily -- echo hi", args[0])
	}
	return nil
}

// warnUnfit warns if no known worker can run a schedule's jobs.
func warnUnfit(ctx context.Context, a *cli.App, service cli.Client, spec *entropy.JobSpec) {
	workers, err := service.Workers(ctx)
	if err == nil && !slices.ContainsFunc(workers, func(w entropy.WorkerInfo) bool { return w.Offers(spec) }) {
		a.Notef("warning: no worker in the cluster can run this schedule's jobs; see their resources and labels: entropy workers")
	}
}

// nextOf formats a schedule's next firing time, in its own zone and in UTC.
func nextOf(info *entropy.ScheduleInfo) string {
	if len(info.Next) == 0 {
		return "-"
	}
	return inZone(info, info.Next[0])
}

func inZone(info *entropy.ScheduleInfo, at time.Time) string {
	t, err := info.Timetable()
	if err != nil || t.Zone() == time.UTC {
		return at.UTC().Format(time.RFC3339)
	}
	return at.In(t.Zone()).Format("Mon 2006-01-02 15:04 MST") + " = " + at.UTC().Format(time.RFC3339)
}

func scheduleState(s *schedules.Schedule) string {
	if s.Paused {
		return "paused" + human.InBrackets(s.Reason)
	}
	return "active"
}

func scheduleListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "ls", Aliases: []string{"list"}, Short: "List schedules", Args: cli.Argument(0, 0, "")}
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, _ []string) error {
		all, err := service.Schedules(ctx)
		if err != nil {
			return err
		}
		return cli.List(a, all, func(all []entropy.ScheduleInfo) *cli.Table {
			t := new(cli.Table)
			t.Row("NAME", "CRON", "ZONE", "STATE", "NEXT", "FIRED", "SKIPPED", "LAST JOB", "LAST RESULT")
			for i := range all {
				s := &all[i]
				next := "-"
				if len(s.Next) > 0 {
					next = s.Next[0].Format(time.RFC3339)
				}
				t.Row(cmp.Or(s.QualifiedName, s.Name), s.Cron, zoneOf(s), scheduleState(&s.Schedule), next,
					strconv.Itoa(int(s.Fired)), strconv.Itoa(int(s.Skipped)), cli.Dash(string(s.LastJob)), lastEndOf(s))
			}
			return t
		})
	})
}

// lastEndOf returns the result or current state of a schedule's newest job.
func lastEndOf(s *entropy.ScheduleInfo) string {
	if len(s.Recent) == 0 {
		return "-"
	}
	return scheduledEnd(&s.Recent[0])
}

func scheduledEnd(j *schedules.ScheduledJob) string {
	if !j.State.Terminal() {
		return string(j.State)
	}
	return jobcmd.EndOf(&entropy.Job{State: j.State, Reason: j.Reason, Message: j.Message, ExitCode: j.ExitCode, Signal: j.Signal})
}

func zoneOf(s *entropy.ScheduleInfo) string {
	return cmp.Or(s.Zone, "UTC")
}

func scheduleShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show NAME", Short: "Show a schedule and its recent jobs", Args: cli.Argument(1, 1, "a schedule name")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		info, err := schedule(ctx, a, args[0], 3)
		if err != nil {
			return err
		}
		return a.One(info, func() error { return scheduleTable(&info).Write(a.Stdout) })
	})
}

// schedule fetches a schedule and its next firing times.
func schedule(ctx context.Context, a *cli.App, name string, next int) (entropy.ScheduleInfo, error) {
	if err := schedules.ValidateScheduleName(name); err != nil {
		return entropy.ScheduleInfo{}, err
	}
	service, err := a.Connect()
	if err != nil {
		return entropy.ScheduleInfo{}, err
	}
	return service.Schedule(ctx, name, next)
}

func scheduleTable(s *entropy.ScheduleInfo) *cli.Table {
	t := new(cli.Table)
	t.Row("Name", s.Name)
	t.Row("Tenant", s.Tenant())
	t.Row("Owner", cli.Dash(s.Author().Principal))
	t.Row("State", scheduleState(&s.Schedule))
	t.Row("Cron", s.Cron+" in "+zoneOf(s))
	catchUp := string(s.CatchUp)
	if s.CatchUp == schedules.CatchUpAll && s.CatchUpMax > 0 {
		catchUp += ", at most " + strconv.Itoa(s.CatchUpMax)
	}
	t.Row("Catch up", cli.Dash(catchUp))
	t.Row("Overlap", cli.Dash(string(s.Overlap)))
	t.Row("Created", cli.Stamp(&s.CreatedAt)+" by "+cli.Dash(s.Principal))
	if s.Replaced != nil {
		t.Row("Job replaced", cli.Stamp(&s.Replaced.At)+" by "+cli.Dash(s.Replaced.Principal))
	}
	fired := strconv.Itoa(int(s.Fired))
	if s.LastFired != nil {
		fired += ", last on schedule at " + cli.Stamp(s.LastFired)
	}
	t.Row("Fired", fired)
	t.Row("Skipped", strconv.Itoa(int(s.Skipped)))
	for i := range s.Recent {
		t.Row("Job", string(s.Recent[i].ID)+"  "+cli.Stamp(&s.Recent[i].CreatedAt)+"  "+scheduledEnd(&s.Recent[i]))
	}
	work := cli.ShellWords(s.Job.Command)
	switch {
	case len(s.Action) > 0:
		work = actionWords(s.Action)
	case s.Job.Handler != "":
		work = "handler " + s.Job.Handler
	}
	t.Row("Command", strings.TrimSpace(s.Job.Image+" "+work))
	if s.Array != nil {
		t.Row("Array", strconv.Itoa(s.Array.Len())+" members")
	}
	jobcmd.ContentFacts(&s.Job, func(label, value string) { t.Row(label, value) })
	if n := len(s.Job.Inputs); n > 0 {
		t.Row("Inputs", s.Job.Inputs[0].Path+human.InBrackets(strconv.Itoa(n)+" in all"))
	}
	if len(s.Job.Resources) > 0 {
		t.Row("Resources", s.Job.Resources.String())
	}
	for _, at := range s.Next {
		t.Row("Next", inZone(s, at))
	}
	return t
}

// actionWords summarizes an action request's command, target and arguments.
func actionWords(envelope json.RawMessage) string {
	var e struct {
		EntityID string             `json:"entity_id"`
		Attrs    actions.ActionSpec `json:"attrs"`
	}
	_ = json.Unmarshal(envelope, &e) // validated when the schedule was created
	words := "action " + e.Attrs.Command
	if e.EntityID != "" {
		words += " of " + e.EntityID
	}
	return cli.Printable(words + " " + string(e.Attrs.Args))
}

// firingTime is one firing time in the output of "entropy schedule next".
type firingTime struct {
	At    time.Time `json:"at"`    // UTC
	Local string    `json:"local"` // in the schedule's zone, RFC 3339
}

func scheduleNextCommand(a *cli.App) *cobra.Command {
	var n int
	c := &cobra.Command{Use: "next NAME", Short: "Show when a schedule fires next", Args: cli.Argument(1, 1, "a schedule name"),
		Example: "  entropy schedule next nightly -n 10"}
	c.Flags().IntVarP(&n, "number", "n", 5, "show the next `N` times, up to 1000")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if n < 1 || n > schedules.MaxUpcoming {
			return cli.Usagef("--number must be between 1 and %d, not %d", schedules.MaxUpcoming, n)
		}
		info, err := schedule(ctx, a, args[0], n)
		if err != nil {
			return err
		}
		if info.Paused {
			a.Notef("%s is paused; to resume it: entropy schedule resume %s", info.Name, args[0])
		}
		zone := time.UTC
		if t, err := info.Timetable(); err == nil {
			zone = t.Zone()
		}
		times := make([]firingTime, len(info.Next))
		for i, at := range info.Next {
			times[i] = firingTime{at, at.In(zone).Format(time.RFC3339)}
		}
		return cli.List(a, times, func(times []firingTime) *cli.Table {
			t := new(cli.Table)
			for _, at := range times {
				t.Row(inZone(&info, at.At))
			}
			return t
		})
	})
}

func scheduleModeCommand(a *cli.App, use, short string, mode entropy.ScheduleMode) *cobra.Command {
	var reason string
	c := &cobra.Command{Use: use, Short: short, Args: cli.Argument(1, 1, "a schedule name")}
	c.Flags().StringVar(&reason, "reason", "", "`TEXT` to record as the reason in the event log")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := schedules.ValidateScheduleName(args[0]); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		op := entropy.Operation{ID: entropy.NewID(), Reason: reason}
		info, err := cli.Patiently(ctx, a, func() (entropy.ScheduleInfo, error) { return service.SetSchedule(ctx, args[0], mode, op) })
		if err != nil {
			return err
		}
		return a.One(info, func() error {
			if info.Deleted {
				return a.Printf("%s  deleted\n", info.Name)
			}
			return a.Printf("%s  %s, next %s\n", info.Name, scheduleState(&info.Schedule), nextOf(&info))
		})
	})
}

func scheduleFireCommand(a *cli.App) *cobra.Command {
	var reason string
	c := &cobra.Command{Use: "fire NAME", Short: "Run a schedule's job now and print its ID", Args: cli.Argument(1, 1, "a schedule name")}
	c.Flags().StringVar(&reason, "reason", "", "`TEXT` to record as the reason in the event log")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := schedules.ValidateScheduleName(args[0]); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		op := entropy.Operation{ID: entropy.NewID(), Reason: reason}
		result, err := cli.Patiently(ctx, a, func() (entropy.SubmitResult, error) { return service.FireSchedule(ctx, args[0], op) })
		if err != nil {
			return err
		}
		return a.One(result, func() error { return a.Printf("%s\n", result.ID) })
	})
}

// Create creates a schedule and shows when it fires next.
func Create(ctx context.Context, a *cli.App, service cli.Client, spec entropy.ScheduleSpec) (info entropy.ScheduleInfo, err error) {
	op := entropy.Operation{ID: entropy.NewID()}
	info, err = cli.Patiently(ctx, a, func() (entropy.ScheduleInfo, error) { return service.CreateSchedule(ctx, spec, op) })
	if err != nil {
		return info, err
	}
	return info, a.One(info, func() error { return a.Printf("%s  next %s\n", info.Name, nextOf(&info)) })
}
