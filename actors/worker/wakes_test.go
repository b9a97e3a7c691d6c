package worker

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// wakeLab is a worker whose interpreters are shell scripts.
type wakeLab struct {
	*keeper
	node    *running
	dir     string
	servers atomic.Value
}

func newWakeLab(t *testing.T) *wakeLab {
	l := &wakeLab{keeper: &keeper{fabric: newFabric(t), values: map[string][]byte{jobs.EnvToken: []byte("ent_job_1")}}, dir: t.TempDir()}
	l.servers.Store("http://127.0.0.1:1")
	l.node = l.startNode(Config{Secrets: l.keeper, Exec: true, Slots: 1, DataDir: l.dir, Server: func() string { return l.servers.Load().(string) }})
	return l
}

// wake submits a job that the worker takes for a wake, and that does not run again. Its interpreter runs turn for each request.
func (l *wakeLab) wake(id, turn string, edit func(*jobs.Assignment)) *attempt {
	spec := script(`echo {} >&0; while read -r request; do ` + turn + `; echo {} >&0; done`)
	spec.Pool, spec.Retry.NoRetry = &jobs.Pool{ID: "p"}, true
	return l.submitEdited(id, spec, func(a *jobs.Assignment) {
		a.Spec.Actor, a.Spec.Named = true, &jobs.ActorName{Kind: "k", Name: id}
		if edit != nil {
			edit(a)
		}
	})
}

// outputOf waits for a wake to end, and returns what it printed.
func (l *wakeLab) outputOf(t *testing.T, a *attempt) (text string) {
	t.Helper()
	l.awaitDone(t, a)
	l.do(func() {
		if text = l.output(a, "stdout"); !a.completion.Snooze {
			t.Errorf("%+v", a.completion)
		}
	})
	return text
}

// The pool's ID is chosen by the client, so it alone must not give access to an interpreter.
func TestAnInterpreterServesOneKindAndOwner(t *testing.T) {
	l := newWakeLab(t)
	pid := func(id string, edit func(*jobs.Assignment)) string {
		return l.outputOf(t, l.wake(id, "echo $$", edit))
	}
	seen := map[string]string{pid("first", nil): "first"}
	l.values = map[string][]byte{jobs.EnvToken: []byte("ent_job_2")}
	l.servers.Store("http://127.0.0.1:2")
	if seen[pid("second", nil)] == "" {
		t.Error("another token and address started another interpreter")
	}
	for name, edit := range map[string]func(*jobs.Assignment){
		"kind":   func(a *jobs.Assignment) { a.Spec.Named.Kind = "other" },
		"tenant": func(a *jobs.Assignment) { a.Spec.Tenant = "other" },
		"owner":  func(a *jobs.Assignment) { a.Submitter = "other" },
		"deploy": func(a *jobs.Assignment) { a.Spec.Pool = &jobs.Pool{ID: "other"} },
	} {
		if pid("before-"+name, nil) == pid(name, edit) {
			t.Errorf("another %s got the same interpreter", name)
		}
	}
}

func TestChangedAddressesReachAnInterpreter(t *testing.T) {
	l, gate := newWakeLab(t), t.TempDir()
	turn := `echo >` + gate + `/ready; until grep -qs :2 $TMPDIR/entropy.servers; do sleep 0.01; done; echo "$ENTROPY_TOKEN $request"`
	running := l.wake("a", turn, nil)
	awaitLine(t, gate+"/ready")
	l.servers.Store("http://127.0.0.1:2")
	l.node.updateActors(t.Context())
	l.outputOf(t, running)
	got := l.outputOf(t, l.wake("b", turn, nil))
	if !strings.HasPrefix(got, "ent_job_idle ") || !strings.Contains(got, `"token":"ent_job_1","servers":"http://127.0.0.1:2"`) {
		t.Errorf("the next wake printed %s", got)
	}
}

// retained counts the node's entries for assignments and pools, and the files of the worker and its supervisor.
func (l *wakeLab) retained() (count int) {
	n := l.node
	n.templates.mu.Lock()
	count += len(n.templates.byID)
	n.templates.mu.Unlock()
	n.fetches.mu.Lock()
	count += len(n.fetches.active)
	n.fetches.mu.Unlock()
	for range n.secrets.Range {
		count++
	}
	_ = filepath.WalkDir(l.dir, func(string, fs.DirEntry, error) error { count++; return nil }) // the function never fails
	stats := n.Stats()
	return count + stats.Running + stats.Spooled
}

func TestAWorkerKeepsNothingOfSleepingActors(t *testing.T) {
	const actors = 40
	l, pids := newWakeLab(t), filepath.Join(t.TempDir(), "pids")
	turn := "echo $$ | tee -a " + pids
	l.outputOf(t, l.wake("first", turn, nil))
	before := l.retained()
	for i := range actors {
		l.outputOf(t, l.wake(fmt.Sprint("actor-", i), turn, nil))
	}
	await.Until(t, "the worker keeps no more than after the first actor", func() bool { return l.retained() <= before })
	text, err := os.ReadFile(pids)
	if first, _, _ := strings.Cut(string(text), "\n"); string(text) != strings.Repeat(first+"\n", actors+1) {
		t.Errorf("the wakes ran in the processes %q: %v", text, err)
	}
}
