package textfile

import (
	"bytes"
	"errors"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/transform"

	"github.com/entropy-fabric/entropy"
)

// lineFeeds is a [transform.Transformer] that converts CRLF to LF, and counts the lines.
type lineFeeds struct {
	transform.NopResetter

	count int
}

// Transform implements [transform.Transformer].
func (l *lineFeeds) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	if len(src) > len(dst) {
		src, atEOF, err = src[:len(dst)], false, transform.ErrShortDst
	}
	if cut, found := bytes.CutSuffix(src, []byte("\r")); found && !atEOF { // a line feed may follow
		if src = cut; err == nil {
			err = transform.ErrShortSrc
		}
	}
	l.count += bytes.Count(src, []byte("\n"))
	return copy(dst, bytes.ReplaceAll(src, []byte("\r\n"), []byte("\n"))), len(src), err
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
