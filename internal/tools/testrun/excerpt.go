package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Limits of an excerpt.
const (
	excerptEnds  = 4   // messages from the start, and as many from the end
	excerptLines = 4   // lines per message
	excerptWidth = 300 // characters of one line
)

// messageStart matches the first line of a test's message or of a crash.
var messageStart = regexp.MustCompile(`^(    \S+\.go:\d+: |panic: |fatal error: )`)

// scriptFailure matches the line of an acceptance test's log (see package journeys) that says why it failed.
var scriptFailure = regexp.MustCompile(`(?m)^ +FAIL: (?:.*/)?(\S+\.txtar:\d+: .*)`)

// excerpt returns a failed test's own messages, shortened and indented. It omits the logs of
// processes, which package testbed introduces with "COMMAND wrote:". The output of go test does
// not distinguish t.Error from t.Log, so both appear.
func excerpt(output string) []string {
	if m := scriptFailure.FindStringSubmatch(output); m != nil { // the whole log is one message
		var lines []string
		for line := range slices.Chunk([]rune(m[1]), excerptWidth) {
			lines = append(lines, "  "+string(line))
		}
		return lines[:min(len(lines), excerptLines)]
	}
	var messages [][]string
	room := 0 // lines that may still be added to the last message
	for line := range strings.Lines(output) {
		switch text := strings.TrimSpace(line); {
		case messageStart.MatchString(line) && !strings.HasSuffix(text, " wrote:"):
			messages, room = append(messages, []string{fmt.Sprintf("  %.*s", excerptWidth, text)}), excerptLines-1
		case !strings.HasPrefix(line, "        "):
			room = 0
		case room > 0 && text != "":
			last := &messages[len(messages)-1]
			*last, room = append(*last, fmt.Sprintf("    %.*s", excerptWidth, text)), room-1
		}
	}
	if omitted := len(messages) - 2*excerptEnds; omitted > 1 {
		messages = slices.Replace(messages, excerptEnds, excerptEnds+omitted, []string{fmt.Sprintf("  (%d more messages)", omitted)})
	}
	return slices.Concat(messages...)
}

// withExcerpt repeats a test's messages before its "--- FAIL" line, because a CI service may show
// only the lines around that one.
func withExcerpt(output string) string {
	at, lines := strings.LastIndex(output, "\n--- FAIL: "), excerpt(output)
	if at < 0 || len(lines) == 0 {
		return output
	}
	return output[:at] + "\nThe test's own messages:\n" + strings.Join(lines, "\n") + output[at:]
}
