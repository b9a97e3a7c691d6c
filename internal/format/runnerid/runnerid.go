// Package runnerid makes and recognizes the job IDs of runners, the jobs that run the turns of named actors.
//
// An ID is "runner-", a unique part, and a checksum of both. Because of the checksum, no ID that a user has chosen is
// mistaken for one.
package runnerid

import (
	"fmt"
	"hash/crc32"
	"strings"
)

const (
	prefix       = "runner-"
	checksumSize = len("-01234567")
)

// New returns the ID with the given unique part.
func New(unique string) string { return withChecksum(prefix + unique) }

// Is reports whether id is the ID of a runner.
func Is[T ~string](id T) bool {
	s := string(id)
	return strings.HasPrefix(s, prefix) && len(s) > len(prefix)+checksumSize && s == withChecksum(s[:len(s)-checksumSize])
}

func withChecksum(s string) string { return fmt.Sprintf("%s-%08x", s, crc32.ChecksumIEEE([]byte(s))) }
