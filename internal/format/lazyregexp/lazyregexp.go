// Package lazyregexp compiles a regular expression at its first use. Package-level expressions
// would otherwise be compiled at the start of every command.
package lazyregexp

import (
	"os"
	"regexp"
	"strings"
	"sync"
)

// New returns a function that returns the compiled expression. That function panics if expr is invalid. In a test
// binary New compiles expr immediately, so that every package's tests check its expressions.
func New(expr string) func() *regexp.Regexp {
	compiled := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
	if len(os.Args) > 0 && strings.HasSuffix(os.Args[0], ".test") {
		compiled()
	}
	return compiled
}
