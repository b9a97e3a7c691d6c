package container_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func run() *container.Run {
	return &container.Run{Name: container.Name("a"), Image: "python:3", Command: []string{"-c", "--network=evil"}, Workdir: "/entropy/work", IDFile: "/w/container",
		Env:    []container.Variable{{"TOKEN", "se=cret\n2"}, {"PATH", "/mine"}, {"LD_PRELOAD", "x.so"}, {"DOCKER_HOST", "tcp://evil"}},
		Mounts: []container.Mount{{Source: `/a,b "c"`, Target: "/entropy/input", ReadOnly: true}, {Source: "/w", Target: "/entropy/work"}},
		Labels: map[string]string{container.LabelSpool: "s"}}
}

// proves W-6, S-4: a job's environment variables reach the container without affecting the runtime's client, such as
// the docker command. Most values are passed in the client's environment, which keeps secrets off its command line.
// Only variables that would affect the client, such as PATH, have their values there. Arguments after the image are
// never parsed as flags.
func TestRunCommandLine(t *testing.T) {
	for _, kind := range []string{container.Podman, container.Docker, container.Nerdctl} {
		r := container.Runtime{Kind: kind, Program: "/bin/" + kind, User: "7:8"}
		worker := []string{"PATH=/usr/bin", "TOKEN=of the worker", "HOME=/root"}
		argv, env := r.Run(run(), worker)
		if want := []string{"python:3", "-c", "--network=evil"}; !slices.Equal(argv[len(argv)-3:], want) {
			t.Errorf("%s: %q does not end with %q", kind, argv, want)
		}
		for _, want := range []string{"--env=TOKEN", "--env=PATH=/mine", "--env=LD_PRELOAD=x.so", "--env=DOCKER_HOST=tcp://evil", "--user=7:8", "--network=host", "--pull=missing",
			`--mount=type=bind,"source=/a,b ""c""",target=/entropy/input,readonly`, "--mount=type=bind,source=/w,target=/entropy/work", "--label=io.entropy.spool=s"} {
			if !slices.Contains(argv, want) {
				t.Errorf("%s: %q lacks %s", kind, argv, want)
			}
		}
		slices.Sort(env)
		if want := []string{"HOME=/root", "PATH=/usr/bin", "TOKEN=se=cret\n2"}; !slices.Equal(env, want) {
			t.Errorf("%s: the client's environment is %q", kind, env)
		}
		if strings.Contains(strings.Join(argv, " "), "cret") || worker[1] != "TOKEN=of the worker" {
			t.Errorf("%s: a secret is on the command line, or the worker's environment has changed", kind)
		}
	}
}

// proves W-6: network and user flags that the operator configures for the runtime replace the worker's defaults.
func TestOperatorArguments(t *testing.T) {
	r := container.Runtime{Kind: container.Podman, Program: "podman", User: "0:0", Args: []string{"--network=none", "-u=5", "--init"}}
	argv, _ := r.Run(run(), nil)
	text := strings.Join(argv, " ")
	if strings.Contains(text, "--network=host") || strings.Contains(text, "--user=") || !strings.Contains(text, " --network=none -u=5 --init python:3 ") {
		t.Error(text)
	}
}

// proves W-6: for docker, the container ID file determines whether a container may be running.
func TestCreated(t *testing.T) {
	c := run()
	c.IDFile = filepath.Join(t.TempDir(), "container")
	docker, podman := container.Runtime{Kind: container.Docker}, container.Runtime{Kind: container.Podman}
	if docker.Created(c) || !podman.Created(c) {
		t.Error("no note was made")
	}
	if err := os.WriteFile(c.IDFile, []byte("id"), 0o600); err != nil {
		t.Fatal(err)
	}
	if !docker.Created(c) {
		t.Error("a note was made")
	}
}

// proves W-6, J-6: a container's outcome depends on all available information, not just on the client's exit code.
func TestDescribe(t *testing.T) {
	ran := func(code int) *container.State {
		return &container.State{Status: "exited", ExitCode: code, StartedAt: time.Unix(1, 0)}
	}
	killed := ran(137)
	killed.OOMKilled = true
	cases := []struct {
		name      string
		end       container.End
		reason    entropy.Reason // "" means success
		code      int            // −1 means no exit code
		signal    string
		permanent bool
	}{
		{"success", container.End{Code: 0}, "", 0, "", false},
		{"failure", container.End{Code: 3}, entropy.ReasonExit, 3, "", false},
		{"signal", container.End{Code: 143}, entropy.ReasonExit, 143, "SIGTERM", false},
		{"no signal", container.End{Code: 255}, entropy.ReasonExit, 255, "", false},
		{"its own 125", container.End{Code: 125, State: ran(125)}, entropy.ReasonExit, 125, "", false},
		{"client killed, container ended well", container.End{Code: -1, State: ran(0)}, "", 0, "", false},
		{"memory", container.End{Code: -1, State: killed}, entropy.ReasonExit, 137, "SIGKILL", false},
		{"client killed", container.End{Code: -1, State: &container.State{Running: true, StartedAt: time.Unix(1, 0)}}, entropy.ReasonWorkerError, -1, "", false},
		{"not told", container.End{Code: 125, Unknown: errors.New("hangs")}, entropy.ReasonWorkerError, -1, "", false},
		{"down", container.End{Code: 125, NotThere: errors.New("down")}, entropy.ReasonWorkerError, -1, "", false},
		{"unknown image", container.End{Code: 125, NoImage: true, Said: "manifest unknown"}, entropy.ReasonExit, -1, "", true},
		{"registry away", container.End{Code: 125, NoImage: true, Said: "Get https://r/v2: dial tcp: Connection refused"}, entropy.ReasonWorkerError, -1, "", false},
		{"registry busy", container.End{Code: 125, NoImage: true, Said: "received unexpected HTTP status: 503 Service Unavailable"}, entropy.ReasonWorkerError, -1, "", false},
		{"registry off", container.End{Code: 125, NoImage: true, Said: "dial tcp 192.0.2.1:443: connect: no route to host"}, entropy.ReasonWorkerError, -1, "", false},
		{"unknown pull error", container.End{Code: 125, NoImage: true, Said: "stream error: INTERNAL_ERROR"}, entropy.ReasonWorkerError, -1, "", false},
		{"private image", container.End{Code: 125, NoImage: true, Said: "requested access to the resource is denied"}, entropy.ReasonExit, -1, "", true},
		{"no command", container.End{Code: 125, Said: "docker: Error response from daemon: No command specified."}, entropy.ReasonExit, -1, "", true},
		{"crun, missing", container.End{Code: 127, Said: "Error: crun: executable file `x` not found in $PATH: No such file or directory"}, entropy.ReasonExit, 127, "", false},
		{"runc, denied", container.End{Code: 126, Said: `Error: runc: exec: "/etc": permission denied`}, entropy.ReasonExit, 126, "", false},
		{"limits", container.End{Code: 126, Said: "Error: crun: setrlimit `RLIMIT_NOFILE`: Operation not permitted"}, entropy.ReasonWorkerError, -1, "", false},
	}
	for _, c := range cases {
		var got jobs.Completion
		c.end.Describe(&got)
		code := -1
		if got.ExitCode != nil {
			code = *got.ExitCode
		}
		outcome := jobs.OutcomeFailed
		if c.reason == "" {
			outcome = jobs.OutcomeSucceeded
		}
		if got.Outcome != outcome || got.Reason != c.reason || code != c.code || got.Signal != c.signal || got.Permanent != c.permanent || (c.reason != "") != (got.Message != "") {
			t.Errorf("%s: %+v (code %d)", c.name, got, code)
		}
	}
}

func TestLastLine(t *testing.T) { // proves W-6: docker's --help hint is not mistaken for its error message
	for text, want := range map[string]string{"": "", "a\nb\n\n": "b", "docker: no\n\nRun 'docker run --help' for more information\n": "docker: no", "docker: no.\nSee 'docker run --help'.\n": "docker: no.",
		"docker: no.\ntime=\"t\" level=error msg=\"context canceled\"\n": "docker: no.", "time=\"t\" level=fatal msg=no\n": "time=\"t\" level=fatal msg=no", "time=\"t\" level=error msg=x": "time=\"t\" level=error msg=x"} {
		if got := container.LastLine(text); got != want {
			t.Errorf("%q: %q", text, got)
		}
	}
}

// proves S-4: a container gets the limits that its runtime can enforce, and still runs if other limits are unsupported.
func TestLimitsOfImages(t *testing.T) {
	answers := func(host string) container.Exec {
		return func(context.Context, []string) (container.Output, error) { return container.Output{Stdout: host}, nil }
	}
	path := t.TempDir()
	if err := os.WriteFile(filepath.Join(path, "podman"), []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", path)
	for host, want := range map[string]string{
		`{"security":{"rootless":true},"cgroupControllers":["cpu","memory","pids"]}`: "--memory=64 --memory-swap=64 --cpu-shares=512 --pids-limit=9",
		`{"security":{"rootless":true},"cgroupControllers":["pids"]}`:                "--pids-limit=9",
		`{"security":{"rootless":false}}`:                                            "",
	} {
		r, err := container.Find(t.Context(), container.Podman, nil, answers(host))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(r.Limit(64, 500, 9), " "); got != want {
			t.Errorf("%s: %q, want %q", host, got, want)
		}
		if got := r.Limit(0, 0, 0); len(got) > 0 {
			t.Errorf("without limits: %q", got)
		}
	}
}

// proves W-6: nerdctl exits with 1 for its own errors too, so that code counts as the job's only if the container ran.
func TestNerdctlExitCode(t *testing.T) {
	for status, notRun := range map[string]bool{"": true, "created\n": true, "exited\n": false} {
		c := container.Client{Runtime: &container.Runtime{Kind: container.Nerdctl}, Exec: func(context.Context, []string) (container.Output, error) {
			if status == "" {
				return container.Output{Code: 1, Stderr: "no such container"}, nil
			}
			return container.Output{Stdout: status}, nil
		}}
		end := container.End{Code: 1, NotRun: c.NotRun(t.Context(), "job", 1), NoImage: true,
			Said: `level=fatal msg="failed to resolve reference: dial tcp: lookup registry: no such host"`}
		var got jobs.Completion
		if end.Describe(&got); (got.Reason == entropy.ReasonWorkerError) != notRun || (got.ExitCode == nil) != notRun || c.NotRun(t.Context(), "job", 2) {
			t.Errorf("status %q: %+v", status, got)
		}
	}
}

// A busy runtime is usable, and a hung one is not.
func TestSlowRuntime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for delay, want := range map[time.Duration]error{25 * time.Second: nil, time.Minute: context.DeadlineExceeded} {
			c := container.Client{Runtime: &container.Runtime{Kind: container.Docker}, Exec: func(ctx context.Context, _ []string) (container.Output, error) {
				select {
				case <-time.After(delay):
				case <-ctx.Done():
				}
				return container.Output{}, ctx.Err()
			}}
			if err := c.Works(t.Context()); !errors.Is(err, want) {
				t.Errorf("with a response after %s: %v, want %v", delay, err, want)
			}
		}
	})
}

func TestRuntimeThatAnswersOnlyInfo(t *testing.T) {
	path := t.TempDir()
	if err := os.WriteFile(filepath.Join(path, "docker"), nil, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", path)
	synctest.Test(t, func(t *testing.T) {
		_, err := container.Find(t.Context(), container.Docker, nil, func(ctx context.Context, argv []string) (container.Output, error) {
			if argv[1] != "info" {
				<-ctx.Done()
			}
			return container.Output{}, ctx.Err()
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}
