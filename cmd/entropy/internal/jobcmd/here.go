package jobcmd

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// shippedHere reports whether a job of --here may run in a copy, so that its files must be fetched.
func shippedHere(spec *entropy.JobSpec) bool { return spec.Here != nil && spec.Project != nil }

// fetchHere brings the files of a job that this command has submitted into the current directory. It prints a summary
// on stderr, because stdout belongs to the job.
func fetchHere(ctx context.Context, a *cli.App, service cli.Client, j *entropy.Job) error {
	var paths strings.Builder
	quiet := *a
	quiet.Stdout, quiet.Global.Output = &paths, cli.OutputText
	err := fetchProject(ctx, &quiet, service, j, ".")
	if paths.Len() > 0 {
		a.Notef("fetched %s", human.Some(strings.Split(strings.TrimSuffix(paths.String(), "\n"), "\n"), 3))
	}
	if err != nil {
		cause, _ := cli.Describe(err)
		return fmt.Errorf("job %[1]s %s, but not all its files were fetched: %s; to try again, run: entropy fetch %[1]s", cli.JobRef(j), EndOf(j), cause)
	}
	return nil
}

// finish fetches the files of a job that has ended, or says how to. A signal interrupts the fetch.
func (r *runner) finish(ctx context.Context, j *entropy.Job, signals <-chan os.Signal) error {
	if !shippedHere(&j.Spec) {
		noteChanges(r.a, j)
		return r.verdict(j)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fetched := make(chan error, 1)
	go func() { fetched <- fetchHere(ctx, r.a, r.service, j) }()
	for {
		select {
		case s := <-signals:
			if s != cli.SignalResized {
				cancel()
			}
		case err := <-fetched:
			if err != nil {
				return err
			}
			return r.verdict(j)
		}
	}
}
