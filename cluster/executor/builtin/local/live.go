package local

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
)

// redactingWriter forwards a running program's output with secrets redacted. If there are secrets, it buffers whole lines,
// so that a secret split across two writes is still caught.
type redactingWriter struct {
	to      io.Writer
	secrets []string

	mu   sync.Mutex
	line []byte // the incomplete last line
}

// maxLine limits the length of a buffered line.
const maxLine = 64 << 10

func (d *redactingWriter) Write(p []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.secrets) == 0 {
		return d.to.Write(p)
	}
	d.line = append(d.line, p...)
	if end := bytes.LastIndexByte(d.line, '\n') + 1; end > 0 {
		d.pass(end)
	} else if len(d.line) > maxLine {
		d.line = d.line[:0] // drop it: a line this long is not meant to be read
	}
	return len(p), nil
}

// pass redacts and forwards the first n buffered bytes.
func (d *redactingWriter) pass(n int) {
	_, _ = io.WriteString(d.to, builtin.Redact(string(d.line[:n]), d.secrets...)) // this writer never fails
	d.line = append(d.line[:0], d.line[n:]...)
}

// flush forwards a final unterminated line.
func (d *redactingWriter) flush() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.line) > 0 {
		d.pass(len(d.line))
	}
}

// newRedactor returns a writer that redacts secrets from one output stream. Each line of a secret counts as a secret
// too, because a program may print them one by one.
func newRedactor(to io.Writer, secrets []string) *redactingWriter {
	lines := strings.FieldsFunc(strings.Join(secrets, "\n"), func(r rune) bool { return r == '\n' || r == '\r' })
	lines = slices.DeleteFunc(lines, func(line string) bool { return slices.Contains(secrets, line) })
	return &redactingWriter{to: to, secrets: slices.Concat(secrets, lines)}
}
