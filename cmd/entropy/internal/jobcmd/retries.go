package jobcmd

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// withOriginal adds --original to a command, and passes it on in the command's context.
func withOriginal(c *cobra.Command) *cobra.Command {
	original := c.Flags().Bool("original", false, "use an array's original members instead of their latest runs")
	c.PreRun = func(c *cobra.Command, _ []string) { c.SetContext(jobs.WithOriginal(c.Context(), *original)) }
	return c
}

// SampleMember returns a member of an array in the first of the states that has one. It falls back to the first member.
func SampleMember(ctx context.Context, service cli.Client, array *entropy.Job, states ...entropy.State) (entropy.JobID, error) {
	if i := slices.IndexFunc(states, func(s entropy.State) bool { return array.Array.States[s] > 0 }); i >= 0 {
		page, err := service.Jobs(ctx, entropy.JobFilter{OmitEnv: true, Array: array.ID, States: states[i : i+1], Limit: entropy.MaxBatch})
		if err != nil {
			return "", err
		}
		if n := len(page.Jobs); n > 0 {
			return page.Jobs[n-1].ID, nil
		}
	}
	return entropy.MemberID(array.ID, array.Array.First), nil
}

// noteLeftovers checks the download directory of each array member that ran more than once. It warns about files there
// that are not among the member's results, because they may have been downloaded from a failed attempt.
func noteLeftovers(a *cli.App, dir string, all []jobFiles) {
	var extra []string
	for _, l := range all {
		if !l.retried {
			continue
		}
		own, folder := make(map[string]bool), filepath.Join(dir, l.folder)
		for _, f := range l.files {
			own[f.Name] = true
		}
		_ = fs.WalkDir(os.DirFS(folder), ".", func(name string, d fs.DirEntry, err error) error { // the directory may not exist
			if err == nil && !d.IsDir() && !own[name] {
				extra = append(extra, filepath.Join(folder, name))
			}
			return nil
		})
	}
	if len(extra) > 0 {
		a.Notef("warning: these files are not results, and may be from a failed attempt: %s", cli.Printable(human.Some(extra, 5)))
	}
}

// noteMissing warns if members of an array have not succeeded, so that their results are missing or partial.
func noteMissing(a *cli.App, array *entropy.Job, list []jobFiles, members []*entropy.Job) {
	var indexes []string
	succeeded := 0
	for i, m := range members {
		if m.State == entropy.Succeeded && !list[i].deleted {
			succeeded++
		} else if len(indexes) < 10 {
			indexes = append(indexes, list[i].folder)
		}
	}
	missing := array.Array.Count - succeeded
	if missing <= 0 {
		return
	}
	if missing > len(indexes) {
		indexes = append(indexes, "...")
	}
	a.Notef("warning: the results of %d of %d members are missing (%s); see: entropy job %s",
		missing, array.Array.Count, strings.Join(indexes, ", "), cli.JobRef(array))
}
