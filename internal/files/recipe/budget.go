package recipe

import (
	"fmt"
	"path"

	"github.com/entropy-fabric/entropy"
)

// Budget limits the time and memory that planning a setup takes, whatever the project contains. It counts steps instead
// of seconds, so that all workers reach the same verdict. A step is about one byte kept in memory, or 30 ns.
//
// After the first error, Spend always reports false. Loops then end early, and the caller must discard their results.
// The zero value is a full budget.
type Budget struct {
	File string // the file being processed, for error messages

	spent int64
	err   error
}

const (
	maxSteps  = 256_000_000
	itemSteps = 64 // the cost of handling a line or keeping a path, apart from its bytes
	textSteps = 8  // the cost of a byte that regular expressions search
)

// Spend charges for work that is about to be done, and reports whether it may proceed.
func (b *Budget) Spend(steps int) bool {
	if b.spent += int64(steps); b.spent > maxSteps && b.err == nil {
		b.Refuse(fmt.Errorf("finding the setup's files takes more than the limit of %d million steps; use a setup command and --setup-file", maxSteps/1_000_000))
	}
	return b.err == nil
}

// LimitError means that a setup exceeds a limit, and would do so on every worker.
type LimitError struct{ error }

// Unwrap returns an error with CodeInvalid.
func (e LimitError) Unwrap() error { return e.error }

// Err returns a [LimitError] if a limit was exceeded.
func (b *Budget) Err() error { return b.err }

// Refuse records that a limit was exceeded.
func (b *Budget) Refuse(why error) {
	if b.err == nil {
		b.err = LimitError{entropy.Errorf(entropy.CodeInvalid, "the setup cannot use %.200s: %v", b.File, why)}
	}
}

// Match is [path.Match] within the budget. A malformed pattern matches nothing.
func (b *Budget) Match(pattern, name string) bool {
	if !b.Spend(1 + len(pattern)*(8+len(name))/64) {
		return false
	}
	ok, _ := path.Match(pattern, name)
	return ok
}

// appendPath appends the path of a file in dir to list, within the budget.
func (b *Budget) appendPath(list []string, dir, name string) []string {
	if !b.Spend(itemSteps + len(dir) + len(name)) {
		return list
	}
	return append(list, path.Join(dir, name))
}
