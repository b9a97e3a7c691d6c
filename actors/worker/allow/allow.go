// Package allow is what the owner of a worker lets jobs do there: whose they may be, which
// programs they may run, in which directories, with which variables and images, and how much
// they may ask for. It is a file on the worker's disk, which the control plane neither sees
// nor changes. docs/security/allowlists.md describes it.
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
	"github.com/entropy-fabric/entropy/internal/format/textfile"
	"github.com/entropy-fabric/entropy/internal/format/yamlfile"
)

// Policy is the content of the file. What it does not name is refused.
type Policy struct {
	Users       []string  `json:"users"` // people, and tenants as tenant:NAME; nil: everybody; empty: nobody
	Commands    []Command `json:"commands"`
	Guests      bool      `json:"guests"`      // member 0 of a job on several hosts may start anything here
	Shipped     bool      `json:"shipped"`     // a file that comes with a job may be its command
	Directories []string  `json:"directories"` // a job may begin in these and below; a fresh one is always allowed
	Env         []string  `json:"env"`         // names of variables
	Secrets     []string  `json:"secrets"`     // files that a job may be given in a variable
	Images      []string  `json:"images"`
	// Jobs must ask for at most this; 0: they need not say.
	MaxTime entropy.Duration `json:"max_time"`
	MaxCPUs entropy.Amount   `json:"max_cpus"`
	MaxMem  entropy.Amount   `json:"max_mem"` // bytes
}

// Command is a program that may be run.
type Command struct {
	Path        string   `json:"path"`        // absolute; links are followed
	Args        []string `json:"args"`        // patterns of its arguments, in their order; "**" at the end stands for all that follow; none: any
	SHA256      string   `json:"sha256"`      // of the file
	Interpreter bool     `json:"interpreter"` // it runs what its arguments say, and may
}

// read reads a policy. Nobody but its owner may be able to change it.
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
	if p.Users == nil && yamlfile.Find(docs[0], "users") != docs[0] { // the last name was removed from the list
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
		if c.SHA256 != "" && !entropy.ValidSHA256(c.SHA256) {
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

// File is a policy's file. It is read again when it has changed.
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

// Policy returns what is allowed now. While the file cannot be used, nothing is.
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

// Check is [Policy.Check] by what is allowed now. CodeUnavailable when the file cannot be
// used.
func (f *File) Check(a *entropy.Assignment, program string) (exact.Run, error) {
	p, err := f.Policy()
	if err != nil {
		return exact.Run{}, entropy.Errorf(entropy.CodeUnavailable, "this worker runs no jobs until its allowlist is fixed: %s", entropy.AsError(err).Message)
	}
	return p.Check(a, program)
}
