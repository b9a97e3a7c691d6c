package plain

import (
	"regexp"
	"sync"
)

// LazyRegexp returns a function that compiles expr on its first call, so that compilation does not slow down program startup.
func LazyRegexp(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}
