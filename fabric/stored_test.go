package fabric_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/internal/failover/plane"
	"github.com/entropy-fabric/entropy/persistence/backup"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// proves P-4 (migrations): data directories of earlier releases open without loss. Each directory in testdata/stored is named
// after a release's commit. It holds the data that the release left after kill -9, and the release's own listings of that data.
func TestOpensWhatWasStored(t *testing.T) {
	t.Parallel()
	releases, err := os.ReadDir(filepath.Join("testdata", "stored"))
	if err != nil {
		t.Fatal(err)
	}
	for _, release := range releases {
		t.Run(release.Name(), func(t *testing.T) {
			t.Parallel()
			from, dir := filepath.Join("testdata", "stored", release.Name()), unpackStored(t, release.Name(), "data.tar.gz")
			c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: filepath.Join(dir, "cp"), Listen: "127.0.0.1:0", Bus: fabric.BusConfig{Off: true}})
			if err != nil {
				t.Fatal(err)
			}
			s := c.Service()
			read := func(name string, into any) {
				t.Helper()
				b, err := os.ReadFile(filepath.Join(from, name))
				if err == nil {
					err = json.Unmarshal(b, into)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			var jobs []*entropy.Job
			read("jobs.json", &jobs)
			for _, was := range jobs {
				j, err := s.Job(t.Context(), was.ID)
				if err != nil {
					t.Errorf("job %s: %v", was.ID, err)
					continue
				}
				if j.State != was.State || j.Attempt != was.Attempt || !reflect.DeepEqual(j.Spec.Command, was.Spec.Command) || len(j.Artifacts) != len(was.Artifacts) || !j.CreatedAt.Equal(was.CreatedAt) {
					t.Errorf("job %s is %+v, was %+v", was.ID, j, was)
				}
			}
			var actions []entropy.Action
			read("actions.json", &actions)
			for i := range actions {
				if a, err := s.Action(t.Context(), actions[i].ID); err != nil || actions[i].State.Terminal() && a.State != actions[i].State {
					t.Errorf("action %s: %+v, %v; it was %s", actions[i].ID, a, err, actions[i].State)
				}
			}
			var schedules []entropy.Schedule
			read("schedules.json", &schedules)
			for i := range schedules {
				if got, err := s.Schedule(t.Context(), schedules[i].Name, 0); err != nil || got.Cron != schedules[i].Cron || got.Zone != schedules[i].Zone {
					t.Errorf("schedule %s: %+v, %v", schedules[i].Name, got, err)
				}
			}
			var was entropy.Policy
			read("policy.json", &was)
			if is, err := s.Policy(t.Context()); err != nil || !reflect.DeepEqual(is, was) {
				t.Errorf("the policy is %+v, %v; it was %+v", is, err, was)
			}
			if len(jobs) == 0 || len(actions) == 0 || len(schedules) == 0 {
				t.Error("the lists are empty")
			}
			token, err := os.ReadFile(filepath.Join(from, "admin.token"))
			if got := secret(t, c, fabric.AdminTokenFile); err != nil || !strings.Contains(string(token), got[strings.LastIndex(got, ".")+1:]) {
				t.Errorf("the administrator's token is another: %v", err)
			}
			status, err := s.Status(t.Context())
			if page, eerr := s.Events(t.Context(), entropy.EventFilter{}); err != nil || eerr != nil || uint64(len(page.Events)) < status.Seq {
				t.Errorf("%d of %d events are read: %v, %v", len(page.Events), status.Seq, err, eerr)
			}
			c.Close()
			if r, err := journal.VerifyFile(t.Context(), filepath.Join(dir, "cp", fabric.JournalFile)); err != nil || !r.OK() {
				t.Errorf("%v\n%s", err, r.String())
			}
		})
	}
}

// unpackStored unpacks an archive of testdata/stored into a new directory.
func unpackStored(t *testing.T, release, archive string) string {
	t.Helper()
	dir, file := t.TempDir(), filepath.Join("testdata", "stored", release, archive)
	if out, err := exec.Command("tar", "--no-same-owner", "-xzf", file, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

// eachStoredPair runs a test for each earlier release whose test data includes the files of a pair; see scripts/stored.
func eachStoredPair(t *testing.T, test func(t *testing.T, dir string)) {
	archives, err := filepath.Glob("testdata/stored/*/pair.tar.gz")
	if err != nil || len(archives) == 0 {
		t.Fatalf("no stored pair: %v", err)
	}
	for _, archive := range archives {
		release := filepath.Base(filepath.Dir(archive))
		t.Run(release, func(t *testing.T) { test(t, unpackStored(t, release, "pair.tar.gz")) })
	}
}

// proves P-4 (upgrades): an encrypted backup made by an earlier release can be restored. A job from that backup then
// runs with its stored file tree, including a symlink and an executable file.
func TestRestoresStoredEncryptedBackup(t *testing.T) {
	t.Parallel()
	eachStoredPair(t, func(t *testing.T, dir string) {
		l := &lab{t: t, dir: t.TempDir(), listen: "127.0.0.1:0", ttl: time.Minute, env: []string{"NO_DISCOVERY=1"}}
		restoreInto(t, backup.Location{Place: dir + "/encrypted", KeyFile: dir + "/backup.key"}, l.path("control"))
		l.startControl()
		l.worker("w", 1)
		c := l.client()
		if _, err := c.Release(t.Context(), "project", entropy.Operation{ID: entropy.NewID()}); err != nil {
			t.Fatal(err)
		}
		j := l.until(c, "project", "its end", func(j *entropy.Job) bool { return j.State.Terminal() })
		log, err := c.Log(t.Context(), entropy.LogQuery{JobID: j.ID, Stream: "stdout"})
		if err != nil || j.State != entropy.Succeeded || string(log.Data) != "Grüße\n" {
			t.Errorf("the job is %s and wrote %q: %v", j.State, log.Data, err)
		}
	})
}

// proves P-4 (upgrades): the planes of an earlier release's pair keep their roles and their witness,
// and no field of their records is lost when they are written again.
func TestReadsStoredPair(t *testing.T) {
	t.Parallel()
	eachStoredPair(t, func(t *testing.T, dir string) {
		fields := func(file string) (all map[string]any) {
			t.Helper()
			if b, err := os.ReadFile(file); err != nil || json.Unmarshal(b, &all) != nil {
				t.Fatalf("%s: %q, %v", file, b, err)
			}
			return all
		}
		witness := fields(filepath.Join(dir, "witness", link.WitnessFile))["id"]
		for name, role := range map[string]string{"a": "primary", "b": "standby"} {
			r, err := plane.ReadRecord(filepath.Join(dir, name))
			if err != nil || r == nil || string(r.Role) != role || r.Witness != witness {
				t.Fatalf("the %s has the record %+v, %v; the witness is %v", role, r, err, witness)
			}
			again := t.TempDir()
			if err := r.Write(again); err != nil {
				t.Fatal(err)
			}
			now := fields(filepath.Join(again, plane.RecordFile))
			for field, was := range fields(filepath.Join(dir, name, plane.RecordFile)) {
				if !reflect.DeepEqual(now[field], was) {
					t.Errorf("the %s's %s is %v, was %v", role, field, now[field], was)
				}
			}
		}
	})
}

// proves P-4 (upgrades): an unencrypted backup made by the release at commit fcf6d0ad can be restored.
func TestRestoresStoredBackup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	restoreInto(t, backup.Location{Place: unpackStored(t, "fcf6d0ad", "data.tar.gz") + "/backup"}, dir)
	if j, err := openQuiet(t, dir).Service().Job(t.Context(), "done-1"); err != nil || j.State != entropy.Succeeded || j.Number != 1 {
		t.Errorf("the job is %+v, %v", j, err)
	}
}
