package textfile

import (
	"bytes"
	"errors"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/transform"

	"github.com/entropy-fabric/entropy"
)

// lineFeeds is a [transform.Transformer] that converts CRLF to LF, and counts the lines. It converts a lone CR only if
// the first line ends with one; in other files, that is part of a line.
type lineFeeds struct {
	transform.NopResetter

	count   int
	returns bool // the first line ends with a lone CR
}

// maxReturns is how many carriage returns can precede a line feed. Each conversion to CRLF adds one.
const maxReturns = 8

// Transform implements [transform.Transformer].
func (l *lineFeeds) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	if len(src) > len(dst) {
		src, atEOF, err = src[:len(dst)], false, transform.ErrShortDst
	}
	if cut := bytes.TrimRight(src, "\r"); len(cut) < len(src) && !atEOF { // a line feed may follow
		if src = src[:max(len(cut), len(src)-maxReturns)]; err == nil {
			err = transform.ErrShortSrc
		}
	}
	text := src
	if bytes.Contains(src, []byte("\r")) { // ReplaceAll always copies
		text = bytes.ReplaceAll(src, []byte("\r\n"), []byte("\n"))
	}
	if l.count == 0 {
		first, _, ended := bytes.Cut(text, []byte("\n"))
		if ended {
			first = bytes.TrimRight(first, "\r")
		}
		l.returns = bytes.Contains(first, []byte("\r"))
	}
	if l.returns {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	l.count += bytes.Count(text, []byte("\n"))
	return copy(dst, text), len(src), err
}

// reader adds the line and a hint to the errors of decoded text.
type reader struct {
	text   io.Reader
	lines  *lineFeeds
	packed string // compression format, or ""
}

func (r *reader) Read(p []byte) (int, error) {
	n, err := r.text.Read(p)
	switch {
	case errors.Is(err, encoding.ErrInvalidUTF8):
		return n, entropy.Errorf(entropy.CodeInvalid, "line %d: the text is not UTF-8", r.lines.count+1).
			WithHint("save it as UTF-8, for example with: iconv -f WINDOWS-1252 -t UTF-8 FILE")
	case err == nil || r.packed == "" || errors.Is(err, io.EOF):
		return n, err
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("it is truncated")
	}
	return n, entropy.Errorf(entropy.CodeInvalid, "line %d: the %s file is damaged: %v", r.lines.count+1, r.packed, err).
		WithHint("copy the file again; the lines before that one are intact")
}
