package fleetcmd

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/jobref"
)

const filesLong = `See and free the disk space that your tenant uses on the control plane: the inputs,
artifacts, output, checkpoints, messages and records of its jobs.
An operator can limit it with entropy tenant set NAME --max-disk SIZE.`

func filesCommand(a *cli.App) *cobra.Command {
	return a.Group(&cobra.Command{Use: "files", Short: "Show disk usage, get a job's project, and delete the files of finished jobs", Long: filesLong},
		filesUsageCommand(a), filesProjectCommand(a), filesRemoveCommand(a))
}

func filesUsageCommand(a *cli.App) *cobra.Command {
	var tenant string
	c := &cobra.Command{Use: "usage", Short: "Show a tenant's disk usage and its largest jobs", Args: cli.Argument(0, 0, "")}
	c.Flags().StringVar(&tenant, "tenant", "", "show `TENANT` instead of your own")
	return a.ClientCommand(c, func(ctx context.Context, client cli.Client, _ []string) error {
		u, err := client.DiskUsage(ctx, tenant)
		if err != nil {
			return err
		}
		return a.One(u, func() error {
			if tenant == "" {
				defer noteOtherTenants(ctx, a, client, u.Tenant)
			}
			status, err := client.Status(ctx) // not every role may read it
			if err == nil && !slices.ContainsFunc(status.AlarmDetails, func(x service.Alarm) bool { return x.Kind == alarms.ResultsWaiting }) {
				return printUsage(a, &u, nil)
			}
			return printUsage(a, &u, waitingJobs(ctx, client, &u))
		})
	})
}

// noteOtherTenants tells an admin which of the users' tenants take the most space.
func noteOtherTenants(ctx context.Context, a *cli.App, client cli.Client, own string) {
	if own != jobs.DefaultTenant {
		return
	}
	tokens, _ := client.Tokens(ctx) // only admins may list them
	sizes := map[string]int64{"": 0, own: 0}
	for _, t := range tokens {
		if _, known := sizes[t.Tenant]; !known {
			u, _ := client.DiskUsage(ctx, t.Tenant) // --tenant reports an error
			sizes[t.Tenant] = u.Total + u.Changes
		}
	}
	var largest []string
	for _, name := range slices.SortedFunc(maps.Keys(sizes), func(x, y string) int { return cmp.Compare(sizes[y], sizes[x]) }) {
		if sizes[name] > 0 {
			largest = append(largest, name+" ("+human.Size(sizes[name])+")")
		}
	}
	if len(largest) > 0 {
		a.Notef("add --tenant for the files of %s", human.Some(largest, 10))
	}
}

// waitingJobs returns which of the largest jobs have files that wait for disk space. Errors only omit a mark.
func waitingJobs(ctx context.Context, client cli.Client, u *service.DiskUsage) map[entropy.JobID]bool {
	waiting := map[entropy.JobID]bool{}
	for _, j := range u.Largest {
		waiting[j.ID], _ = changes.WaitsForRoom(ctx, client, j.ID)
	}
	return waiting
}

func printUsage(a *cli.App, u *service.DiskUsage, waiting map[entropy.JobID]bool) error {
	t := new(cli.Table)
	t.Row("Tenant", u.Tenant)
	t.Row("Total", withLimit(human.Size(u.Total), human.Size(u.Limit), u.Limit > 0))
	t.Row("Inputs", human.Size(u.Inputs))
	t.Row("Artifacts", human.Size(u.Artifacts))
	t.Row("Output", human.Size(u.Output))
	t.Row("Checkpoints", human.Size(u.Checkpoints))
	t.Row("Messages", human.Size(u.Messages))
	t.Row("Records", human.Size(u.Records))
	t.Row("Unused uploads", human.Size(u.Uploads))
	if u.Changes > 0 {
		t.Row("Project changes", human.Size(u.Changes)+" (not in the total)")
	}
	if u.Unpruned > 0 {
		t.Row("Awaiting prune", human.Size(u.Unpruned)+" (not in the total)")
	}
	if u.Uploads > 0 {
		defer a.Notef("to delete the unused uploads: entropy files rm --unused --tenant %s", u.Tenant)
	}
	if err := t.Write(a.Stdout); err != nil || len(u.Largest) == 0 {
		return err
	}
	defer a.Notef("to delete the files of a finished job: entropy files rm JOB")
	defer a.NoteLimit(len(u.Largest), 20, "these are the largest jobs")
	t = new(cli.Table)
	t.Row("JOB", "NAME", "SIZE", "FINISHED")
	for _, j := range u.Largest {
		finished := map[bool]string{true: "yes", false: "no"}[j.Finished]
		if waiting[j.ID] {
			finished += " (more files wait on a worker)"
		}
		t.Row(string(j.ID), cli.Dash(cli.Printable(j.Name)), human.Size(j.Bytes), finished)
	}
	if err := a.Printf("\n"); err != nil {
		return err
	}
	return t.Write(a.Stdout)
}

const filesRemoveLong = `Delete the inputs, artifacts, output, checkpoints and messages of finished jobs and arrays.
This cannot be undone. The jobs stay in the list, but a retry is refused once its inputs have left
the disk. A file that another job also uses is kept for that job. Messages and job records
leave the quota at once, and the journal when the job is pruned.`

func filesRemoveCommand(a *cli.App) *cobra.Command {
	var unused, yes bool
	var tenant string
	c := &cobra.Command{Use: "rm [JOB...]", Aliases: []string{"delete"}, Short: "Delete the files of finished jobs", Long: filesRemoveLong,
		Example: "  entropy files rm 41 42\n  entropy files rm --unused"}
	c.Flags().BoolVar(&yes, "yes", false, "also discard files that a worker has not delivered yet; without it their jobs are skipped")
	c.Flags().BoolVar(&unused, "unused", false, "delete uploads that no job uses, such as those of a refused job")
	c.Flags().StringVar(&tenant, "tenant", "", "with --unused, delete those of `TENANT` instead of your own")
	return a.Command(cli.WithOriginal(c), func(ctx context.Context, args []string) error {
		if unused == (len(args) > 0) || tenant != "" && !unused {
			return cli.Usagef("give either jobs or --unused; --tenant applies only to --unused")
		}
		client, err := a.Connect()
		if err != nil {
			return err
		}
		if unused {
			deleted, err := client.DeleteUploads(ctx, tenant)
			if err != nil {
				return err
			}
			return a.One(deleted, func() error { return a.Printf("deleted %s of unused uploads\n", human.Size(deleted.Bytes)) })
		}
		ids, err := a.ResolveJobsToDelete(ctx, client, args)
		if err != nil {
			return err
		}
		if !jobs.OriginalFrom(ctx) {
			if ids, err = addRetries(ctx, client, ids); err != nil {
				return err
			}
		}
		return deleteFiles(ctx, a, client, ids, yes)
	})
}

// addRetries inserts the retries of each array before it, so that an unfinished retry stops the deletion early.
func addRetries(ctx context.Context, client cli.Client, ids []entropy.JobID) (all []entropy.JobID, err error) {
	for _, id := range ids {
		var retries []entropy.JobID
		j, err := client.Job(jobs.WithOriginal(ctx, true), id)
		if err == nil && j.State.Terminal() {
			retries, err = jobref.RetryIDs(ctx, client, j, nil)
		}
		if err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound { // deleteFiles reports a missing job
			return nil, err
		}
		all = append(append(all, retries...), id)
	}
	return all, nil
}

// deleteFiles deletes the files of jobs in order. Unless confirmed, it skips jobs with files in transit, and then returns
// an error. It stops at any other refusal.
func deleteFiles(ctx context.Context, a *cli.App, client cli.Client, ids []entropy.JobID, confirmed bool) error {
	var all service.DeletedFiles
	var skipped []string
	before, unmeasured := usageOfOwners(ctx, client, ids)
	remove := client.DeleteFiles
	if confirmed {
		remove = client.DiscardFiles
	}
	for i, id := range ids {
		deleted, err := remove(ctx, id)
		if changes.IsOnlyCopy(err) {
			a.Notef("%s", entropy.AsError(err).Message)
			skipped = append(skipped, cli.RefOf(ctx, client, id))
		} else if err != nil {
			if i > len(skipped) {
				a.Notef("the files of %d of %d jobs were deleted", i-len(skipped), len(ids))
			}
			return err
		}
		all.Jobs += deleted.Jobs
	}
	if unmeasured == nil && len(skipped) < len(ids) {
		unmeasured = noteFreed(ctx, a, client, before)
	}
	if unmeasured != nil {
		a.Notef("cannot measure the freed space: %v", unmeasured)
	}
	err := a.One(all, func() error { return a.Printf("jobs whose files were deleted: %d\n", all.Jobs) })
	if err != nil || len(skipped) == 0 {
		return err
	}
	return entropy.Errorf(entropy.CodeConflict, "skipped %s (%s) whose files are still on a worker", human.Count(len(skipped), "job"), human.Some(skipped, 10)).
		WithHint("they arrive once the worker is connected and the control plane has room; add --yes to discard them")
}

// usageOfOwners returns the disk usage of each tenant that owns one of the jobs.
func usageOfOwners(ctx context.Context, client cli.Client, ids []entropy.JobID) (map[string]service.DiskUsage, error) {
	usage := make(map[string]service.DiskUsage)
	for _, id := range ids {
		j, err := client.Job(ctx, id)
		if err != nil {
			return nil, err
		}
		if _, known := usage[j.TenantName()]; !known {
			if usage[j.TenantName()], err = client.DiskUsage(ctx, j.TenantName()); err != nil {
				return nil, err
			}
		}
	}
	return usage, nil
}

// noteFreed prints how much space each tenant has freed. Summing the jobs' sizes would be wrong, because jobs share
// files.
func noteFreed(ctx context.Context, a *cli.App, client cli.Client, before map[string]service.DiskUsage) error {
	for _, tenant := range slices.Sorted(maps.Keys(before)) {
		now, err := client.DiskUsage(ctx, tenant)
		if err != nil {
			return err
		}
		if freed := before[tenant].Total + before[tenant].Changes - now.Total - now.Changes; freed > 0 {
			a.Notef("freed %s; tenant %s now uses %s", human.Size(freed), tenant, human.Size(now.Total))
		} else {
			a.Notef("no space was freed: tenant %s uses %s for other jobs, schedules and uploads", tenant, human.Size(now.Total))
		}
		if kept := now.Unpruned - before[tenant].Unpruned; kept > 0 {
			a.Notef("the journal holds %s of messages and job records until the jobs are pruned", human.Size(kept))
		}
	}
	return nil
}
