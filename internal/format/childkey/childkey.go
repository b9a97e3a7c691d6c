// Package childkey defines how clients mark the requests of an actor that have no key of the
// programmer's. The marks pass through a control plane of an earlier release.
package childkey

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Label is the label by which a client stands in for parts of a child that differ in each attempt:
// the variables of an sbatch job, or the inputs whose names start with "entropy-".
const Label = "entropy.work"

// ItemLabel marks a child whose key names its whole batch.
const ItemLabel = "entropy.item"

// LocalVariable matches the variables that describe the host, the account or the shell of an attempt.
var LocalVariable = lazyregexp.New(`^(_|HOME|HOSTNAME|LOGNAME|(OLD)?PWD|PATH|SHELL|SHLVL|USER|` +
	`SLURM_(SUBMIT_HOST|UMASK|RLIMIT_STACK|PARENT_DIRS|DECLINED_FILES|SHIPPED_AT|SHIPPED_FROM)|ENTROPY_.*)$`)

// BatchLabel returns the [Label] of an sbatch job.
func BatchLabel(dir string, env map[string]string) string {
	env = maps.Clone(env)
	maps.DeleteFunc(env, func(name, _ string) bool { return LocalVariable().MatchString(name) })
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", dir, env))
	return hex.EncodeToString(sum[:12])
}

var (
	unique  = lazyregexp.New(`^unique-[0-9a-z]*-[0-9a-f]{24}$`)
	counted = lazyregexp.New(`^(.+/|child-|python-)[0-9a-f]{24}/[0-9]+$`)
	derived = lazyregexp.New(`^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)
)

// Counted reports whether a client made a key from the hash of a spec, and from how often the
// attempt has submitted it.
func Counted(key string, actor string) bool {
	m := counted().FindStringSubmatch(key)
	return m != nil && (m[1] == actor+"/" || m[1] == "child-" || m[1] == "python-")
}

// Unique reports whether job.Unique made a key from a period and the hash of a spec.
func Unique(key string) bool { return unique().MatchString(key) }

// Derived reports whether an ID is a UUIDv8, which the CLI derives from a counted key for the jobs of a file.
func Derived(id string) bool { return derived().MatchString(id) }

// Generated returns when a UUIDv7 was made, which clients use as a random key or ID. For other
// text it returns the zero time.
func Generated(key string) time.Time {
	if len(key) != 36 || key[14] != '7' {
		return time.Time{}
	}
	ms, err := strconv.ParseInt(key[:8]+key[9:13], 16, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}
