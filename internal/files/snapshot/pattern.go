package snapshot

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// bytewise returns a string with one character for each byte of s. This is needed because Git matches bytes, whereas
// package regexp matches characters.
func bytewise(s string) string {
	if !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return s
	}
	runes := make([]rune, len(s))
	for i := range runes {
		runes[i] = rune(s[i])
	}
	return string(runes)
}

// compilePattern translates a pattern of gitignore(5) into an expression for [bytewise] paths. It returns nil for a
// malformed pattern, which matches nothing.
func compilePattern(glob string) *regexp.Regexp {
	var expr strings.Builder
	for rest := glob; rest != ""; {
		before, c, part := glob[:len(glob)-len(rest)], rest[0], ""
		switch rest = rest[1:]; {
		case c == '*':
			part, rest = starsExpr(before, rest)
		case c == '?':
			part = "[^/]"
		case c == '[':
			part, rest = bracketExpr(rest)
		case c != '\\':
			part = byteExpr(c)
		case rest != "":
			part, rest = byteExpr(rest[0]), rest[1:]
		}
		if part == "" {
			return nil
		}
		expr.WriteString(part)
	}
	pattern, _ := regexp.Compile(`(?s)^` + expr.String() + `$`) // only an absurdly long pattern fails
	return pattern
}

func byteExpr(c byte) string { return fmt.Sprintf(`\x%02x`, c) }

// starsExpr translates a run of stars, given the text before and after its first star.
func starsExpr(before, after string) (expr, rest string) {
	rest = strings.TrimLeft(after, "*")
	// Git compares a literal prefix separately, so the stars after such a prefix count as the start of the pattern.
	if rest != after && (strings.HasSuffix(before, "/") || !strings.ContainsAny(before, `*?[\`)) {
		if strings.HasPrefix(rest, "/") {
			return "(?:.*/)?", rest[1:]
		}
		if rest == "" || strings.HasPrefix(rest, `\/`) {
			return ".*", rest
		}
	}
	return "[^/]*", rest
}

// className matches a name such as [:digit:].
var className = lazyregexp.New(`^\[:([^\]]*):\]`)

// classes maps each character class name to its byte ranges, written as pairs of first and last byte.
var classes = map[string]string{
	"alnum": "09AZaz", "alpha": "AZaz", "blank": "\t\t  ", "cntrl": "\x00\x1f\x7f\x7f", "digit": "09", "graph": "!~",
	"lower": "az", "print": " ~", "punct": "!/:@[`{~", "space": "\t\n\r\r  ", "upper": "AZ", "xdigit": "09AFaf",
}

// bracketExpr translates a bracket expression, given the text after its "[". It returns "" if that matches nothing.
func bracketExpr(glob string) (expr, rest string) {
	negated := strings.IndexAny(glob, "!^") == 0
	if negated {
		glob = glob[1:]
	}
	var ranges []byte // pairs of first and last byte, as in classes
	for len(ranges) == 0 || !strings.HasPrefix(glob, "]") {
		if name := className().FindStringSubmatch(glob); name != nil {
			if classes[name[1]] == "" {
				return "", ""
			}
			ranges, glob = append(ranges, classes[name[1]]...), glob[len(name[0]):]
			continue
		}
		if glob = strings.TrimPrefix(glob, `\`); glob == "" {
			return "", ""
		}
		first := glob[0]
		if len(glob) > 3 && glob[1] == '-' && glob[2] != ']' {
			glob = strings.TrimPrefix(glob[2:], `\`)
		}
		ranges, glob = append(ranges, first, max(first, glob[0])), glob[1:]
	}
	return setExpr(ranges, negated), glob[1:]
}

// setExpr returns an expression for the bytes inside or outside of ranges, except the slash, or "" if there are none.
func setExpr(ranges []byte, outside bool) string {
	var members strings.Builder
	for c := range 256 {
		inside := false
		for i := 0; i+1 < len(ranges); i += 2 {
			inside = inside || int(ranges[i]) <= c && c <= int(ranges[i+1])
		}
		if inside != outside && c != '/' {
			members.WriteString(byteExpr(byte(c)))
		}
	}
	if members.Len() == 0 {
		return ""
	}
	return "[" + members.String() + "]"
}
