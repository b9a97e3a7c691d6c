package journeys

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// outcome is what happens to a job that meets an event in a phase.
type outcome struct {
	text     string        // as in the manual
	state    entropy.State // at the end; "" for a canceled job that may already have succeeded
	runs     int           // how often the program starts
	requeued bool          // the event ends an attempt, and another follows
}

var (
	continues   = outcome{"continues", entropy.Succeeded, 1, false}
	requeued    = outcome{"is requeued", entropy.Succeeded, 1, true}
	resumes     = outcome{"resumes from its checkpoint", entropy.Succeeded, 2, true}
	neverRuns   = outcome{"ends without running", entropy.Canceled, 0, false}
	canceled    = outcome{"ends; keeps its checkpoint", entropy.Canceled, 1, false}
	timesOut    = outcome{"fails; keeps its checkpoint", entropy.Failed, 1, false}
	filesFollow = outcome{"ends; keeps its files", "", 1, false}
)

// phase is a row of the table.
type phase struct {
	name  string
	large string // the file that is transferred in it, or ""
	route string // the route of that transfer; DATA stands for the input's hash
	// The outcomes of the events that stop jobs. After every other event a job continues.
	cancel, preemption, evacuation, limit outcome
}

var phases = []phase{
	{"download", "data", "GET /v1/worker/blobs/DATA", neverRuns, requeued, requeued, continues},
	{"restore", "state", "GET /v1/worker/checkpoints/", neverRuns, requeued, requeued, continues},
	{"setup", "", "", neverRuns, requeued, requeued, continues},
	{"run", "", "", canceled, resumes, resumes, timesOut},
	{"checkpoint upload", "state", "PUT /v1/worker/checkpoints/", canceled, resumes, resumes, timesOut},
	{"result upload", "result", "PUT /v1/worker/artifacts/", filesFollow, continues, continues, continues},
}

// event is a column of the table. Its function returns while the jobs are still held, with an optional function to
// call after they are released.
type event struct {
	name    string
	apply   func(*lab, outcome) (finish func())
	outcome func(phase) outcome
}

func always(phase) outcome { return continues }

// These events need a worker with mounts of its own.
const hungMount, smallDisk = "a mount hangs", "the disk is too small"

var events = []event{
	{"outage", (*lab).outage, always},
	{"stall", (*lab).stall, always},
	{"worker restart", (*lab).restartWorker, always},
	{"control plane restart", (*lab).restartControl, always},
	{"failover", (*lab).failOver, always},
	{hungMount, (*lab).hangMount, always},
	{smallDisk, (*lab).shrinkDisk, always},
	{"cancel", (*lab).cancel, func(p phase) outcome { return p.cancel }},
	{"preemption", (*lab).preempt, func(p phase) outcome { return p.preemption }},
	{"evacuation", (*lab).evacuate, func(p phase) outcome { return p.evacuation }},
	{"time limit", (*lab).passLimit, func(p phase) outcome { return p.limit }},
}

// TestPhases holds a job of each kind in each phase, applies each event, and checks what the user gets.
func TestPhases(t *testing.T) {
	testenv.Program(t, "flock")
	t.Parallel()
	for _, p := range phases {
		for _, e := range events {
			if e.name == "stall" && !strings.HasPrefix(p.route, "PUT") { // a download takes two minutes to time out
				continue
			}
			t.Run(p.name+","+e.name, func(t *testing.T) {
				t.Parallel()
				l, want := newLab(t, e.name), e.outcome(p)
				l.enter(p)
				if e.name == "evacuation" { // afterward the worker takes no jobs
					l.runNeighbor()
				}
				finish := e.apply(l, want)
				if e.name != "evacuation" {
					l.runNeighbor()
				}
				close(l.link.opened)
				l.unlock("setup")
				if finish != nil {
					finish()
				}
				if want.state == entropy.Succeeded && p.name != "result upload" {
					l.awaitAll("save a checkpoint", hasCheckpoint)
				}
				l.unlock("run")
				l.check(p, want)
				if moved := l.link.most(); moved >= largeFile+holdAfter {
					t.Errorf("a transfer began again: it moved %d bytes for a file of %d\n%s", moved, largeFile, l.link.history())
				}
			})
		}
	}
}

// A cancel does not wait for the checkpoint that a preempted job is still uploading.
func TestCancelAfterPreemption(t *testing.T) {
	testenv.Program(t, "flock")
	t.Parallel()
	l, p := newLab(t, "cancel"), phases[slices.IndexFunc(phases, func(p phase) bool { return p.name == "checkpoint upload" })]
	l.enter(p)
	l.preempt(resumes)
	l.cancel(canceled)
	close(l.link.opened)
	l.check(p, canceled)
}

func hasCheckpoint(_ kind, j *entropy.Job) bool { return len(j.Checkpoints) > 0 }

// enter submits the jobs, and returns when they are held in a phase.
func (l *lab) enter(p phase) {
	l.lock("run")
	if l.lock("setup"); p.name != "setup" {
		l.unlock("setup")
	}
	l.submit(p)
	held := len(kinds)
	switch p.name {
	case "download":
		held = 1 // the jobs share it
	case "setup":
		l.awaitAll("begin its setup", func(k kind, _ *entropy.Job) bool { return l.Read("builds."+k.name) != "" })
	case "run", "restore", "result upload":
		l.awaitAll("save a checkpoint", func(k kind, j *entropy.Job) bool { return hasCheckpoint(k, j) && l.Read("runs."+k.name) != "" })
	}
	switch p.name {
	case "restore":
		l.Sh("rm runs.*")
		for _, id := range l.jobs {
			_, err := l.client.Requeue(l.t.Context(), id, entropy.Operation{ID: entropy.NewID()})
			l.must(err)
		}
	case "result upload":
		l.unlock("run")
	}
	await.Until(l.t, "the transfers to be held", func() bool { return p.route == "" || l.link.holding() == held })
	l.awaitAll("be accepted", func(k kind, j *entropy.Job) bool {
		return j.State == entropy.Succeeded || j.State == entropy.Running && (p.name != "checkpoint upload" || l.Read("runs."+k.name) != "")
	})
}

// check waits for the jobs' ends, and compares them with the table.
func (l *lab) check(p phase, want outcome) {
	l.awaitAll("end and deliver its files", func(_ kind, j *entropy.Job) bool { return j.State.Terminal() && !inTransit(j) })
	for i, k := range kinds {
		j, runs := l.job(i), []string{"fresh", "resumed"}
		if p.name == "restore" {
			runs = runs[1:]
		}
		if got := strings.Fields(l.Read("runs." + k.name)); want.state != "" && j.State != want.state || !slices.Equal(got, runs[:want.runs]) {
			l.t.Errorf("the %s job is %s after the runs %q; want %s after %q", k.name, j.State, got, want.state, runs[:want.runs])
		}
		if builds := strings.Count(l.Read("builds."+k.name), "built"); builds > 1 && (p.name != "setup" || !want.requeued) {
			l.t.Errorf("the environment of the %s job was built %d times", k.name, builds)
		}
		if j.Losses > 0 || j.Failures > 0 && want != timesOut {
			l.t.Errorf("the %s job was charged %d losses and %d failures", k.name, j.Losses, j.Failures)
		}
		switch {
		case want.state == entropy.Succeeded || want == filesFollow:
			l.user(k.fetch+" && cmp result.%s $LAB/result.%[2]s", j.ID, k.name)
		case want.runs > 0 || p.name == "restore":
			l.user("entropy checkpoints get %s -O ../saved.%s && cmp ../saved.%[2]s/state $LAB/state", j.ID, k.name)
		}
	}
}

// outage cuts the worker off until its jobs are back in the queue.
func (l *lab) outage(outcome) func() {
	l.link.disconnect()
	l.awaitAll("be requeued", func(_ kind, j *entropy.Job) bool { return j.State == entropy.Pending || j.State.Terminal() })
	l.link.connect(l.control.URL())
	l.awaitHeartbeat()
	return nil
}

// stall holds the transfers until each has timed out and been requested again. Heartbeats still pass.
func (l *lab) stall(outcome) func() {
	want := l.link.requested() + l.link.holding()
	await.Until(l.t, "the held transfers to be requested again", func() bool { return l.link.requested() >= want })
	return nil
}

func (l *lab) restartWorker(outcome) func() {
	l.worker.Kill()
	l.worker.Restart()
	l.worker.Await(`"registered"`)
	return nil
}

func (l *lab) restartControl(outcome) func() {
	l.control.Kill()
	l.control.Restart()
	l.awaitHeartbeat()
	return nil
}

func (l *lab) failOver(outcome) func() {
	l.Until("entropy status | grep 'Failover .*might not follow'") // the link hides the standby from the worker, and nothing else is amiss
	if strings.Contains(l.link.route, "artifacts") {
		await.Until(l.t, "the standby to get the uploaded bytes", func() bool {
			return strings.Count(l.Sh("find standby/store/blob -name '*.ahead' -size +%dc", holdAfter-1<<20), "\n") == len(kinds)
		})
	}
	l.control.Kill()
	l.link.disconnect()
	l.link.connect(l.standby)
	l.awaitHeartbeat()
	return nil
}

// besideWorker returns a command that runs with the worker's mounts.
func (l *lab) besideWorker(command string) string {
	return fmt.Sprintf("nsenter --user --mount --preserve-credentials --target %d %s", l.worker.Pid(), command)
}

// hangMount submits jobs whose program or interpreter is on a FUSE mount that nobody serves, and waits for the alarm.
func (l *lab) hangMount(outcome) func() {
	l.Sh("mkdir nas && ln -s /bin/sh nas/python") // the user still sees this
	server := l.Start("nas", l.besideWorker(`sh -c 'exec 3<>$0
		mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 nas $1 && echo mounted && exec sleep 9999' `+fuseDevice()+` $PWD/nas`))
	server.Await("mounted")
	id := l.user("entropy submit -- $LAB/nas/align")
	l.Until("entropy explain %s | grep 'nas.* does not respond'", id)
	script := l.user("echo \"#!$LAB/nas/python\" >../script && chmod +x ../script && entropy submit --no-retry -- $LAB/script")
	l.Until("entropy explain %s | grep 'does not respond'", script)
	shipped := l.user("entropy submit --no-retry --input ../script -- ./script")
	l.Until("entropy explain %s | grep 'script needs .*/nas/python, but .* does not respond'", shipped)
	project := l.user("mkdir ../tool && cp ../script ../tool && cd ../tool && entropy submit --no-retry --project . -- ./script")
	l.Until("entropy explain %s | grep 'script needs .*/nas/python, but .* does not respond'", project)
	reader := l.user("entropy submit --no-retry -- cat $LAB/nas/data")
	l.Until("entropy job %s | grep 'State *running'", reader)
	l.Until("entropy status | grep 'ALARM.*the mount .*/nas does not respond on w'")
	l.Sh("entropy explain %s | grep 'nas does not respond'", reader)
	return func() {
		l.user("entropy cancel %s %s %s %s %s", id, script, shipped, project, reader)
		server.Kill()
		l.Until("entropy job %s | grep 'State *canceled'", reader)
		l.Until("! entropy status | grep 'the mount'")
	}
}

// shrinkDisk submits a job whose input does not fit on the worker, until the disk grows again.
func (l *lab) shrinkDisk(outcome) func() {
	resize := func(free int) {
		l.Sh(l.besideWorker(`sh -c 'mount -i -t tmpfs -o remount,size=$(($(df --output=used -m $0 | tail -n 1) + %d))m disk $0' $PWD/disk`), free)
	}
	resize(160)
	id := l.user("truncate -s 250M ../big && entropy submit --no-retry --input ../big -- sh -c 'test $(du -k big | cut -f 1) -lt 10000'")
	l.Until("entropy explain %s | grep 'disk is too full: the job needs 250'", id)
	l.runNeighbor()
	resize(1000)
	return func() { l.user("entropy wait %s", id) }
}

// cancel cancels the jobs, which must end although their transfers are held.
func (l *lab) cancel(outcome) func() {
	for i, id := range l.jobs {
		if !l.job(i).State.Terminal() { // a --here job ends before its files are uploaded
			l.user("entropy cancel %s", id)
		}
	}
	l.awaitAll("end", func(_ kind, j *entropy.Job) bool { return j.State.Terminal() })
	return nil
}

// preempt runs an urgent job that needs the resources of all jobs.
func (l *lab) preempt(outcome) func() {
	l.Sh("entropy submit --wait --priority 90 --resource seat=3 -- true")
	return nil
}

// evacuate starts an evacuation, and waits until it has stopped every program. It must succeed once the uploads end.
func (l *lab) evacuate(outcome) func() {
	evacuation := l.Start("evacuate", "entropy worker evacuate w --within 1h")
	l.awaitWorker("stop its jobs", func(w *entropy.WorkerInfo) bool {
		return w.Evacuation != nil && !slices.ContainsFunc(w.Evacuation.Jobs, func(j jobs.EvacuatedJob) bool { return j.State == jobs.EvacuatedRunning })
	})
	return func() {
		if code := evacuation.Wait(); code != 0 {
			l.t.Errorf("the evacuation ended with %d", code)
		}
		l.Sh("entropy worker resume w")
	}
}

// passLimit lowers the jobs' time limits until more time than that has passed. A job that survives gets its limit back.
func (l *lab) passLimit(want outcome) func() {
	setLimit := func(limit string) {
		for i, id := range l.jobs {
			out, err := l.Try("entropy edit %s --run-timeout %s", id, limit)
			if late := strings.Contains(out, "it gets the limit if it reconnects") || strings.Contains(out, "gets it as soon as possible"); err != nil &&
				!late && !l.job(i).State.Terminal() {
				l.t.Fatal(out)
			}
		}
		l.awaitAll("have the new limit", func(_ kind, j *entropy.Job) bool {
			t, edits := j.LastAttempt(), len(j.Edits)
			return j.State.Terminal() || t.Edits == edits || slices.ContainsFunc(t.Limits, func(got jobs.TimeLimit) bool { return got.Edit == edits })
		})
		l.awaitHeartbeat()
		l.awaitHeartbeat()
	}
	setLimit("1s")
	if out, _ := l.Try("entropy submit --wait --max-attempts 1 --run-timeout 1100ms -- tail -f /dev/null"); !strings.Contains(out, "run timeout") {
		l.t.Fatalf("the job that measures the time did not time out: %s", out)
	}
	if want == timesOut {
		l.awaitWorker("stop its jobs", func(w *entropy.WorkerInfo) bool { return w.Running == 0 })
	} else {
		setLimit("2h")
	}
	return nil
}

// TestManualHasThePhases checks that the manual prints the table that TestPhases proves.
func TestManualHasThePhases(t *testing.T) {
	table := "| Phase | Outage, restart or failover | Cancel | Preemption | Evacuation | Time limit |\n|---|---|---|---|---|---|\n"
	for _, p := range phases {
		table += "| " + strings.Join([]string{p.name, always(p).text, p.cancel.text, p.preemption.text, p.evacuation.text, p.limit.text}, " | ") + " |\n"
	}
	if manual, err := os.ReadFile(filepath.Join(stage, "guarantees.md")); err != nil || !strings.Contains(string(manual), table) {
		t.Errorf("docs/reference/guarantees.md lacks this table (%v):\n%s", err, table)
	}
}
