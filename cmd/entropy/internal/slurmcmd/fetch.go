package slurmcmd

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/jobcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/format/shell"
)

func slurmFetchCommand(a *cli.App) *cobra.Command {
	c := jobcmd.FetchCommand(a, FetchDir)
	c.Short, c.Long, c.Example = "An alias of entropy fetch", "This is an alias of entropy fetch."+cli.RefsHelp, "  entropy slurm fetch 17"
	return c
}

// FetchDir returns the directory into which j's files are fetched by default: the one that j was submitted from. This
// command may itself run in a job, each of whose attempts has a different workspace directory. If j was submitted from
// one of those workspaces, FetchDir returns the corresponding path in the current one.
func FetchDir(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job) (string, error) {
	if dir := j.Spec.Batch.Dir.Path; dirid.ModeOf(&j.Spec) == dirid.InPlace {
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) && submit.InActor(a) {
			return "", entropy.Errorf(entropy.CodeNotFound, "job %s was not shipped, and its directory %s does not exist here", cli.JobRef(j), dir).
				WithHint("submit it with --ship")
		}
		return dir, nil
	}
	outer, err := submit.OuterJob(ctx, a)
	if err != nil {
		return "", err
	}
	dir := dirid.LocalPath(path.Clean(j.Spec.Batch.Dir.Path))
	if own := copyOf(a, outer); own != "" && j.Principal == outer.Principal {
		if below := submit.PathBelow(outer.Spec.Batch.Dir.Path, dir); below != "" {
			return path.Join(own, below), nil
		}
	}
	if below, ok := belowWorkspace(outer, dir); ok && j.Principal == outer.Principal {
		here, _ := os.Getwd() // on failure, the user must pass -O
		if rest, ok := belowWorkspace(outer, here); ok {
			return strings.TrimSuffix(here, rest) + below, nil
		}
	}
	named, err := os.Stat(dir)
	switch {
	case err != nil:
		return "", cli.Usagef("the directory that job %s was submitted from is not available here (%s); choose another, as in -O .",
			cli.JobRef(j), cli.Printable(err.Error()))
	case !isOwnDirectory(ctx, service, j, named):
		return "", cli.Usagef("job %s was submitted by another user or on another host; choose the directory, as in -O %s",
			cli.JobRef(j), cli.Printable(shell.Words(dir)))
	}
	return dir, nil
}

// isOwnDirectory reports whether a job's files may be written to the directory in its specification. Another user's
// job must not control where this process writes.
func isOwnDirectory(ctx context.Context, service cli.Client, j *entropy.Job, named os.FileInfo) bool {
	if here, err := os.Stat("."); err == nil && os.SameFile(here, named) {
		return true
	}
	if host, _ := os.Hostname(); j.Spec.Batch.Variables["SLURM_SUBMIT_HOST"] != host { // sbatch ignores the error too
		return false
	}
	own, _ := changes.IsOwnJob(ctx, service, j) // after an error, the user must pass -O
	return own
}
