// Package turnoutput marks the lines of a runner's output that belong to one named actor.
//
// Such a line starts with KIND/NAME and a tab. Each control character of the name is replaced by a question mark.
package turnoutput

import (
	"bytes"
	"io"
	"strings"
	"sync"
	"unicode"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// maxLine is the length at which an unfinished line is written.
const maxLine = 64 << 10

// Tag returns the start of an actor's lines.
func Tag(actor jobs.ActorName) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, actor.String()) + "\t"
}

// Untag returns a line of a runner's output as it appears in an actor's log, or nil if it belongs to another actor. The tag
// is the actor's. A line without a tag belongs to all actors.
func Untag(line []byte, tag string) []byte {
	kind := tag[:strings.IndexByte(tag, '/')+1]
	if own, ok := bytes.CutPrefix(line, []byte(tag)); ok {
		return own
	} else if bytes.HasPrefix(line, []byte(kind)) && bytes.IndexByte(line, '\t') > len(kind) {
		return nil
	}
	return line
}

// Writer tags an actor's lines, and passes them on whole, so that they do not mix with those of other actors. It is safe
// for concurrent use.
type Writer struct {
	To    io.Writer
	Actor jobs.ActorName

	mu   sync.Mutex
	rest []byte // an unfinished line
}

// Write implements [io.Writer].
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.rest = append(w.rest, p...); len(w.rest) >= maxLine {
		return len(p), w.pass(len(w.rest))
	}
	return len(p), w.pass(bytes.LastIndexByte(w.rest, '\n') + 1)
}

// Flush writes an unfinished line.
func (w *Writer) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pass(len(w.rest))
}

// pass writes the first n bytes.
func (w *Writer) pass(n int) error {
	if n == 0 {
		return nil
	}
	var tagged []byte
	tag := Tag(w.Actor)
	for line := range bytes.Lines(w.rest[:n]) {
		tagged = append(append(append(tagged, tag...), bytes.TrimSuffix(line, []byte("\n"))...), '\n')
	}
	w.rest = w.rest[n:]
	_, err := w.To.Write(tagged)
	return err
}
