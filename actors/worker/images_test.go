package worker

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/container/containertest"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/project"
)

// registrations is a control plane that records the container label of every registration.
type registrations struct {
	*fabric
	labels []string // values of the container label; "-" if it was absent
}

func (r *registrations) Register(ctx context.Context, reg jobs.Registration) (jobs.Registered, error) {
	label, ok := reg.Labels[jobs.LabelContainer]
	if !ok {
		label = "-"
	}
	defer r.do(func() { r.labels = append(r.labels, label) })
	return r.fabric.Register(ctx, reg)
}

func (r *registrations) awaitLabel(t *testing.T, n int, want string) {
	t.Helper()
	r.await(t, "a registration with the container label "+want, func() bool { return len(r.labels) >= n })
	r.do(func() {
		if r.labels[n-1] != want {
			t.Errorf("registrations %v, and the last has to carry %q", r.labels, want)
		}
	})
}

// proves W-6: a worker has the container label only while its runtime responds, and refuses jobs that it cannot run.
// Running jobs are not affected.
func TestRuntimeComesAndGoes(t *testing.T) {
	rt := containertest.Fake(t)
	rt.Set(t, containertest.Down, "")
	f := &registrations{fabric: newFabric(t)}
	f.startNode(Config{Service: f, Exec: true, ContainerRuntime: container.Docker, probe: 20 * time.Millisecond,
		Labels: map[string]string{jobs.LabelContainer: "invented"}})
	f.awaitLabel(t, 1, "-")
	image := script("echo in the image")
	image.Image = "image"
	refused := f.submitEdited("a", script("true"), func(a *jobs.Assignment) { a.Spec = image })
	f.await(t, "a refusal", func() bool { return refused.refusal != nil })
	if refused.refusal.Transient {
		t.Errorf("refusal %+v", refused.refusal)
	}
	rt.Clear(t, containertest.Down)
	f.awaitLabel(t, 2, container.Docker)
	dir := t.TempDir()
	run := f.submit("b", script(fmt.Sprintf("echo run > %[1]s/began; while [ ! -e %[1]s/go ]; do sleep 0.01; done", dir)))
	awaitLine(t, dir+"/began")
	done := f.submit("c", image)
	f.awaitDone(t, done)
	rt.Set(t, containertest.Down, "")
	f.awaitLabel(t, 3, "-")
	if err := os.WriteFile(dir+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f.awaitDone(t, run)
	f.do(func() {
		for _, j := range []*attempt{run, done} {
			if j.completion.Outcome != jobs.OutcomeSucceeded {
				t.Errorf("%+v", j.completion)
			}
		}
		if got := f.output(done, "stdout"); got != "in the image\n" {
			t.Errorf("log %q", got)
		}
	})
}

func imageJob() entropy.JobSpec {
	return entropy.JobSpec{Image: containertest.Image, Command: []string{"/box", "print", "before", "write", "$ENTROPY_ARTIFACT_DIR/ready", "yes",
		"await", "/entropy/artifact/go", "print", "after"}}
}

// proves W-8, W-6: an agent killed with kill -9 leaves a container running; the
// next one reports its end, its log and its artifacts once.
func TestAgentKilledBesideContainer(t *testing.T) {
	testenv.Release(t, "containers")
	containertest.Podman(t)
	dir := t.TempDir()
	f := newFabric(t)
	f.patience = await.Within(5 * time.Minute)
	kill := startAgent(t, f, dir, container.Podman)
	j := f.submit("a", imageJob())
	var artifacts string
	f.await(t, "the container", func() bool {
		artifacts = filepath.Join(dir, "work", string(j.id), "artifacts")
		_, err := os.Stat(artifacts + "/ready")
		return err == nil
	})
	kill()
	f.startNode(Config{DataDir: dir, Service: f, Exec: true, ContainerRuntime: container.Podman})
	if err := os.WriteFile(artifacts+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f.awaitDone(t, j)
	f.do(func() {
		if j.completes != 1 || j.completion.Outcome != jobs.OutcomeSucceeded || len(j.completion.Artifacts) != 2 {
			t.Errorf("%d completions, %+v", j.completes, j.completion)
		}
		if got := f.output(j, "stdout"); got != "before\nafter\n" {
			t.Errorf("log %q", got)
		}
	})
}

// A detected runtime is reported as down only after it has worked.
func TestDetectedRuntimeGoesDown(t *testing.T) {
	rt := containertest.Fake(t)
	t.Setenv("PATH", filepath.Dir(rt.Program))
	n := &Node{conf: Config{DataDir: t.TempDir(), ContainerRuntime: container.Auto}, exec: new(remote), log: slog.New(slog.DiscardHandler)}
	for _, want := range []string{"", container.Docker} {
		rt.Set(t, containertest.Down, "")
		n.findRuntime(t.Context())
		if got, used := n.expectedRuntime(), n.exec.images.Load(); got != want || used != nil {
			t.Errorf("expects %q and uses %v, want %q and none", got, used, want)
		}
		rt.Clear(t, containertest.Down)
		n.findRuntime(t.Context())
	}
}

// A worker with jobs registers with its runtime's last known state, instead of waiting for a slow probe.
func TestRestartWithAHungRuntime(t *testing.T) {
	rt := containertest.Fake(t)
	f := &registrations{fabric: newFabric(t)}
	conf := Config{DataDir: t.TempDir(), Service: f, Exec: true, ContainerRuntime: container.Docker}
	node := f.startNode(conf)
	f.await(t, "the runtime", func() bool { return slices.Contains(f.labels, container.Docker) })
	dir := t.TempDir()
	job := f.submit("a", script(fmt.Sprintf("echo run > %[1]s/began; while [ -e %[1]s/began ]; do sleep 0.01; done", dir)))
	awaitLine(t, dir+"/began")
	restart := func(meanwhile func()) {
		if err := node.stop(); err != nil {
			t.Fatal(err)
		}
		meanwhile()
		f.do(func() { f.labels = nil })
		node = f.startNode(conf)
	}
	restart(func() { rt.Set(t, containertest.Hang, "") })
	f.awaitLabel(t, 1, container.Docker)
	restart(func() { rt.Set(t, containertest.Down, "") })
	f.await(t, "the runtime's failure", func() bool { return slices.Contains(f.labels, "-") })
	restart(func() { rt.Clear(t, containertest.Down) })
	f.awaitLabel(t, 1, "-")
	if err := os.Remove(dir + "/began"); err != nil {
		t.Fatal(err)
	}
	f.awaitDone(t, job)
}

// A runtime that has never worked is reported, unlike those that are not installed.
func TestRuntimeErrorIsReported(t *testing.T) {
	rt := containertest.Fake(t)
	rt.Set(t, containertest.Down, "")
	t.Setenv("PATH", filepath.Dir(rt.Program))
	var log strings.Builder
	n := &Node{conf: Config{ContainerRuntime: container.Auto}, exec: new(remote), log: slog.New(slog.NewTextHandler(&log, nil))}
	n.findRuntime(t.Context())
	n.findRuntime(t.Context())
	const want = "docker does not work: Cannot connect to the Docker daemon"
	if got := n.exec.runtimeError.Load(); got != want || strings.Count(log.String(), want) != 1 || !n.exec.rulesDue.Load() {
		t.Errorf("error %q, log:\n%s", got, &log)
	}
}

func TestHereInAnImage(t *testing.T) {
	rt, f := containertest.Fake(t), &registrations{fabric: newFabric(t)}
	f.startNode(Config{Service: f, Exec: true, ContainerRuntime: container.Docker})
	f.awaitLabel(t, 1, container.Docker)
	spec := script("true")
	spec.Image, spec.Here = "image", &entropy.Here{Dir: entropy.Directory{Path: "/srv/proj"}, Copy: true}
	var err error
	spec.Project, _, err = project.Upload(t.Context(), f.sys, t.TempDir(), project.Options{})
	f.must(err)
	f.awaitDone(t, f.submit("a", spec))
	args := rt.Asked(t, "run")
	if !strings.Contains(args, "--workdir=/srv/proj") || strings.Count(args, "=/srv/proj") != 2 || !strings.Contains(args, "no-new-privileges") {
		t.Errorf("the copy is not mounted at its own path: %s", args)
	}
}
