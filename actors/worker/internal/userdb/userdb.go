// Package userdb gives names to the accounts that a worker creates, without changing the host's user database.
//
// Jobs under such accounts start in a mount namespace where /etc/passwd and /etc/group are copies of the host's files,
// extended by the accounts of the running jobs. Jobs share the namespace and the copies, so a start costs two small
// writes and no mount.
package userdb

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/actors/worker/runas"
)

// Namespace is the file descriptor of a mount namespace. The zero value means the host's.
type Namespace int

// Files lists the files of a user database.
var Files = [2]string{"/etc/passwd", "/etc/group"}

// Entries returns an account's line for each of [Files].
func Entries(a *runas.Account) [2]string {
	home := a.Home
	if strings.ContainsAny(home, ":\n") { // the format has no escapes
		home = "/"
	}
	return [2]string{fmt.Sprintf("%s:x:%d:%d::%s:%s\n", a.Name, a.UID, a.GID, home, a.Shell), fmt.Sprintf("%s:x:%d:\n", a.Name, a.GID)}
}

// WithFinalNewline returns a file's content with a final newline, so that entries can be appended.
func WithFinalNewline(content []byte) []byte {
	if len(content) == 0 || bytes.HasSuffix(content, []byte("\n")) {
		return slices.Clip(content)
	}
	return append(slices.Clip(content), '\n')
}
