package admission

import (
	"cmp"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

var (
	shellName  = lazyregexp.New(`(^|/)(ba|da|k|z)?sh$`)
	scriptFlag = lazyregexp.New(`^-[a-z]*c[a-z]*$`)
)

// checkShellValues refuses an array that would paste a value into the script of sh -c where the shell splits or expands it.
func checkShellValues(sub *entropy.Submission) error {
	if sub.Array == nil || sub.Array.Validate() != nil { // the group reports an invalid array
		return nil
	}
	script := shellScript(sub.Spec.Command, sub.Spec.Subdirectory() != "")
	check := func(values []string, variable string, placeholders ...string) error {
		special := specialAt(script, placeholders)
		if i := slices.IndexFunc(values, func(v string) bool { return strings.ContainsAny(v, special) }); i >= 0 {
			return entropy.Errorf(entropy.CodeInvalid, "the shell would split or expand %.80q in place of %.80s", values[i], placeholders[0]).
				WithHint(`write "$%.80s" in the script; if the value is shell code, pass that to eval`, variable)
		}
		return nil
	}
	err := check(sub.Array.Lines, jobs.EnvLine, cmp.Or(sub.Array.Replace, jobs.DefaultReplace), "{.stem}")
	for _, p := range sub.Array.Params {
		err = cmp.Or(err, check(p.Values, p.Name, "{"+p.Name+"}", "{"+p.Name+".stem}"))
	}
	return err
}

// shellScript returns the script of a command such as bash -e -c SCRIPT, or "". below means that the command begins with
// the words that change its directory.
func shellScript(argv []string, below bool) string {
	if below {
		argv = argv[4:]
	}
	shell := slices.IndexFunc(argv, shellName().MatchString)
	for i := shell + 1; shell >= 0 && i+1 < len(argv); i++ {
		if scriptFlag().MatchString(argv[i]) {
			return argv[i+1]
		}
		if !strings.HasPrefix(argv[i], "-") && argv[i] != "pipefail" { // a script file, with its own arguments
			break
		}
	}
	return ""
}

// specialIn has the characters that a shell interprets within each kind of quotes, and under 0 those outside of any.
var specialIn = map[byte]string{0: " \t\n\"'`$\\;&|<>()*?[", '"': "\"`$\\", '\'': "'"}

// specialAt returns the characters that the shell interprets where a script has one of the placeholders. A script that is
// only a placeholder is meant to run the value.
func specialAt(script string, placeholders []string) (special string) {
	if script == placeholders[0] {
		return ""
	}
	var quote byte
	var outer []byte // the quote to return to after each open parenthesis
	for i := 0; i < len(script); i++ {
		rest := script[i:]
		switch c := rest[0]; {
		case slices.ContainsFunc(placeholders, func(p string) bool { return strings.HasPrefix(rest, p) }):
			if !strings.Contains(special, specialIn[quote]) {
				special += specialIn[quote]
			}
		case c == '\\' && quote != '\'', strings.HasPrefix(rest, "${"):
			i++
		case c == '(' && (quote == 0 || quote == '"' && script[i-1] == '$'):
			quote, outer = 0, append(outer, quote)
		case c == ')' && quote == 0 && len(outer) > 0:
			quote, outer = outer[len(outer)-1], outer[:len(outer)-1]
		case c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		}
	}
	return special
}
