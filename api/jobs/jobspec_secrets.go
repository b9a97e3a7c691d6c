package jobs

import (
	"iter"
	"path"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// A job finds a secret in one of its variables; its spec says only where the value is.

// SecretFile begins a reference to a file at the worker, as in file:/etc/lab/hf.token.
// Every other reference is the name of a Secret of the job's tenant.
const SecretFile = "file:"

// LabelSecrets is the label of workers that give jobs their secrets; its value is "yes".
// A job with secrets goes to no other.
const LabelSecrets = "secrets"

const (
	// MaxSecret bounds a secret, in bytes: Linux takes no variable of twice that.
	MaxSecret = 64 << 10
	// MaxJobSecrets bounds the secrets of one job.
	MaxJobSecrets = 64
	// MaxTenantSecrets bounds the secrets that a tenant keeps in the control plane.
	MaxTenantSecrets = 1000
)

// Variables returns the names of the variables that the job sets, secrets too.
func (s *JobSpec) Variables() iter.Seq[string] {
	return func(yield func(string) bool) {
		for name := range s.Env {
			if !yield(name) {
				return
			}
		}
		for name := range s.Secrets {
			if !yield(name) {
				return
			}
		}
	}
}

// validateSecrets checks which variables are secrets, and their references.
func (s *JobSpec) validateSecrets(bad plain.Report) {
	if len(s.Secrets) > MaxJobSecrets {
		bad("secrets has %d entries, at most %d are allowed", len(s.Secrets), MaxJobSecrets)
	}
	for name, ref := range s.Secrets {
		if name == "" || len(name) > 256 || strings.ContainsAny(name, "=\x00") || !utf8.ValidString(name) || strings.HasPrefix(name, "ENTROPY_") {
			bad("secrets: %q is not allowed as an environment variable name", plain.Cut(name))
		}
		if _, twice := s.Env[name]; twice {
			bad("%s is set in both env and secrets", name)
		}
		if file, ok := strings.CutPrefix(ref, SecretFile); !ok {
			s.id(bad, "secret", ref)
		} else if !path.IsAbs(file) || !LocalPath(file[1:]) {
			bad("secrets: %q must name a file on the worker by its absolute path, such as %s/etc/lab/hf.token", plain.Cut(ref), SecretFile)
		}
	}
}

// required returns the labels that a worker must carry for the job, whatever it asks for.
func (s *JobSpec) required() map[string]string {
	if !s.Actor && s.Batch == nil && len(s.Secrets) == 0 && s.Nodes == nil && !s.Checkpoint.paced() && !s.NeedsTrees() {
		return s.Require
	}
	own := make(map[string]string, 2)
	if len(s.Secrets) > 0 {
		own[LabelSecrets] = "yes"
	}
	if s.Actor {
		own[LabelActors] = "yes"
	}
	if s.Batch != nil {
		own[LabelBatch] = "yes"
	}
	if s.NeedsTrees() {
		own[LabelTrees] = "yes"
	}
	if s.Nodes != nil {
		own[LabelNodes] = "yes"
	}
	if s.Checkpoint.paced() {
		own[LabelSignals] = "yes"
	}
	return overlay(s.Require, own)
}
