package plain

import (
	"regexp"
	"sync"
)

// LazyRegexp returns a function that compiles an expression at its first call, so that the start
// of a program does not pay for it.
func LazyRegexp(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}
