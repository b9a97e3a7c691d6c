package redact

import (
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

var (
	credentialName = lazyregexp.New(`(?i)secret|passw|passphrase|credential|(key|token)s?([^a-z]|$)|((^|_)(pat|pass)|_pwd)([^a-z]|$)`)
	// password matches a password in a URL or a connection string.
	password = lazyregexp.New(`(?i)://[^/:@\s]*:([^/\s]+)@|password=([^\s;&]+)`)
	setting  = lazyregexp.New(`(?i)^(.{0,3}|\d{1,5}|true|false)$`)
	// longBase64 tells a key that starts with a slash from a path.
	longBase64 = lazyregexp.New(`^[A-Za-z0-9+/=]{40,}$`)
)

// Credentials returns the texts to hide if an environment variable looks like a credential, and otherwise nil. It looks like
// one if its value contains a password, or if its name suggests one and its value is neither a path nor a simple setting.
// The result has the value, and each password in it, which a program may print alone.
func Credentials(name, value string) (texts []string) {
	for _, match := range password().FindAllStringSubmatch(value, -1) {
		texts = append(texts, match[1]+match[2])
	}
	isPath := strings.HasPrefix(value, "/") && !longBase64().MatchString(value)
	if texts != nil || credentialName().MatchString(name) && !isPath && !setting().MatchString(value) {
		return append(texts, value)
	}
	return nil
}
