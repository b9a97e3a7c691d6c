package fabric_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// proves P-4 (migrations): what earlier releases stored opens whole. Each directory of
// testdata/stored has what one of them left after kill -9, by its commit, and lists of what
// was in it, as it showed them itself.
func TestOpensWhatWasStored(t *testing.T) {
	t.Parallel()
	releases, err := os.ReadDir(filepath.Join("testdata", "stored"))
	if err != nil {
		t.Fatal(err)
	}
	for _, release := range releases {
		t.Run(release.Name(), func(t *testing.T) {
			t.Parallel()
			from, dir := filepath.Join("testdata", "stored", release.Name()), t.TempDir()
			if out, err := exec.Command("tar", "--no-same-owner", "-xzf", filepath.Join(from, "data.tar.gz"), "-C", dir).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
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
