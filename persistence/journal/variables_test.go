package journal

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestPlainVariablesAreSealed(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "journal.db")
	here := spec()
	here.Here, here.Env = &entropy.Here{Dir: jobs.Directory{Path: "/home/ann"}}, map[string]string{"KEY": `topsecret <"é">` + strings.Repeat("x", 200), "SEED": "1"}
	other := spec()
	other.Env, other.Payload = map[string]string{"KEY": "given"}, []byte(`{"here":{},"env":{"KEY":"data"}}`)

	j := open(t, Config{Path: path, unsafe: true})
	ended, waiting, plain := newTracker("ended"), newTracker("waiting"), newTracker("plain")
	must(t, j, ended.submit(t, here), waiting.submit(t, here), plain.submit(t, other))
	edit := jobs.Edit{Change: entropy.SpecChange{Set: entropy.JobSpec{Env: map[string]string{"LATER": "topsecret too"}}}}
	must(t, j, waiting.change(t, edit), ended.change(t, jobs.Cancel{}))
	early, _ := layOut(t, "early", 3, here)
	must(t, j, early...)
	must(t, j, newTracker("last").submit(t, spec()))
	if _, err := j.Cut(bg, Cut{Upto: j.Seq() - 1}); err != nil { // their events are now in kept_event, and their states in base
		t.Fatal(err)
	}
	late, _ := layOut(t, "late", 3, here)
	must(t, j, late...)
	edit.Change.Set.Env = map[string]string{"LAST": "topsecret three"}
	must(t, j, waiting.change(t, edit))

	reopen := func(seal Sealer) (inPlainText bool) {
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
		j = open(t, Config{Path: path, unsafe: true, Seal: seal})
		must(t, j, newTracker(entropy.NewID()).submit(t, spec()))
		verifiedFile(t, path)
		file, _ := os.ReadFile(path)
		wal, _ := os.ReadFile(path + "-wal")
		return bytes.Contains(append(file, wal...), []byte("topsecret"))
	}
	if !reopen(func(Variables) (map[string]string, error) { return nil, errors.New("the store is full") }) {
		t.Fatal("a failed migration changed the journal")
	}
	seal := func(v Variables) (map[string]string, error) {
		env := maps.Clone(v.Env)
		if env[jobs.EnvIndex] != "" && v.Template["SEED"] != "1" || env["LAST"] != "" && v.Template != nil {
			t.Errorf("the variables are %+v", v)
		}
		for name := range env {
			if name != "SEED" && !strings.HasPrefix(name, "ENTROPY_") {
				env[name] = "sealed"
			}
		}
		return env, nil
	}
	change := func(sql string) {
		if err := j.chore(bg, func(w *writer) error { return w.run(sql) }); err != nil {
			t.Fatal(err)
		}
	}
	change("CREATE TRIGGER full BEFORE UPDATE ON job_spec BEGIN SELECT RAISE(ROLLBACK, 'as a full disk may'); END")
	if !reopen(seal) {
		t.Fatal("a migration that was rolled back changed the journal")
	}
	change("DROP TRIGGER full")
	if reopen(seal) {
		t.Error("the journal's files still have the plain text")
	}
	for id, want := range map[entropy.JobID]map[string]string{
		"ended":   {"KEY": "sealed", "SEED": "1"},
		"waiting": {"KEY": "sealed", "SEED": "1", "LATER": "sealed", "LAST": "sealed"},
		"early.1": {"KEY": "sealed", "SEED": "1", jobs.EnvIndex: "1"},
		"late.2":  {"KEY": "sealed", "SEED": "1", jobs.EnvIndex: "2"},
		"plain":   other.Env,
	} {
		if got, err := j.Job(bg, id); err != nil || !maps.Equal(got.Spec.Env, want) {
			t.Errorf("job %s is %+v, %v", id, got, err)
		}
	}
	reopen(func(Variables) (map[string]string, error) { panic("the migration ran twice") })
}
