package worker

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy/actors/worker/guards"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
)

// proves L-5: a copy of a state directory does not take over the jobs of the original on the same host, but a moved
// directory keeps its jobs.
func TestSeparateCopy(t *testing.T) {
	for name, c := range map[string]struct{ job, running, removed, keeps bool }{
		"original runs":       {job: true, running: true},
		"nothing to deliver":  {},
		"original is stopped": {job: true, keeps: true},
		"original is removed": {job: true, removed: true, keeps: true},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			// start opens a state directory as an agent and its supervisor would, and returns the spool's ID.
			start := func(state string, starts ...spool.Start) string {
				lock, err := lockAgent(state)
				check(err)
				defer lock.Close()
				check((&Node{conf: Config{DataDir: state}, log: slog.New(slog.DiscardHandler)}).separateCopy())
				s, err := spool.Open(spool.Config{Path: filepath.Join(state, "spool.log")})
				check(err)
				_, err = s.Start(starts)
				check(err)
				check(s.Close())
				return s.ID()
			}
			original, copied := t.TempDir(), t.TempDir()
			id := start(original)
			if c.job {
				start(original, spool.Start{JobID: "j", AssignmentID: "a"})
			}
			check(guards.Guards{Jobs: "/shared"}.Save(original))
			check(os.CopyFS(copied, os.DirFS(original)))
			if c.running {
				lock, err := supervisor.Lock(filepath.Join(original, "supervisor.lock"))
				check(err)
				defer lock.Close()
			}
			if c.removed {
				check(os.RemoveAll(original))
			}
			first := start(copied)
			g, err := guards.Read(copied)
			check(err)
			if (first == id) != c.keeps || (g.Jobs != "") != c.keeps || start(copied) != first {
				t.Errorf("the copy has spool %s and jobs in %q; the original has spool %s", first, g.Jobs, id)
			}
		})
	}
}

func TestHardwareAddress(t *testing.T) {
	sysfs := t.TempDir()
	for file, text := range map[string]string{
		"eth0/device": "", "eth0/addr_assign_type": "0\n", "eth0/address": "52:54:00:00:00:09\n",
		"eth1/device": "", "eth1/addr_assign_type": "0\n", "eth1/address": "52:54:00:00:00:08\n",
		"wlan0/device": "", "wlan0/addr_assign_type": "3\n", "wlan0/address": "02:00:00:00:00:01\n",
		"lo/addr_assign_type": "0\n", "lo/address": "00:00:00:00:00:00\n",
	} {
		path := filepath.Join(sysfs, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got := hardwareAddress(sysfs); got != "52:54:00:00:00:08" {
		t.Errorf("address %q", got)
	}
}
