// Package shell quotes the commands that messages suggest.
package shell

import "strings"

// Words joins words into a command line that a POSIX shell splits into the same words.
func Words(argv ...string) string {
	words := make([]string, len(argv))
	for i, w := range argv {
		words[i] = w
		if w == "" || strings.ContainsAny(w, " \t\n\"'`$\\|&;<>()*?[]{}~#!") {
			words[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}
