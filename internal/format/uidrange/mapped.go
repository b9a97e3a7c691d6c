package uidrange

import (
	"fmt"
	"os"
	"strings"
)

// Mapped reports whether this process's user namespace has all IDs of a range.
func Mapped(ids Range) bool {
	for _, file := range []string{"/proc/self/uid_map", "/proc/self/gid_map"} {
		if text, err := os.ReadFile(file); err == nil && !covers(string(text), ids) { // a kernel without user namespaces lacks the files
			return false
		}
	}
	return true
}

// covers reports whether an ID map has all IDs of a range. Its lines never overlap; see user_namespaces(7).
func covers(idMap string, ids Range) bool {
	first, end := int64(ids.First), int64(ids.Last)+1
	var found int64
	for line := range strings.Lines(idMap) {
		var inside, outside, count int64
		if _, err := fmt.Sscan(line, &inside, &outside, &count); err == nil {
			found += max(0, min(end, inside+count)-max(first, inside))
		}
	}
	return found == end-first
}
