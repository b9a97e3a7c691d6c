package textfile

import (
	"bytes"
	"io"

	"github.com/entropy-fabric/entropy"
)

const maxLine = 16 << 20

// LimitLines returns a reader that fails after 16 MiB without a line feed. It is for parsers that
// hold a line of any length in memory, such as encoding/csv.
func LimitLines(r io.Reader) io.Reader { return &lineLimiter{r: r, end: '\n', what: "a line"} }

// LimitXML is like [LimitLines], but limits the text between two tags, because a large XML document may be a single line.
func LimitXML(r io.Reader) io.Reader { return &lineLimiter{r: r, end: '<', what: "an XML element"} }

type lineLimiter struct {
	r      io.Reader
	end    byte
	what   string
	length int // bytes in the current line so far
}

func (l *lineLimiter) Read(p []byte) (int, error) {
	if l.length > maxLine {
		return 0, entropy.Errorf(entropy.CodeTooLarge, "%s is longer than %d bytes", l.what, maxLine)
	}
	n, err := l.r.Read(p)
	l.length += n
	if i := bytes.LastIndexByte(p[:n], l.end); i >= 0 {
		l.length = n - i - 1
	}
	return n, err
}
