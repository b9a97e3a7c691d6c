package replica

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy/internal/files/mountguard"
)

// Settings lists the flags that a control plane has set, as lines of the form FLAG=DIGEST. It is
// "" if they are unknown.
type Settings string

// NewSettings builds Settings from a map of flag names to values. A zero value counts as unset.
func NewSettings(values map[string]any) Settings {
	lines := []string{"known"}
	for flag, value := range values {
		if !reflect.ValueOf(value).IsZero() {
			b, _ := json.Marshal(value) // plain data always marshals
			sum := sha256.Sum256(b)
			lines = append(lines, fmt.Sprintf("%s=%x", flag, sum[:4]))
		}
	}
	slices.Sort(lines)
	return Settings(strings.Join(lines, "\n"))
}

// Differences lists the flags that differ, or returns "".
func (s Settings) Differences(other Settings) string {
	if s == "" || other == "" {
		return ""
	}
	var flags []string
	ours, theirs := strings.Split(string(s), "\n"), strings.Split(string(other), "\n")
	for _, line := range slices.Concat(ours, theirs) {
		if flag, _, _ := strings.Cut(line, "="); slices.Contains(ours, line) != slices.Contains(theirs, line) {
			flags = append(flags, flag)
		}
	}
	slices.Sort(flags)
	return strings.Join(slices.Compact(flags), ", ")
}

// Drops reports whether the flag is set in the other settings and known to be unset in s.
func (s Settings) Drops(other Settings, flag string) bool {
	return s != "" && strings.Contains(string(other), flag+"=") && !strings.Contains(string(s), flag+"=")
}

// Recent returns a function that calls read at most once a second. If read hangs on a network
// file system, the function returns the previous result.
func Recent[T any](read func() T) func() T {
	var reading sync.Mutex
	var last atomic.Pointer[T]
	last.Store(new(T))
	return func() T {
		if reading.TryLock() {
			mountguard.Briefly(time.Second, func() {
				last.Store(new(read()))
				time.AfterFunc(time.Second, reading.Unlock)
			})
		}
		return *last.Load()
	}
}
