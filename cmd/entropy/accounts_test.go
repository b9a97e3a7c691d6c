package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// reads is a job script that tries to read the given files and other jobs' environments, and prints the paths that it could read.
const reads = `for f in "$@"; do cat "$f" >/dev/null 2>&1 && echo "$f"; done
for p in /proc/[0-9]*; do grep -q ENTROPY_ASSIGNMENT_ID "$p/environ" 2>/dev/null && ! grep -q "$ENTROPY_ASSIGNMENT_ID" "$p/environ" && echo "$p/environ"; done
exit 0`

// secretsOf returns the credential files that would let a job impersonate the worker or an admin.
func secretsOf(data string) []string {
	w := filepath.Join(data, "worker")
	return []string{data + "/admin.token", data + "/ca.key", data + "/journal.db", w + "/worker.key", w + "/worker-state/spool.log", w + "/worker-state/guards.json"}
}

// whatIsRead submits the script in the constant "reads" while another job is running, and returns the paths that the
// script could read.
func whatIsRead(t *testing.T, r *role, b *bench, data string) []string {
	t.Helper()
	other := strings.TrimSpace(b.ok(t, "submit", "--env", "KEY=secret", "--", "sh", "-c", `umask 0; echo mine > file; pwd; exec sleep 600`))
	await.Until(t, "the other job begins", func() bool { return b.run("logs", other) == 0 && strings.HasSuffix(b.stdout.String(), "\n") })
	there := strings.TrimSpace(b.stdout.String())
	args := append([]string{"submit", "--wait", "--wait-timeout", "60s", "--", "sh", "-c", reads, "sh", there + "/file", filepath.Dir(there) + "/stdout", fmt.Sprintf("/proc/%d/environ", r.Pid())}, secretsOf(data)...)
	id := strings.TrimSpace(b.ok(t, args...))
	read := strings.Fields(b.ok(t, "logs", id))
	b.ok(t, "cancel", other)
	return read
}

// proves S-4, S-5: if the worker runs as root, a job cannot read the files or the environment of the control plane, the
// worker or another job, even under a single `entropy up`. With a data directory from an older release, jobs keep
// running as root by default, and `entropy doctor` reports that.
func TestJobsReadNothingOfOthers(t *testing.T) {
	testenv.Root(t, "run jobs as other accounts")
	for _, c := range []struct {
		name  string
		args  []string
		old   bool
		reads bool
		says  string
	}{
		{"new", nil, false, false, "each job runs under its own account"},
		{"old", nil, true, true, "jobs run as root"},
		{"old, told", []string{"--run-as", "job"}, true, false, "each job runs under its own account"},
	} {
		t.Run(c.name, func(t *testing.T) {
			data := t.TempDir()
			if c.old { // simulate a data directory from a release without per-job accounts
				state := filepath.Join(data, "worker", "worker-state")
				if err := os.MkdirAll(state, 0o700); err != nil {
					t.Fatal(err)
				}
				s, err := spool.Open(spool.Config{Path: filepath.Join(state, "spool.log")})
				if err != nil {
					t.Fatal(err)
				}
				s.Close()
			}
			r := startRole(t, append([]string{"up", "--data", data, "--listen", "127.0.0.1:0", "--name", "here", "--slots", "3", "--no-bus", "--no-gossip"}, c.args...)...)
			b := r.client(t, data)
			if read := whatIsRead(t, r, b, data); (len(read) > 0) != c.reads {
				t.Errorf("a job could read %q", read)
			}
			if got := doctorOf(t, b, data); !strings.Contains(got, c.says) {
				t.Errorf("the doctor says %q", got)
			}
			if code := r.Stop(syscall.SIGTERM); code != 0 {
				t.Errorf("SIGTERM: exit %d", code)
			}
		})
	}
}

// doctorOf returns the finding of `entropy doctor` about the account under which jobs run.
func doctorOf(t *testing.T, b *bench, data string) string {
	t.Helper()
	b.run("doctor", "-o", "json", "--data", data)
	var all []doctorLine
	if err := json.Unmarshal(b.stdout.Bytes(), &all); err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		if f.Subject == "jobs' account" {
			return f.Level + " " + f.Finding
		}
	}
	return ""
}

// proves S-4: a non-root worker reports what its jobs can read, and rejects isolation settings that it cannot enforce.
func TestWorkerThatIsNotRoot(t *testing.T) {
	testenv.Root(t, "switch to another account")
	dir := openDir(t)
	binary := filepath.Join(dir, "entropy")
	copyProgram(t, program.Entropy(t), binary)
	const uid = 54321
	data := filepath.Join(dir, "data")
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(data, uid, uid); err != nil {
		t.Fatal(err)
	}
	as := func(args ...string) *exec.Cmd {
		cmd := exec.Command(binary, args...)
		cmd.Env, cmd.Dir = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "XDG_STATE_HOME=" + dir + "/state"}, dir
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		return cmd
	}
	up := []string{"up", "--data", data, "--listen", "127.0.0.1:0", "--name", "here", "--no-bus", "--no-gossip"}
	if out, err := as(append(up, "--run-as", "job")...).CombinedOutput(); err == nil || !strings.Contains(string(out), "the worker must run as root") {
		t.Errorf("--run-as job by user %d: %v, %s", uid, err, out)
	}
	r := serving(testbed.Start(t, as(up...)))
	b := r.client(t, data)
	id := strings.TrimSpace(b.ok(t, "submit", "--wait", "--wait-timeout", "60s", "--", "sh", "-c", `id -u; cat "$0" >/dev/null && echo reads`, data+"/admin.token"))
	if got := b.ok(t, "logs", id); got != strconv.Itoa(uid)+"\nreads\n" {
		t.Errorf("a job says %q", got)
	}
	if got := doctorOf(t, b, data); !strings.Contains(got, "under the worker's account") {
		t.Errorf("the doctor says %q", got)
	}
	if log := r.Log(); strings.Count(log, "--mem is not enforced on this worker") != 1 || !strings.Contains(log, "Limits:  --mem is not enforced") {
		t.Errorf("a worker without a cgroup must warn once in its log, and in the greeting: %s", log)
	}
	if code := r.Stop(syscall.SIGTERM); code != 0 {
		t.Errorf("SIGTERM: exit %d: %s", code, r.Log())
	}
	await.Until(t, "its supervisor ends", func() bool { return len(supervisors(t, data)) == 0 })

	r = serving(testbed.Start(t, as(append(up, "--limits", "off")...)))
	if code := r.Stop(syscall.SIGTERM); code != 0 || strings.Contains(r.Log(), "--mem") {
		t.Errorf("with --limits off: exit %d: %s", code, r.Log())
	}
	await.Until(t, "its supervisor ends", func() bool { return len(supervisors(t, data)) == 0 })
}

func copyProgram(t *testing.T, from, to string) {
	t.Helper()
	in, err := os.Open(from)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE, 0o755)
	if err == nil {
		_, err = io.Copy(out, in)
		out.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
}
