package fleetcmd

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// pagedJobs is a control plane that lists one job per page.
type pagedJobs struct {
	cli.Client
	jobs []*entropy.Job
}

func (p pagedJobs) Jobs(_ context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	i := len(f.Cursor)
	page := entropy.JobPage{Jobs: p.jobs[i : i+1]}
	if i+1 < len(p.jobs) {
		page.Next = f.Cursor + "x"
	}
	return page, nil
}

// `worker show` lists one worker's jobs, including multi-node jobs. Both `worker show` and `top` print job numbers.
func TestJobsOfAWorker(t *testing.T) {
	service := pagedJobs{jobs: []*entropy.Job{
		{ID: "new", Number: 1234, State: entropy.Running, Attempts: []entropy.Attempt{{WorkerID: "w1"}}},
		{ID: "other", Number: 7, State: entropy.Running, Attempts: []entropy.Attempt{{WorkerID: "w10"}}},
		{ID: "old", State: entropy.Running, Attempts: []entropy.Attempt{{WorkerID: "w2", Members: []jobs.JobMember{{WorkerID: "w2"}, {WorkerID: "w1"}}}}},
	}}
	jobs, err := cli.JobsOn(t.Context(), service, "w1")
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	a := &cli.App{Stdout: &out, Now: time.Now}
	if err := drawWorker(a, &workerDetail{Jobs: jobs}); err != nil {
		t.Fatal(err)
	}
	if !regexp.MustCompile(`\nJOB .*\n1234 .*\nold .*\n$`).MatchString(out.String()) {
		t.Errorf("worker show printed:\n%s", out.String())
	}
	head, lines := (&top{a: a, view: 'j', jobs: jobs}).body(100)
	if !strings.HasPrefix(head, "JOB   STATE") || !strings.HasPrefix(lines[0].text, "1234  running") || !strings.HasPrefix(lines[1].text, "-     running") {
		t.Errorf("top shows %q, %v", head, lines)
	}
}
