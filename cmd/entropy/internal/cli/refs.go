package cli

import (
	"bufio"
	"context"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
	"github.com/entropy-fabric/entropy/internal/jobref"
)

// maxRefs limits the number of jobs that can be passed to one command.
const maxRefs = 100_000

// RefsHelp is the text appended to the help of commands that take jobs as arguments.
const RefsHelp = `

JOB is a job ID, a job number, a job name, or last for your newest job.
Add .3 for member 3 of an array, as in 17.3. A named actor is KIND/NAME.`

// ConnectJob connects to the control plane and resolves one job reference.
func ConnectJob(ctx context.Context, a *App, ref string) (Client, entropy.JobID, error) {
	service, err := a.Connect()
	if err != nil {
		return nil, "", err
	}
	ids, err := a.ResolveJobs(ctx, service, []string{ref})
	if err != nil {
		return nil, "", err
	}
	return service, ids[0], nil
}

// FindJob returns the job that ref identifies. Unlike [ConnectJob], it fails at once if the control plane is unreachable.
func FindJob(ctx context.Context, a *App, service Client, ref string) (*entropy.Job, error) {
	if err := core.ValidateID("job ID", ref); ref == "" {
		return nil, err
	}
	found, err := service.ResolveJob(ctx, jobs.Ref{Text: ref, Unique: a.uniqueNames})
	return a.noted(found).Job, err
}

// ConnectJobs connects to the control plane and resolves the job references in args to distinct IDs, in order. All are
// resolved before the caller acts on any. It does not connect if args contain no reference.
func ConnectJobs(ctx context.Context, a *App, args []string) (Client, []entropy.JobID, error) {
	refs, err := readRefs(a, args)
	if err != nil || len(refs) == 0 {
		return nil, nil, err
	}
	service, err := a.Connect()
	if err != nil {
		return nil, nil, err
	}
	ids, err := a.ResolveJobs(ctx, service, refs)
	seen := make(map[entropy.JobID]bool, len(ids))
	return service, slices.DeleteFunc(ids, func(id entropy.JobID) bool {
		again := seen[id]
		seen[id] = true
		return again
	}), err
}

// readRefs returns the distinct arguments, with "-" replaced by the lines of standard input.
func readRefs(a *App, args []string) ([]string, error) {
	var refs []string
	seen := make(map[string]bool)
	add := func(ref string) {
		if !seen[ref] {
			seen[ref], refs = true, append(refs, ref)
		}
	}
	for _, arg := range args {
		if arg != "-" {
			add(arg)
			continue
		}
		in, err := textfile.NewReader(a.Stdin, textfile.Options{})
		if err != nil {
			return nil, Usagef("cannot read standard input: %v", err)
		}
		lines := bufio.NewScanner(in)
		for len(refs) <= maxRefs && lines.Scan() {
			if s := strings.TrimSpace(lines.Text()); s != "" {
				add(s)
			}
		}
		if err := textfile.ScanError(lines, bufio.MaxScanTokenSize); err != nil {
			return nil, Usagef("cannot read standard input: %v", err)
		}
	}
	if len(refs) > maxRefs {
		return nil, Usagef("too many jobs: one command takes at most %d", maxRefs)
	}
	return refs, nil
}

// ResolveAfter replaces the job references of dependencies by IDs.
func ResolveAfter(ctx context.Context, a *App, after []*entropy.Dependency) error {
	if len(after) == 0 {
		return nil
	}
	refs := make([]string, len(after))
	for i, d := range after {
		refs[i] = string(d.Job)
	}
	service, err := a.Connect()
	if err != nil {
		return err
	}
	ids, err := a.ResolveJobs(ctx, service, refs)
	for i, id := range ids {
		after[i].Job = id
	}
	return err
}

// RefOf returns a job's number for use in a hint, or its ID if the lookup fails.
func RefOf(ctx context.Context, service Client, id entropy.JobID) string {
	return jobref.OfID(ctx, service, id)
}
