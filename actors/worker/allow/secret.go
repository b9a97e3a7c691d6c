package allow

import (
	"slices"

	"github.com/entropy-fabric/entropy"
)

// CheckSecret returns why a job may not be given what is in a file, or nil. File is how the
// job names it; real is the file itself, with all links followed.
func (f *File) CheckSecret(file, real string) error {
	p, err := f.Policy()
	if err != nil {
		return entropy.Errorf(entropy.CodeUnavailable, "this worker provides no secrets until its allowlist is fixed: %s", entropy.AsError(err).Message)
	}
	if !slices.ContainsFunc(p.Secrets, func(pattern string) bool { return match(follow(pattern), real) }) {
		return entropy.Errorf(entropy.CodeInvalid, "this worker's allowlist does not allow jobs to read the secret in %s", file)
	}
	return nil
}
