package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// display collects a program's terminal output.
type display struct {
	mu  sync.Mutex
	all bytes.Buffer
}

func (s *display) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all.Write(p)
}

// written returns all output so far, including control sequences.
func (s *display) written() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all.String()
}

var controls = regexp.MustCompile(`\x1b\[[?0-9;]*[A-Za-z]`)

// text returns the output since the cursor last moved to the home position, without colors.
func (s *display) text() string {
	all := s.written()
	return controls.ReplaceAllString(all[max(0, strings.LastIndex(all, "\x1b[H")):], "")
}

// onTerminal starts the program on a terminal of its own.
func onTerminal(t *testing.T, r *role, data string, args ...string) (*os.File, *display, *exec.Cmd) {
	t.Helper()
	cmd := exec.Command(program.Entropy(t), args...)
	cmd.Env = append(os.Environ(), "ENTROPY_SERVER="+r.url, "ENTROPY_TOKEN_FILE="+filepath.Join(data, "admin.token"), "TERM=xterm")
	tty, side, err := terminal.Open(30, 140)
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = side, side, side
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	err = cmd.Start()
	side.Close()
	if err != nil {
		t.Fatal(err)
	}
	s := new(display)
	read := make(chan struct{})
	go func() {
		defer close(read)
		b := make([]byte, 4096)
		for {
			n, err := tty.Read(b)
			s.Write(b[:n])
			if err != nil {
				return
			}
		}
	}()
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		tty.Close()
		<-read
	})
	return tty, s, cmd
}

// proves O-3: on a real terminal, top switches between jobs, workers and a log with single keys, asks for confirmation
// before it cancels, and restores the terminal on exit. The wait command shows its progress.
func TestOnATerminal(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	data := t.TempDir()
	r := startRole(t, "up", "--data", data, "--listen", "127.0.0.1:0", "--no-discovery", "--no-gossip", "--slots", "2", "--name", "lab-1")
	b := r.client(t, data)
	if code := b.run("submit", "--name", "chatty", "--", "sh", "-c", "echo a word; exec sleep 3600"); code != 0 {
		t.Fatal(b.stderr.String())
	}
	tty, s, top := onTerminal(t, r, data, "top")
	see := func(what string) {
		t.Helper()
		await.UntilWithin(t, 20*time.Second, func() string { return what + " on:\n" + s.text() }, func() bool { return strings.Contains(s.text(), what) })
	}
	press := func(keys string) {
		if _, err := tty.WriteString(keys); err != nil {
			t.Fatal(err)
		}
	}
	see("running")
	see("chatty")
	press("\x1b[B\x1b[B\x1b[A\r") // several keys in one write
	see("a word")
	press("\x1b")
	see("DETAILS")
	press("w")
	see("lab-1                alive")
	press("u")
	see("MAX RUNNING")
	press("j")
	see("chatty")
	press("c")
	see("cancel chatty? y/n")
	press("y")
	see("canceled")
	press("/nothing\r")
	see("find")
	press("q")
	if err := top.Wait(); err != nil {
		t.Error(err)
	}
	await.Until(t, "the terminal is as it was", func() bool { return strings.HasSuffix(s.written(), "\x1b[?25h\x1b[?1049l") })

	b.run("submit", "--array", "0-3", "--", "true")
	array := strings.TrimSpace(b.stdout.String())
	_, s, wait := onTerminal(t, r, data, "wait", array+".0", array+".1", array+".2", array+".3")
	if err := wait.Wait(); err != nil {
		t.Error(err, s.text())
	}
	await.UntilWithin(t, 20*time.Second, func() string { return "all four on:\n" + s.text() }, func() bool {
		return strings.Contains(s.text(), "of 4 finished") && strings.Count(s.text(), "succeeded") == 4
	})

	b.run("submit", "--wait", "--param", "n=7,8", "--", "echo", "got", "{n}")
	tty, s, top = onTerminal(t, r, data, "top")
	see("2/2 succeeded")
	press("\r")
	see("got 7")
	press("q")
	if err := top.Wait(); err != nil {
		t.Error(err)
	}
}

// proves O-3: shell completion offers the names of existing objects.
func TestCompletion(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	j := &entropy.Job{ID: "job-1", Number: 17, State: entropy.Running, Spec: entropy.JobSpec{Name: "train"}}
	b.service.jobs[j.ID], b.service.order = j, []*entropy.Job{j}
	b.service.workers = []entropy.WorkerInfo{{ID: "lab-3", State: jobs.WorkerAlive}}
	for want, args := range map[string][]string{
		"17\ttrain running": {"logs", "1"}, "train\trunning": {"submit", "--after", "tr"},
		"job-1\ttrain running": {"cancel", ""}, "lab-3\talive": {"worker", "drain", ""}, "running": {"jobs", "--state", "run"}, "jsonl": {"jobs", "-o", "js"},
	} {
		b.run(append([]string{"__complete"}, args...)...)
		if !slices.Contains(strings.Split(b.stdout.String(), "\n"), want) {
			t.Errorf("%q: %q, not %q", args, b.stdout.String(), want)
		}
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if code := b.run("completion", shell); code != 0 || !strings.Contains(b.stdout.String(), "entropy") {
			t.Errorf("%s: %d %s", shell, code, b.stderr.String())
		}
	}
}

// proves O-3: every command has a manual page that man can read
func TestManualPages(t *testing.T) {
	t.Parallel()
	b, dir := newBench(t), t.TempDir()
	if code := b.run("man", dir); code != 0 {
		t.Fatal(b.stderr.String())
	}
	page, err := os.ReadFile(filepath.Join(dir, "entropy-schedule-create.1"))
	if err != nil || !strings.HasPrefix(string(page), ".TH ENTROPY\\-SCHEDULE\\-CREATE 1\n.SH NAME\n") || !strings.Contains(string(page), ".B \\-\\-zone") {
		t.Errorf("%v\n%.600s", err, page)
	}
}

// proves O-3: Slurm's names for commands, options and columns work.
func TestSlurmNames(t *testing.T) {
	t.Parallel()
	if got := asSlurm("/usr/bin/squeue", []string{"-u", "me"}); !slices.Equal(got, []string{"squeue", "-u", "me"}) {
		t.Error(got)
	}
	if got := asSlurm("/usr/bin/entropy", []string{"jobs"}); !slices.Equal(got, []string{"jobs"}) {
		t.Error(got)
	}
	b := newBench(t)
	started := noon.Add(-90 * time.Minute)
	j := &entropy.Job{ID: "job-1", Number: 17, State: entropy.Running, StartedAt: &started, Spec: entropy.JobSpec{Name: "train"}, Attempts: []entropy.Attempt{{WorkerID: "lab-3", StartedAt: &started}}}
	b.service.jobs[j.ID], b.service.order = j, []*entropy.Job{j}
	b.run("squeue")
	if fields := strings.Fields(strings.Split(b.stdout.String(), "\n")[1]); !slices.Equal(fields, []string{"17", "default", "train", "default", "R", "1:30:00", "1", "lab-3"}) {
		t.Errorf("%q", b.stdout.String())
	}
	b.service.workers = []entropy.WorkerInfo{{ID: "lab-3", State: jobs.WorkerAlive, Slots: 2, Running: 1}, {ID: "b", State: jobs.WorkerLost}}
	if b.run("sinfo"); !strings.Contains(b.stdout.String(), "down* b\n") || !strings.Contains(b.stdout.String(), "mix lab-3\n") {
		t.Errorf("%q", b.stdout.String())
	}
}

// On a terminal, `entropy up` prints its startup message and no routine log lines.
func TestUpOnATerminal(t *testing.T) {
	data := t.TempDir()
	tty, screen, cmd := onTerminal(t, new(role), data, "up", "--data", data, "--listen", "127.0.0.1:0", "--nats-listen", "127.0.0.1:0",
		"--gossip-listen", "127.0.0.1:0", "--no-discovery", "--container-runtime", "none")
	await.Until(t, "there is no greeting", func() bool { return strings.Contains(screen.text(), "Press Ctrl-C") })
	b := (&role{url: urlPattern.FindString(screen.text())}).client(t, data)
	b.ok(t, "submit", "--wait", "--", "true")
	if text := screen.text(); !strings.Contains(text, "  entropy run -- echo hello") || strings.Contains(text, "INFO") || strings.Contains(text, `"level"`) {
		t.Errorf("the screen shows:\n%s", text)
	}
	if _, err := tty.WriteString("\x03"); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("after Ctrl-C: %v\n%s", err, screen.text())
	}
}
