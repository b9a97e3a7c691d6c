package jobs

import (
	"iter"
	"path"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// A job receives each secret in an environment variable. Its spec holds only a reference to the value.

// SecretFile is the prefix of a reference to a file on the worker, as in file:/etc/lab/hf.token. Any other reference
// is the name of a Secret of the job's tenant.
const SecretFile = "file:"

const (
	// MaxSecret is the maximum size of a secret in bytes, half of Linux's limit on an environment variable.
	MaxSecret = 64 << 10
	// MaxJobSecrets bounds the secrets of one job.
	MaxJobSecrets = 64
	// MaxTenantSecrets bounds the secrets that a tenant keeps in the control plane.
	MaxTenantSecrets = 1000
)

// Variables returns the names of the job's environment variables, including secrets.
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

// validateSecrets checks the variable names and references in s.Secrets.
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
			s.validateID(bad, "secret", ref)
		} else if !path.IsAbs(file) || !LocalPath(file[1:]) {
			bad("secrets: %q must name a file on the worker by its absolute path, such as %s/etc/lab/hf.token", plain.Cut(ref), SecretFile)
		}
	}
}
