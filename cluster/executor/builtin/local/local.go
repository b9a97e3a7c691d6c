// Package local runs allowlisted programs on this machine. An action can only choose a configured command and fill in
// its placeholders. No shell is involved, the environment is clean, and the whole process group is killed when the
// attempt ends. A machine's allowlist cannot be widened remotely (S-4).
package local

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// Config lists the allowed programs, keyed by action command.
type Config struct {
	Commands map[string]Command `json:"commands"`
}

// Command describes the program that an action command runs.
type Command struct {
	// Argv is the program, as an absolute path, and its arguments. A placeholder in braces, as in "--user={user}", is
	// replaced with the action's argument of that name.
	Argv []string `json:"argv"`
	// DryRun is run instead of Argv for a dry run. If it is empty, a dry run only reports the command line.
	DryRun []string `json:"dry_run"`
	// Args maps each placeholder to a regular expression that its whole value must match.
	Args map[string]string `json:"args"`
	// Dir is the working directory, absolute; "" means /.
	Dir string `json:"dir"`
	// Env holds the program's environment variables, in addition to PATH, ENTROPY_ACTION_ID and ENTROPY_ATTEMPT_ID. A
	// value may hold a secret.
	Env map[string]builtin.Value `json:"env"`
	// Pass lists the variables of the executor's own environment that the program inherits.
	Pass    []string         `json:"pass"`
	Timeout entropy.Duration `json:"timeout"` // 0 means that only the attempt's timeout applies
	Grace   entropy.Duration `json:"grace"`   // between TERM and KILL; 0 means 5 s
	Output  int              `json:"output"`  // trailing bytes to keep from each of stdout and stderr; 0 means 16 KiB
	// Final lists the exit codes that must not be retried.
	Final []int `json:"final"`

	patterns map[string]*regexp.Regexp
}

const (
	maxOutput  = 64 << 10
	maxArg     = 4 << 10
	searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

var placeholder = regexp.MustCompile(`\{([a-z][a-z0-9_]*)\}`)

// Register registers a handler for each configured command.
func Register(to executor.Registry, conf Config) error {
	var errs []error
	for name, c := range conf.Commands {
		if err := c.prepare(); err != nil {
			errs = append(errs, fmt.Errorf("local command %s: %w", name, err))
			continue
		}
		to.Handle(name, c.handle, executor.DryRun(), c.describe())
	}
	return errors.Join(errs...)
}

// describe returns the command's description and the schema of its placeholders.
func (c *Command) describe() executor.Option {
	properties, required := map[string]any{}, []string{}
	argv := strings.Join(c.Argv, " ")
	for _, name := range slices.Sorted(maps.Keys(c.Args)) {
		properties[name] = map[string]any{"type": []string{"string", "number", "boolean"}, "pattern": `^(?:` + c.Args[name] + `)$`}
		if strings.Contains(argv, "{"+name+"}") {
			required = append(required, name)
		}
	}
	return builtin.Described("runs "+argv, properties, required)
}

// prepare fills in defaults and validates c. The error lists all problems.
func (c *Command) prepare() error {
	var errs []error
	wrong := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	c.Dir = cmp.Or(c.Dir, "/")
	c.Grace = cmp.Or(c.Grace, entropy.Duration(5*time.Second))
	c.Output = cmp.Or(c.Output, 16<<10)
	if len(c.Argv) == 0 || !filepath.IsAbs(c.Argv[0]) || placeholder.MatchString(c.Argv[0]) {
		wrong("argv must begin with the absolute path of a program")
	}
	if len(c.DryRun) > 0 && (!filepath.IsAbs(c.DryRun[0]) || placeholder.MatchString(c.DryRun[0])) {
		wrong("dry_run must begin with the absolute path of a program")
	}
	if !filepath.IsAbs(c.Dir) || c.Timeout < 0 || c.Grace < 0 || c.Output < 0 || c.Output > maxOutput {
		wrong("dir must be absolute, times must not be negative, and output must be at most %d", maxOutput)
	}
	c.patterns = map[string]*regexp.Regexp{}
	for name, pattern := range c.Args {
		re, err := regexp.Compile(`\A(?:` + pattern + `)\z`)
		if err != nil {
			wrong("args.%s: %w", name, err)
			continue
		}
		c.patterns[name] = re
	}
	for _, a := range slices.Concat(c.Argv, c.DryRun) {
		for _, m := range placeholder.FindAllStringSubmatch(a, -1) {
			if _, ok := c.Args[m[1]]; !ok {
				wrong("{%s} has no pattern in args", m[1])
			}
		}
	}
	for name, v := range c.Env {
		if err := v.Validate(); err != nil {
			wrong("env.%s: %w", name, err)
		}
	}
	return errors.Join(errs...)
}

// fill substitutes an action's arguments into argv. A value never splits into several arguments, and can look like an
// option only if its pattern allows that.
func (c *Command) fill(argv []string, raw json.RawMessage) ([]string, error) {
	given := map[string]any{}
	if len(raw) > 0 && string(raw) != "null" {
		d := json.NewDecoder(strings.NewReader(string(raw)))
		d.UseNumber()
		if err := d.Decode(&given); err != nil {
			return nil, executor.Invalidf("the arguments: %w", err)
		}
	}
	values := map[string]string{}
	for name, v := range given {
		re := c.patterns[name]
		if re == nil {
			return nil, executor.Invalidf("unknown argument %q", name)
		}
		var s string
		switch v := v.(type) {
		case string:
			s = v
		case json.Number:
			s = v.String()
		case bool:
			s = strconv.FormatBool(v)
		default:
			return nil, executor.Invalidf("the argument %q must be a string, number or boolean", name)
		}
		if len(s) > maxArg || strings.ContainsRune(s, 0) || !re.MatchString(s) {
			return nil, builtin.NotAllowedf("the value of %q is not allowed", name)
		}
		values[name] = s
	}
	out := make([]string, len(argv))
	for i, a := range argv {
		missing := ""
		out[i] = placeholder.ReplaceAllStringFunc(a, func(p string) string {
			v, ok := values[p[1:len(p)-1]]
			if !ok {
				missing = p
			}
			return v
		})
		if missing != "" {
			return nil, executor.Invalidf("the argument %s is missing", missing)
		}
	}
	return out, nil
}

func (c *Command) handle(ctx context.Context, t *executor.Task) (any, error) {
	argv := c.Argv
	if t.DryRun() && len(c.DryRun) > 0 {
		argv = c.DryRun
	}
	argv, err := c.fill(argv, t.Order.Args)
	if err != nil {
		return nil, err
	}
	if t.DryRun() && len(c.DryRun) == 0 {
		return map[string]any{"would": "run", "argv": argv, "dir": c.Dir}, nil
	}
	env, secrets, err := c.environment(t)
	if err != nil {
		return nil, err
	}
	if c.Timeout > 0 {
		var done context.CancelFunc
		ctx, done = context.WithTimeout(ctx, time.Duration(c.Timeout))
		defer done()
	}
	return c.run(ctx, t, argv, env, secrets)
}

func (c *Command) environment(t *executor.Task) (env, secrets []string, err error) {
	env = []string{"PATH=" + searchPath, "ENTROPY_ACTION_ID=" + t.ActionID(), "ENTROPY_ATTEMPT_ID=" + string(t.Order.AttemptID)}
	for _, name := range c.Pass {
		if v, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+v)
		}
	}
	for name, v := range c.Env {
		value, secret, err := v.Read()
		if err != nil {
			return nil, nil, err
		}
		env = append(env, name+"="+value)
		secrets = append(secrets, secret)
	}
	return env, secrets, nil
}

// run runs the program in its own process group. When ctx is done, the group gets SIGTERM, and SIGKILL after the grace
// period. It also gets SIGKILL when the leader exits, to clean up any remaining processes.
func (c *Command) run(ctx context.Context, t *executor.Task, argv, env, secrets []string) (any, error) {
	stdout, stderr := &tail{max: c.Output}, &tail{max: c.Output}
	cmd := exec.Command(argv[0], argv[1:]...)
	liveOut, liveErr := newRedactor(t.Output(), secrets), newRedactor(t.Output(), secrets)
	defer liveErr.flush()
	defer liveOut.flush()
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = c.Dir, env, io.MultiWriter(stdout, liveOut), io.MultiWriter(stderr, liveErr)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = time.Duration(c.Grace) // in case a process outside the group holds a pipe open
	if err := cmd.Start(); err != nil {
		return nil, executor.OfKind(fmt.Errorf("start: %w", err), "start")
	}
	ended := make(chan struct{})
	var killer sync.WaitGroup
	killer.Go(func() {
		select {
		case <-ended:
			return
		case <-ctx.Done():
		}
		t.Log.Info("ending the process group")
		signal(cmd, syscall.SIGTERM)
		timer := time.NewTimer(time.Duration(c.Grace))
		defer timer.Stop()
		select {
		case <-ended:
		case <-timer.C:
			signal(cmd, syscall.SIGKILL)
		}
	})
	// Wait for the leader without reaping it. Until cmd.Wait reaps it, the process group ID cannot be reused.
	system.AwaitExit(cmd.Process.Pid)
	signal(cmd, syscall.SIGKILL)
	close(ended)
	killer.Wait()
	err := cmd.Wait()

	shown := func(b *tail) string { return strings.ToValidUTF8(builtin.Redact(b.text(), secrets...), "\ufffd") }
	if ctx.Err() != nil {
		return nil, fmt.Errorf("%w; it was ended: %s", ctx.Err(), lastLine(shown(stderr)))
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		failure := errors.New(strings.TrimSuffix(exit.ProcessState.String()+": "+lastLine(shown(stderr)), ": "))
		if slices.Contains(c.Final, exit.ExitCode()) {
			return nil, executor.Final(failure, "exit")
		}
		return nil, executor.OfKind(failure, "exit")
	}
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return nil, err
	}
	result := map[string]any{"stdout": shown(stdout), "stderr": shown(stderr)}
	if stdout.cut || stderr.cut {
		result["cut"] = true
	}
	return result, nil
}

func signal(cmd *exec.Cmd, s syscall.Signal) { syscall.Kill(-cmd.Process.Pid, s) }

// lastLine returns the last line of s, truncated for an error message.
func lastLine(s string) string {
	s = strings.TrimSpace(s)
	if i := strings.LastIndexByte(s, '\n'); i >= 0 {
		s = s[i+1:]
	}
	return s[:min(len(s), 300)]
}

// tail is a writer that keeps only the last bytes written to it.
type tail struct {
	mu  sync.Mutex
	max int
	b   []byte
	cut bool
}

var _ io.Writer = (*tail)(nil)

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b = append(t.b, p...)
	if over := len(t.b) - t.max; over > 0 {
		t.b = append(t.b[:0], t.b[over:]...)
		t.cut = true
	}
	return len(p), nil
}

func (t *tail) text() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.b)
}
