// Package slurmcmd implements squeue, sbatch, scancel and sinfo for users who come from
// Slurm. They accept the most common options and print Slurm's columns. The program
// acts as one of them when it is called by that name:
//
//	ln -s entropy /usr/local/bin/squeue
package slurmcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/jobcmd"
)

// Commands returns the stand-ins for Slurm's commands. The help does not list them.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{squeueCommand(a), jobcmd.SbatchCommand(a), jobcmd.SrunCommand(a), a.Group(&cobra.Command{Use: "slurm", Short: "Use Slurm's commands and scripts"}, jobcmd.SlurmFetchCommand(a)), scancelCommand(a), sinfoCommand(a)}
}

// slurmStates are Slurm's letters and words for states.
var slurmStates = map[entropy.State][2]string{
	entropy.Scheduled: {"PD", "PENDING"}, entropy.Pending: {"PD", "PENDING"}, entropy.Assigned: {"CF", "CONFIGURING"}, entropy.Running: {"R", "RUNNING"},
	entropy.Lost: {"NF", "NODE_FAIL"}, entropy.Retrying: {"RQ", "REQUEUED"}, entropy.Succeeded: {"CD", "COMPLETED"}, entropy.Failed: {"F", "FAILED"}, entropy.Canceled: {"CA", "CANCELLED"}, //nolint:misspell // as Slurm has it
}

func squeueCommand(a *cli.App) *cobra.Command {
	var user, name, states, partition, jobs string
	c := &cobra.Command{Use: "squeue", Hidden: true, Short: "List queued and running jobs in Slurm's columns", Args: cli.Argument(0, 0, "")}
	s := c.Flags()
	s.StringVarP(&user, "user", "u", "", "list only jobs of the tenant `USER`; your own login name lists all jobs, because users may share a token")
	s.StringVarP(&name, "name", "n", "", "list only jobs with this `NAME`")
	s.StringVarP(&states, "states", "t", "", "list only jobs in these `STATES`, such as PD,R or all")
	s.StringVarP(&partition, "partition", "p", "", "list only jobs in the queue `PARTITION`")
	s.StringVarP(&jobs, "jobs", "j", "", "list only these `JOBS`, separated by commas")
	s.Bool("me", false, "accepted for compatibility; has no effect")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		f := entropy.JobFilter{Name: name, Queue: partition, Limit: entropy.MaxBatch}
		if user != "" && user != a.Env("USER") {
			f.Tenant = user
		}
		for state, words := range slurmStates {
			wanted := strings.ToUpper(states)
			if wanted == "" && !state.Terminal() || wanted == "ALL" || slices.Contains(strings.Split(wanted, ","), words[0]) || slices.Contains(strings.Split(wanted, ","), words[1]) {
				f.States = append(f.States, state)
			}
		}
		slices.Sort(f.States)
		service, err := a.Connect()
		if err != nil {
			return err
		}
		wanted, err := selector(ctx, a, service, jobs)
		if err != nil {
			return err
		}
		page, err := service.Jobs(ctx, f)
		if err != nil {
			return err
		}
		a.Printf("%36s %9s %8s %8s %2s %10s %5s %s\n", "JOBID", "PARTITION", "NAME", "USER", "ST", "TIME", "NODES", "NODELIST(REASON)")
		for _, j := range page.Jobs {
			if !wanted(j) {
				continue
			}
			nodes, where := slurmNodes(j)
			if j.State == entropy.Pending || j.State == entropy.Scheduled {
				where = "(" + slurmReason(ctx, service, j) + ")"
			}
			if err := a.Printf("%36s %9s %8s %8s %2s %10s %5d %s\n", j.ID, cli.Shorten(j.QueueName(), 9), cli.Shorten(cli.Printable(cmp.Or(j.Spec.Name, jobcmd.WorkOf(&j.Spec))), 8), cli.Shorten(j.TenantName(), 8),
				slurmStates[j.State][0], slurmTime(j, a.Now()), nodes, where); err != nil {
				return err
			}
		}
		return nil
	})
}

// selector returns the test for squeue --jobs. A word that is no job's number, name or
// shortened ID selects the jobs whose ID starts with it.
func selector(ctx context.Context, a *cli.App, service entropy.Service, list string) (func(*entropy.Job) bool, error) {
	var prefixes []string
	ids := map[entropy.JobID]bool{}
	for ref := range strings.SplitSeq(list, ",") {
		id, err := a.ResolveJob(ctx, service, ref)
		_, _, short := entropy.Shortened(ref)
		switch code := entropy.ErrorCode(err); {
		case ref == "", err == nil && string(id) == ref, short && code == entropy.CodeConflict, code == entropy.CodeInvalid:
			prefixes = append(prefixes, ref)
		case err != nil:
			return nil, err
		default:
			ids[id] = true
		}
	}
	return func(j *entropy.Job) bool {
		return ids[j.ID] || j.Spec.Array != nil && ids[j.Spec.Array.Of] ||
			slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(string(j.ID), p) })
	}, nil
}

// slurmReason says in one of Slurm's words why a job waits, and where there is none in ours.
func slurmReason(ctx context.Context, s entropy.Service, j *entropy.Job) string {
	switch {
	case j.Held:
		return "JobHeldUser"
	case j.Blocked:
		return "Dependency"
	case j.State == entropy.Scheduled:
		return "BeginTime"
	}
	x, err := s.Explain(ctx, j.ID)
	if err != nil || len(x.Causes) == 0 {
		return "None"
	}
	if word := map[string]string{"busy": "Resources", "reserved": "Resources", "turn": "Priority", "next_claim": "None", "queue_limit": "QOSMaxJobsPerUserLimit"}[x.Causes[0].Code]; word != "" {
		return word
	}
	return cli.Printable(x.Causes[0].Text)
}

// slurmTime writes how long a job has run as [DAYS-]HOURS:MINUTES:SECONDS.
func slurmTime(j *entropy.Job, now time.Time) string {
	if j.StartedAt == nil {
		return "0:00"
	}
	end := now
	if j.FinishedAt != nil {
		end = *j.FinishedAt
	}
	s := int(max(0, end.Sub(*j.StartedAt)).Seconds())
	switch days, hours := s/86400, s/3600%24; {
	case days > 0:
		return fmt.Sprintf("%d-%02d:%02d:%02d", days, hours, s/60%60, s%60)
	case hours > 0:
		return fmt.Sprintf("%d:%02d:%02d", hours, s/60%60, s%60)
	}
	return fmt.Sprintf("%d:%02d", s/60, s%60)
}

func scancelCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "scancel JOB…", Hidden: true, Short: "Cancel jobs", Args: cli.Argument(1, -1, "a job ID")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		service, err := a.Connect()
		if err != nil {
			return err
		}
		ids, err := a.ResolveJobs(ctx, service, args)
		if err != nil {
			return err
		}
		for _, id := range ids {
			if _, err := service.Cancel(ctx, id, entropy.Operation{ID: entropy.NewID()}); err != nil {
				return err
			}
		}
		return nil
	})
}

func sinfoCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "sinfo", Hidden: true, Short: "List workers in Slurm's columns", Args: cli.Argument(0, 0, "")}
	return a.Command(c, func(ctx context.Context, _ []string) error {
		service, err := a.Connect()
		if err != nil {
			return err
		}
		workers, err := service.Workers(ctx)
		if err != nil {
			return err
		}
		by := map[string][]string{}
		for i := range workers {
			w := &workers[i]
			state := "idle"
			switch {
			case w.State == entropy.WorkerLeft:
				continue
			case w.State == entropy.WorkerLost:
				state = "down*"
			case w.Draining || w.Quarantined || w.Evacuating != "":
				state = "drain"
			case w.Running >= w.Slots:
				state = "alloc"
			case w.Running > 0:
				state = "mix"
			}
			by[state] = append(by[state], string(w.ID))
		}
		a.Printf("%-9s %5s %10s %6s %6s %s\n", "PARTITION", "AVAIL", "TIMELIMIT", "NODES", "STATE", "NODELIST")
		for _, state := range []string{"down*", "drain", "mix", "alloc", "idle"} {
			if n := len(by[state]); n > 0 {
				if err := a.Printf("%-9s %5s %10s %6d %6s %s\n", entropy.DefaultQueue+"*", "up", "infinite", n, state, strings.Join(by[state], ",")); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// slurmNodes returns the columns NODES and NODELIST of a job.
func slurmNodes(j *entropy.Job) (int, string) {
	if j.Spec.Nodes == nil {
		return 1, jobcmd.WorkerOf(j)
	}
	var hosts []string
	if a := j.LastAttempt(); a != nil {
		for i := range a.Members {
			hosts = append(hosts, string(a.Members[i].WorkerID))
		}
	}
	return cmp.Or(len(hosts), j.Spec.Nodes.Most), strings.Join(hosts, ",")
}
