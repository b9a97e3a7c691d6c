package supervisor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// proves S-4: setLimits gives a cgroup the limits of its next run, and writes only the values that change.
func TestHold(t *testing.T) {
	g := &cgroup{path: t.TempDir()}
	all := controllers{Memory: true, CPU: true, Processes: true}
	for i, c := range []struct {
		by      controllers
		limits  Limits
		written string
	}{
		{all, Limits{}, ""},
		{all, Limits{Processes: 10}, "pids.max=10"},
		{all, Limits{Processes: 10, CPU: entropy.Unit}, ""},
		{all, Limits{Processes: 10, CPU: 2500, Memory: 1 << 30}, "cpu.weight=250 memory.max=1073741824 memory.oom.group=1 memory.swap.max=0"},
		{all, Limits{Processes: 10, CPU: 1, Memory: 1 << 30}, "cpu.weight=1"},
		{all, Limits{}, "cpu.weight=100 memory.max=max memory.oom.group=0 memory.swap.max=max pids.max=max"},
		{controllers{Processes: true}, Limits{Processes: 5, CPU: 3000, Memory: 1 << 30}, "pids.max=5"},
	} {
		if err := g.setLimits(c.limits.forCgroup(c.by)); err != nil {
			t.Fatal(err)
		}
		files, err := filepath.Glob(g.path + "/*") // sorted
		if err != nil {
			t.Fatal(err)
		}
		var written []string
		for _, f := range files {
			if err := os.Chmod(f, 0o600); err != nil { // outside a cgroup, setLimits creates the files with mode 0
				t.Fatal(err)
			}
			b, err := os.ReadFile(f)
			if err == nil {
				err = os.Remove(f)
			}
			if err != nil {
				t.Fatal(err)
			}
			written = append(written, filepath.Base(f)+"="+string(b))
		}
		if got := strings.Join(written, " "); got != c.written {
			t.Errorf("%d: written %q, want %q", i, got, c.written)
		}
	}
}

// proves S-4: the message for a job that hit a limit identifies that limit.
func TestLimitIsTold(t *testing.T) {
	d := &diagnosis{item: &StartItem{Limits: Limits{Memory: 2e9, Processes: 50}}, memory: memoryCounters{kills: 1, full: 1, refused: 1}}
	for want, after := range map[string]memoryCounters{
		"": {kills: 2, full: 1, refused: 1}, // an OOM kill, but the job did not reach its own limit
		"out of memory: it exceeded its --mem limit of 2 GB":         {kills: 2, full: 2, refused: 2},
		"it reached this worker's limit of 50 processes and threads": {kills: 1, full: 1, refused: 9},
	} {
		if got := d.overLimit(after); !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%+v: %q, want %q", after, got, want)
		}
	}
	for n, want := range map[int64]string{2 << 30: "2 GiB", 1500e6: "1500 MB", 1<<30 + 1<<20: "1025 MiB", 12345678: "11 MiB"} {
		if got := sizeWords(n); got != want {
			t.Errorf("%d: %q, want %q", n, got, want)
		}
	}
}

// proves S-4: per-process limits apply to the intended job, and do not carry over to the next job.
func TestBounds(t *testing.T) {
	dir := t.TempDir()
	job := func(id string) StartItem {
		return sh(id, "{ grep NoNewPrivs: /proc/self/status; ulimit -Sc; } >"+dir+"/"+id+"; exec head -c 3000000 /dev/zero >big")
	}
	said := func(id string) []string {
		return strings.Fields(string(first(os.ReadFile(filepath.Join(dir, id)))))
	}
	held := job("held")
	held.Limits = Limits{Tame: true, FileSize: 2 << 20}
	s := startSupervisor(t, held)
	ctx := await.Context(t, time.Minute)
	list, err := s.client.Exits(ctx, 0, 1)
	if err != nil {
		t.Fatal(err)
	}
	if c := list[0].Completion; c.Outcome != jobs.OutcomeFailed || !strings.Contains(c.Message, "it exceeded its file size limit") {
		t.Errorf("%+v", c)
	}
	if got := said("held"); len(got) != 3 || got[1] != "1" || got[2] != "0" {
		t.Errorf("held: %q", got)
	}
	if errs, err := s.client.Start(ctx, []StartItem{job("free")}); err != nil || errs[0] != nil {
		t.Fatal(err, errs)
	}
	if list, err = s.client.Exits(ctx, list[0].Completion.CompletionSeq, 1); err != nil || list[0].Completion.Outcome != jobs.OutcomeSucceeded {
		t.Errorf("the next job: %+v, %v", list, err)
	}
	if got := said("free"); len(got) != 3 || !tame() && got[1] != "0" {
		t.Errorf("free: %q", got)
	}
}

// proves S-4: Try reports which limits are enforced, and why the others are not.
func TestTry(t *testing.T) {
	s := startSupervisor(t, sh("a", "exit 0"))
	ctx := await.Context(t, time.Minute)
	if err := s.client.Tell(ctx, "the rules"); err != nil {
		t.Fatal(err)
	}
	got, err := s.client.Try(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if f := got.Found; !f.Tame || !f.FileSize || f.Firm != mayRaise() || f.UID != os.Geteuid() || string(got.Told) != `"the rules"` {
		t.Errorf("%+v", got)
	}
	if all := got.Memory && got.CPU && got.Processes; all != (got.Lack == "") || all != (got.Why == "") {
		t.Errorf("what is lacking is not said, or nothing is: %+v", got)
	}
}
