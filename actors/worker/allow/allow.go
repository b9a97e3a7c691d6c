// Package allow implements a worker's allowlist, which restricts the users, programs, directories, environment
// variables, images and resource requests of its jobs. The allowlist is a file on the worker's disk that the
// control plane can neither read nor change. See docs/security/allowlists.md.
package allow

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/exact"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
	"github.com/entropy-fabric/entropy/internal/format/yamlfile"
)

// Policy is a parsed allowlist. Anything that it does not list is refused.
type Policy struct {
	Users       []string  `json:"users"` // user names, or tenants as tenant:NAME; nil allows all, empty allows none
	Commands    []Command `json:"commands"`
	Guests      bool      `json:"guests"`      // member 0 of a multi-node job may start any program on this worker
	Shipped     bool      `json:"shipped"`     // a job may run a file uploaded with it, and see its copy at the submitter's path
	Directories []string  `json:"directories"` // allowed working directories, with subdirectories; a fresh workspace is always allowed
	Env         []string  `json:"env"`         // environment variables that a job may set
	Secrets     []string  `json:"secrets"`     // files that a job may read as secrets
	Images      []string  `json:"images"`
	// Jobs must declare limits no higher than these. Zero makes the limit optional.
	MaxTime entropy.Duration `json:"max_time"`
	MaxCPUs entropy.Amount   `json:"max_cpus"`
	MaxMem  entropy.Amount   `json:"max_mem"` // bytes
}

// Command is a program that may be run.
type Command struct {
	Path        string   `json:"path"`        // absolute; links are followed
	Args        []string `json:"args"`        // one pattern per argument; a final "**" matches the rest; nil allows any arguments
	SHA256      string   `json:"sha256"`      // required hash of the file, if set
	Interpreter bool     `json:"interpreter"` // allows a program that can run arbitrary code from its arguments
}

// read reads a policy from a file, which must be writable only by root or the worker's account.
func read(file string) (*Policy, error) {
	fi, err := os.Stat(file)
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "cannot read the allowlist: %v", err).WithHint("pass a readable file with --allow")
	}
	if st, ok := fi.Sys().(*syscall.Stat_t); ok && (fi.Mode().Perm()&0o022 != 0 || st.Uid != 0 && int(st.Uid) != os.Geteuid()) {
		return nil, entropy.Errorf(entropy.CodeForbidden, "%s is writable by users other than root and the worker's account", file).
			WithHint("make root or the worker's account its owner, and chmod 644 it")
	}
	text, err := textfile.ReadFile(file, yamlfile.MaxSize)
	if err != nil {
		return nil, err
	}
	d := &yamlfile.Decoder{File: file, Keys: "docs/security/allowlists.md"}
	docs, err := d.Documents(text)
	if err != nil {
		return nil, err
	}
	p := new(Policy)
	if len(docs) != 1 {
		return nil, entropy.Errorf(entropy.CodeInvalid, "%s contains %d YAML documents; it must contain exactly one", file, len(docs)).
			WithHint("see docs/security/allowlists.md for an example")
	}
	if err := d.Read(docs[0], p, ""); err != nil {
		return nil, err
	}
	if p.Users == nil && yamlfile.Find(docs[0], "users") != docs[0] { // the key is present but lists nobody, which allows no user
		p.Users = []string{}
	}
	return p, p.validate(file)
}

func (p *Policy) validate(file string) error {
	bad := func(format string, args ...any) error {
		return entropy.Errorf(entropy.CodeInvalid, "%s: %s", file, fmt.Sprintf(format, args...)).WithHint("see docs/security/allowlists.md for an example")
	}
	for _, c := range p.Commands {
		if !filepath.IsAbs(c.Path) {
			return bad("the command path %q is not absolute", c.Path)
		}
		if c.SHA256 != "" && !core.ValidSHA256(c.SHA256) {
			return bad("%s: %q is not a SHA-256 in lower-case hex", c.Path, c.SHA256)
		}
	}
	for _, dir := range p.Directories {
		if !filepath.IsAbs(dir) {
			return bad("the directory %q is not absolute", dir)
		}
	}
	for _, name := range p.Env {
		if strings.HasPrefix(name, "*") {
			return bad("the environment variable pattern %q would also match LD_PRELOAD; use a prefix, such as LAB_*", name)
		}
	}
	return nil
}

// File is an allowlist file that is reloaded when it changes.
type File struct {
	path string

	mu     sync.Mutex
	seen   os.FileInfo
	policy *Policy
	err    error
}

// Open reads a policy.
func Open(path string) (*File, error) {
	f := &File{path: path}
	_, err := f.Policy()
	return f, err
}

// Policy returns the current policy. While the file is unreadable or invalid, it returns an error and no job
// is allowed.
func (f *File) Policy() (*Policy, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, err := os.Stat(f.path)
	if err == nil && f.seen != nil && os.SameFile(now, f.seen) &&
		now.ModTime().Equal(f.seen.ModTime()) && now.Size() == f.seen.Size() && now.Mode() == f.seen.Mode() {
		return f.policy, f.err
	}
	f.seen = now
	if f.policy, f.err = read(f.path); f.err != nil {
		f.policy = nil
	}
	return f.policy, f.err
}

// Check calls [Policy.Check] on the current policy. It returns CodeUnavailable if the file is unreadable or invalid.
func (f *File) Check(a *jobs.Assignment, program string) (exact.Run, error) {
	p, err := f.Policy()
	if err != nil {
		return exact.Run{}, entropy.Errorf(entropy.CodeUnavailable, "this worker runs no jobs until its allowlist is fixed: %s", entropy.AsError(err).Message)
	}
	return p.Check(a, program)
}
