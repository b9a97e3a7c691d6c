package allow

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/exact"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/rights"
)

func refused(format string, args ...any) error {
	return entropy.Errorf(entropy.CodeInvalid, "this worker's allowlist does not allow %s", fmt.Sprintf(format, args...))
}

// Check returns the approved program and directory of an assignment, or an error if the policy refuses it.
// program is the resolved path of its command: relative for a file uploaded with the job, and empty if there is
// no file to check, as for a handler.
func (p *Policy) Check(a *jobs.Assignment, program string) (r exact.Run, err error) {
	spec := &a.Spec
	if err := p.checkUser(a); err != nil {
		return r, err
	}
	if err := p.checkLimits(a); err != nil || spec.Handler != "" {
		return r, err
	}
	if err := p.checkVariables(spec); err != nil {
		return r, err
	}
	if spec.Cwd != "" {
		if r.Dir, err = filepath.EvalSymlinks(spec.Cwd); err != nil || !p.containsDir(r.Dir) {
			return r, refused("the working directory %s", spec.Cwd)
		}
	}
	if err := p.checkSetup(spec); err != nil {
		return r, err
	}
	switch {
	case a.Guest() && !p.Guests:
		return r, refused("other hosts to start programs here, as --launch first requires; set guests: true to allow it")
	case a.Guest():
	case spec.Image != "" && !anyMatch(p.Images, spec.Image):
		return r, refused("the image %s", spec.Image)
	case spec.Image != "":
	case filepath.IsAbs(program):
		r.Program, err = p.checkProgram(program, spec.Command[1:])
	case !p.Shipped && (spec.Batch == nil || !p.allowsShell()):
		return r, refused("commands uploaded with a job, such as %s", program)
	}
	return r, err
}

// checkSetup refuses a setup command that could install the job's uploaded files. The setup's environment comes first
// in PATH, so an allowed program could run those files instead of the worker's own programs.
func (p *Policy) checkSetup(spec *entropy.JobSpec) error {
	if spec.Setup == nil || spec.Project == nil && spec.CountInputs() == 0 || p.Shipped || p.allowsShell() {
		return nil
	}
	return refused("a setup with a project or inputs, because it can put uploaded programs first in PATH; set shipped: true to allow it")
}

// maxNamed is the maximum number of refused variables that an error message lists.
const maxNamed = 8

func (p *Policy) checkVariables(spec *entropy.JobSpec) error {
	var names []string
	for name := range spec.Variables() {
		if name != "TERM" && !strings.HasPrefix(name, "ENTROPY_") && !anyMatch(p.Env, name) {
			names = append(names, fmt.Sprintf("%.64s", name))
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	text := "variable " + names[0]
	if len(names) > 1 {
		text = "variables " + human.Some(names, maxNamed)
	}
	switch {
	case spec.Batch != nil:
		text += "; use sbatch --export=NONE, or list the variables that the job needs"
	case spec.Here == nil || spec.Image != "":
	case dirid.ChosenMode(spec) == dirid.InPlace:
		text += `; --here exports all your variables, so use --cwd "$PWD" instead`
	default:
		text += "; --here exports all your variables, so use --project . instead"
	}
	return refused("jobs to set the environment %s", text)
}

// allowsShell reports whether the shell may run any command, and so any batch script.
func (p *Policy) allowsShell() bool {
	_, err := p.checkProgram("/bin/sh", []string{"-c", `exec "$@"`, "sh", "./script"})
	return err == nil
}

// AllowsDirectory reports whether jobs may have a directory as their working directory.
func (p *Policy) AllowsDirectory(dir string) bool {
	real, err := filepath.EvalSymlinks(dir)
	return err == nil && p.containsDir(real)
}

func (p *Policy) checkUser(a *jobs.Assignment) error {
	tenant := cmp.Or(a.Spec.Tenant, jobs.DefaultTenant)
	name, person := rights.User(a.Submitter)
	if p.Users == nil || anyMatch(p.Users, "tenant:"+tenant) || person && anyMatch(p.Users, name) {
		return nil
	}
	if !person {
		return refused("jobs of tenant %s", tenant)
	}
	return refused("jobs of user %s in tenant %s", name, tenant)
}

// checkLimits checks the job's requests against the policy's maximums. An omitted request counts as unlimited.
func (p *Policy) checkLimits(a *jobs.Assignment) error {
	if t := a.Spec.RunTimeout; p.MaxTime > 0 && (t == 0 || t > p.MaxTime) {
		return refused("jobs without a run timeout of at most %s", p.MaxTime)
	}
	if n := a.Resources[entropy.ResourceCPU]; p.MaxCPUs > 0 && (n == 0 || n > p.MaxCPUs) {
		return refused("jobs without --cpus of at most %s", p.MaxCPUs)
	}
	if n := a.Resources[jobs.ResourceMemory]; p.MaxMem > 0 && (n == 0 || n > p.MaxMem) {
		return refused("jobs without --mem of at most %s bytes", p.MaxMem)
	}
	return nil
}

// containsDir reports whether dir is an allowed directory or inside one. Its symlinks must already be resolved.
func (p *Policy) containsDir(dir string) bool {
	return slices.ContainsFunc(p.Directories, func(allowed string) bool {
		real, err := filepath.EvalSymlinks(allowed)
		return err == nil && (dir == real || strings.HasPrefix(dir, strings.TrimSuffix(real, "/")+"/"))
	})
}

// checkProgram checks that a rule allows the program with these arguments, and returns the file's identity.
func (p *Policy) checkProgram(name string, args []string) (file exact.File, err error) {
	real, err := filepath.EvalSymlinks(name)
	if err != nil {
		return file, refused("%s: %v", name, err)
	}
	f, file, err := exact.Open(real)
	if err != nil {
		return file, refused("%s: %v", name, err)
	}
	defer f.Close()
	why := real
	for i := range p.Commands {
		reason := p.Commands[i].differs(real, f, args)
		if reason == "" {
			return file, nil
		}
		if reason != other {
			why = real + " " + reason
		}
	}
	return file, refused("%s", why)
}

const other = "other" // the rule is about another program

// differs returns why the rule does not allow a command, or "" if it does.
func (c *Command) differs(program string, content io.ReaderAt, args []string) string {
	switch {
	case !match(resolvePattern(c.Path), program):
		return other
	case !c.Interpreter && interprets(filepath.Base(program)):
		return "without interpreter: true, because it can run arbitrary code from its arguments"
	case c.Args != nil && !argsMatch(c.Args, args):
		return "with these arguments"
	case c.SHA256 != "" && hash(content) != c.SHA256:
		return "with this content: its SHA-256 does not match"
	}
	return ""
}

// interpreters lists programs that run code from their arguments or from files named there. Allowing one of them
// allows everything.
var interpreters = strings.Fields("ansible ansible-playbook ash awk bash busybox cargo chroot chrt cmake conda csh dash deno docker doas dotnet ed emacs env " +
	"expect fish find flock gawk gdb git go gosu ionice java julia ksh ld ld-linux-aarch64.so " +
	"ld-linux-x86-64.so less lua luajit make man matlab mawk more mpiexec mpiexec.hydra mpirun mysql nano " +
	"ncat nerdctl nice node nohup npm npx nsenter numactl octave openssl orterun parallel perl php " +
	"pip pkexec podman prterun psql python qemu R Rscript rsync ruby runuser screen script scp " +
	"sed setarch setpriv setsid sftp sh socat sqlite ssh start-stop-daemon stdbuf strace su sudo systemd-run tar taskset tclsh time timeout tmux torchrun " +
	"unshare uv vi vim vim.basic vim.tiny watch wget xargs zip zsh")

func interprets(name string) bool {
	return slices.Contains(interpreters, name) || slices.Contains(interpreters, strings.TrimRight(name, "0123456789.-"))
}

// resolvePattern resolves symlinks in the leading, wildcard-free part of a path pattern.
func resolvePattern(pattern string) string {
	fixed, rest := pattern, ""
	if i := strings.IndexByte(pattern, '*'); i >= 0 {
		i = strings.LastIndexByte(pattern[:i], '/')
		fixed, rest = pattern[:i], pattern[i:]
	}
	if real, err := filepath.EvalSymlinks(fixed); err == nil && fixed != "" {
		return strings.TrimSuffix(real, "/") + rest
	}
	return pattern
}

func hash(content io.ReaderAt) string {
	h := sha256.New()
	if _, err := io.Copy(h, io.NewSectionReader(content, 0, 1<<62)); err != nil {
		return ""
	}
	return hex.EncodeToString(h.Sum(nil))
}

func argsMatch(patterns, args []string) bool {
	for i, p := range patterns {
		if p == "**" && i == len(patterns)-1 {
			return true
		}
		if i >= len(args) || !argMatches(p, args[i]) {
			return false
		}
	}
	return len(args) == len(patterns)
}

// argMatches is match for a command argument. A leading * does not match an option, nor an argument that starts
// with @, which makes many programs read more arguments from a file.
func argMatches(pattern, arg string) bool {
	hidden := strings.HasPrefix(pattern, "*") && (strings.HasPrefix(arg, "-") || strings.HasPrefix(arg, "@"))
	return !hidden && match(pattern, arg)
}

func anyMatch(patterns []string, text string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return match(p, text) })
}

// match reports whether text matches a pattern, in which * matches anything except a slash and ** matches
// anything. A pattern with wildcards never matches a path with a ".." element.
func match(pattern, text string) bool {
	if !strings.Contains(pattern, "*") {
		return pattern == text
	}
	if slices.Contains(strings.Split(text, "/"), "..") {
		return false
	}
	expr := strings.ReplaceAll(strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*\*`, `.*`), `\*`, `[^/]*`)
	ok, err := regexp.MatchString(`(?s)\A`+expr+`\z`, text)
	return err == nil && ok
}

// CheckSecret returns an error if jobs may not read a secret file. file is the path that the job specified, and
// real is that path with symlinks resolved.
func (f *File) CheckSecret(file, real string) error {
	p, err := f.Policy()
	if err != nil {
		return entropy.Errorf(entropy.CodeUnavailable, "this worker provides no secrets until its allowlist is fixed: %s", entropy.AsError(err).Message)
	}
	if !slices.ContainsFunc(p.Secrets, func(pattern string) bool { return match(resolvePattern(pattern), real) }) {
		return entropy.Errorf(entropy.CodeInvalid, "this worker's allowlist does not allow jobs to read the secret in %s", file)
	}
	return nil
}
