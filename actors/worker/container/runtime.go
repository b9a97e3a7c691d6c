package container

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// Program names of the supported runtimes. A worker advertises its runtime in the label jobs.LabelContainer.
const (
	Podman  = "podman"
	Docker  = "docker"
	Nerdctl = "nerdctl"
)

// Settings that are accepted in place of a runtime's name.
const (
	Auto = "auto" // the first of podman, docker and nerdctl that works
	None = "none" // run no images; "" means the same
)

// Runtime describes a container runtime on this machine. It is immutable, and is compared by value.
type Runtime struct {
	Kind    string   `json:"kind"`            // Podman, Docker or Nerdctl
	Program string   `json:"program"`         // absolute path of its program
	User    string   `json:"user"`            // uid:gid in the container that maps to the worker's user
	Args    []string `json:"args,omitempty"`  // the operator's extra arguments for every run
	Lacks   string   `json:"lacks,omitempty"` // unavailable cgroup controllers, each followed by a space; the runtime rejects their limits
}

// Equal reports whether r and o are the same runtime. Either may be nil.
func (r *Runtime) Equal(o *Runtime) bool {
	if r == nil || o == nil {
		return r == o
	}
	return r.Kind == o.Kind && r.Program == o.Program && r.User == o.User && r.Lacks == o.Lacks && strings.Join(r.Args, "\x00") == strings.Join(o.Args, "\x00")
}

// Exec runs a program to completion with empty standard input, and returns its output and exit code (−1 if a
// signal killed it). An error means that it did not start, or that ctx ended first; no process is left running.
type Exec func(ctx context.Context, argv []string) (Output, error)

// Output holds a program's exit code and the first 64 KiB of each output stream.
type Output struct {
	Stdout, Stderr string
	Code           int
}

// LastLine extracts a runtime's error message: the last line of text that is not blank, a --help hint or a log line.
func LastLine(text string) string {
	logged := ""
	lines := strings.Split(strings.TrimSpace(text), "\n")
	for _, line := range slices.Backward(lines) {
		switch line = strings.TrimSpace(line); {
		case line == "" || strings.Contains(line, " --help'"):
		case strings.HasPrefix(line, `time="`) && !strings.Contains(line, "level=fatal"): // nerdctl logs its error message at level fatal
			logged = cmp.Or(logged, line)
		default:
			return line
		}
	}
	return logged
}

// Command is an [Exec] for a process that does not reap its children itself.
func Command(ctx context.Context, argv []string) (Output, error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	var stdout, stderr limited
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.WaitDelay = time.Second // its descendants may hold the output pipes open
	err := cmd.Run()
	if _, ended := errors.AsType[*exec.ExitError](err); ended && ctx.Err() == nil {
		err = nil
	}
	if ctx.Err() != nil {
		return Output{}, fmt.Errorf("%s did not answer: %w", argv[0], ctx.Err())
	}
	if err != nil {
		return Output{}, err
	}
	return Output{Stdout: string(stdout), Stderr: string(stderr), Code: cmd.ProcessState.ExitCode()}, nil
}

// MaxOutput is how much of each stream an [Exec] keeps, in bytes.
const MaxOutput = 64 << 10

// limited keeps the first MaxOutput bytes that are written to it.
type limited []byte

func (l *limited) Write(p []byte) (int, error) {
	*l = append(*l, p[:min(len(p), MaxOutput-len(*l))]...)
	return len(p), nil
}

// Find returns a working runtime that matches choice: one whose program is in PATH and responds. args are the
// operator's extra arguments for every run. The error lists the problem with each runtime that was tried.
func Find(ctx context.Context, choice string, args []string, run Exec) (*Runtime, error) {
	kinds := []string{choice}
	switch choice {
	case Auto:
		kinds = []string{Podman, Docker, Nerdctl}
	case None, "":
		return nil, errors.New("container images are disabled")
	}
	var errs []error
	for _, kind := range kinds {
		program, err := exec.LookPath(kind)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		r := &Runtime{Kind: kind, Program: program, Args: args}
		if err = r.probe(ctx, run); err == nil {
			// A deadlocked runtime may still answer info. The exit code is ignored, because ps can fail when a container is removed meanwhile.
			_, err = (&Client{Runtime: r, Exec: run}).ask(ctx, "ps", "--quiet", "--filter", "label="+LabelSpool)
		}
		if err == nil {
			return r, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// Valid reports whether choice is a runtime setting that [Find] accepts.
func Valid(choice string) bool {
	switch choice {
	case Auto, None, "", Podman, Docker, Nerdctl:
		return true
	}
	return false
}

// probe checks that the runtime responds, and sets r.User. Containers run as root if that maps to the worker's user
// (the runtime is rootless, or the worker is root). Otherwise they run as the worker's UID, so that the worker
// owns their files.
func (r *Runtime) probe(ctx context.Context, run Exec) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	question := "{{json .SecurityOptions}}"
	if r.Kind == Podman {
		question = "{{json .Host}}"
	}
	out, err := run(ctx, []string{r.Program, "info", "--format", question})
	if err != nil {
		return err
	}
	if out.Code != 0 {
		return fmt.Errorf("%s does not work: %s", r.Kind, LastLine(out.Stderr))
	}
	rootless := strings.Contains(out.Stdout, "rootless")
	if r.Kind == Podman {
		if rootless, err = r.podman(out.Stdout); err != nil {
			return err
		}
	}
	r.User = "0:0"
	if uid := os.Geteuid(); uid != 0 && !rootless {
		r.User = fmt.Sprintf("%d:%d", uid, os.Getegid())
	}
	return nil
}

// podman parses podman's host information, sets r.Lacks and reports whether podman is rootless.
func (r *Runtime) podman(host string) (rootless bool, err error) {
	var h struct {
		Security          struct{ Rootless bool }
		CgroupControllers []string
		ServiceIsRemote   bool
	}
	if err := json.Unmarshal([]byte(host), &h); err != nil {
		return false, fmt.Errorf("cannot parse podman's host information: %w", err)
	}
	if !h.Security.Rootless && !h.ServiceIsRemote && confinedRoot() { // podman info works, but no container would start
		return false, errors.New("podman needs all of root's capabilities; set CapabilityBoundingSet=~ and NoNewPrivileges=no in the worker's systemd unit")
	}
	r.Lacks = ""
	for _, c := range []string{"memory", "cpu", "pids"} {
		if !slices.Contains(h.CgroupControllers, c) {
			r.Lacks += c + " "
		}
	}
	return h.Security.Rootless, nil
}

// confinedRoot reports whether this process is root without CAP_SETPCAP, as under the packaged unit.
func confinedRoot() bool {
	const setpcap = 1 << 8
	status, _ := os.ReadFile("/proc/self/status") // only Linux has it
	_, field, _ := strings.Cut(string(status), "\nCapBnd:")
	var set uint64
	_, err := fmt.Sscanf(field, "%x", &set)
	return err == nil && os.Geteuid() == 0 && set&setpcap == 0
}

// Limit returns the flags that limit a container's memory (in bytes), its CPU share under contention (in
// thousandths of a CPU), and its number of processes and threads. 0 means no limit. The operator's arguments take
// precedence.
func (r *Runtime) Limit(memory, cpu, processes int64) (flags []string) {
	add := func(controller string, n int64, names ...string) {
		if n > 0 && !strings.Contains(r.Lacks, controller+" ") {
			for _, name := range names {
				flags = append(flags, fmt.Sprintf("--%s=%d", name, n))
			}
		}
	}
	add("memory", memory, "memory", "memory-swap") // equal values disable swap
	add("cpu", cpu*1024/1000, "cpu-shares")
	add("pids", processes, "pids-limit")
	return flags
}
