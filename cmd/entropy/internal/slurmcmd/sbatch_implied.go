package slurmcmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// maxNamesakes limits how many finished jobs of the same name pass their files to a --dependency=singleton job.
const maxNamesakes = 100

// addImplied adds dependencies that the user did not name. In a shared directory, the new job would also see the files
// written by retries of its dependencies and, with --dependency=singleton, by finished jobs of the same name. If those
// jobs ran in uploaded copies, the new job must depend on them to get their files.
func (b *batchJob) addImplied(ctx context.Context, service cli.Client, c *chain) error {
	spec := &b.sub.Spec
	implied, err := b.namesakes(ctx, service)
	if err != nil {
		return err
	}
	for _, up := range c.after {
		if up == nil || !shipped.Is(&up.Spec) || up.FinishedAt == nil && up.Array == nil || !b.sameDirectory(up) {
			continue
		}
		retries, err := reruns.Since(ctx, service, up, *cmp.Or(up.FinishedAt, &up.CreatedAt))
		if err != nil {
			return err
		}
		implied = append(implied, retries...)
	}
	var refs []string
	for _, id := range implied {
		if b.dependsOn(id) {
			continue
		}
		switch up, err := service.Job(ctx, id); {
		case err != nil:
			return err
		case ranInPlace(up), b.outer != nil && up.Parent() != b.outer.ID: // the directory already has this job's files
		case up.FilesDeletedAt != nil:
			b.a.Remarkf("the files of job %s were deleted, so this job gets only those that you have fetched", cli.JobRef(up))
		default:
			spec.After = append(spec.After, entropy.Dependency{Job: id, On: jobs.OnEnd})
			c.after, refs = append(c.after, up), append(refs, cli.JobRef(up))
		}
	}
	if len(refs) > 0 && !b.trustsPath() {
		b.inform("the job also continues with the files of job %s (a retry of a dependency, or an earlier job of this name)", human.Some(refs, 5))
	}
	return nil
}

func (b *batchJob) dependsOn(id entropy.JobID) bool {
	return slices.ContainsFunc(b.sub.Spec.After, func(d entropy.Dependency) bool { return d.Job == id })
}

// namesakes returns the earlier jobs whose files a --dependency=singleton job should inherit: those that have the same
// name, user and directory, and whose directory was uploaded. It searches from newest to oldest, and stops at the
// previous singleton job, which has already inherited the files of older ones.
func (b *batchJob) namesakes(ctx context.Context, service cli.Client) (ids []entropy.JobID, _ error) {
	if !b.script.Translation.IsSingleton() {
		return nil, nil
	}
	spec := &b.sub.Spec
	for j, err := range pages.Jobs(ctx, service.Jobs, entropy.JobFilter{OmitEnv: true, Fold: true, Name: spec.Name, Tenant: spec.Tenant}) {
		if err != nil {
			return nil, err
		}
		id := j.ID
		if j.Spec.Array != nil {
			id = j.Spec.Array.Of
		}
		if j.Spec.Batch == nil || j.Spec.Batch.User != spec.Batch.User || !b.sameDirectory(j) || slices.Contains(ids, id) || b.dependsOn(id) && !isSingleton(j) {
			continue
		}
		if len(ids) == maxNamesakes {
			b.a.Remarkf("this job gets the files of only the last %d ended jobs of its name; fetch the others first", maxNamesakes)
			break
		}
		if shipped.Is(&j.Spec) {
			ids = append(ids, id)
		}
		if isSingleton(j) && j.Spec.RetryOf == "" {
			break
		}
	}
	return ids, nil
}

func isSingleton(j *entropy.Job) bool { return slurm.IsSingleton(j.Spec.Batch.Variables) }
