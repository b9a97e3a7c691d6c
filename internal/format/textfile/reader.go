package textfile

import (
	"bytes"
	"errors"
	"io"
	"unicode/utf8"
)

// Reader reads text as UTF-8 with line feeds.
type Reader struct {
	Encoding string // name of the input's encoding
	Packed   string // compression format, or "" if uncompressed

	in    io.Reader
	any   bool   // Options.AnyBytes
	named string // the requested encoding, unless it is UTF-8

	line  int // number of the next line, starting at 1
	raw   [32 << 10]byte
	tail  int    // bytes carried over at the start of raw
	out   []byte // converted output; out[at:] is unread
	at    int
	begun bool
	mac   bool // lines end with a carriage return alone
	err   error
}

// Read implements [io.Reader].
func (t *Reader) Read(p []byte) (int, error) {
	for t.at == len(t.out) {
		if t.err != nil {
			return 0, t.err
		}
		t.fill()
	}
	n := copy(p, t.out[t.at:])
	t.at += n
	return n, nil
}

// lineEndProbeBytes is how much input is examined to detect the line endings. If that many bytes contain a carriage
// return but no line feed, lines are assumed to end with carriage returns.
const lineEndProbeBytes = 4096

// fill reads and converts the next chunk of input.
func (t *Reader) fill() {
	n, err := t.in.Read(t.raw[t.tail:])
	b := t.raw[:t.tail+n]
	t.out, t.at, t.tail = t.out[:0], 0, 0
	if !t.begun && len(b) > 0 {
		feeds, returns := bytes.IndexByte(b, '\n') >= 0, bytes.IndexByte(b, '\r') >= 0
		if !feeds && returns && err == nil && len(b) < lineEndProbeBytes {
			t.tail = len(b) // more input is needed to detect the line endings
			return
		}
		t.begun, t.mac = true, returns && !feeds
	}
	rest := 0
	if err != nil {
		t.err = t.readError(err)
		if !errors.Is(err, io.EOF) {
			rest = unfinished(b)
		}
	} else {
		rest = unfinished(b)
	}
	whole := b[:len(b)-rest]
	if bad := t.firstInvalid(whole); bad >= 0 {
		t.line += bytes.Count(whole[:bad], []byte{'\n'})
		if t.named != "" {
			t.err = t.unreadable("a byte is not valid in " + t.named)
		} else {
			t.err = t.unreadable(quoteByte(whole[bad]))
		}
		whole, rest = whole[:bad], 0
	}
	t.take(whole)
	if rest > 0 {
		t.tail = copy(t.raw[:], b[len(b)-rest:])
	}
}

// firstInvalid returns the index of the first invalid character in b, or -1.
func (t *Reader) firstInvalid(b []byte) int {
	switch {
	case t.any:
		return -1
	case t.named != "": // the decoder replaces invalid input with U+FFFD
		return bytes.Index(b, []byte(string(utf8.RuneError)))
	case utf8.Valid(b):
		return -1
	}
	for i := 0; i < len(b); {
		r, n := utf8.DecodeRune(b[i:])
		if r == utf8.RuneError && n == 1 {
			return i
		}
		i += n
	}
	return -1
}

// unfinished returns the number of trailing bytes that may be an incomplete character or line ending.
func unfinished(b []byte) int {
	if len(b) > 0 && b[len(b)-1] == '\r' {
		return 1
	}
	for n := 1; n <= min(len(b), utf8.UTFMax-1); n++ {
		if c := b[len(b)-n]; utf8.RuneStart(c) {
			if c >= utf8.RuneSelf && !utf8.FullRune(b[len(b)-n:]) {
				return n
			}
			return 0
		}
	}
	return 0
}

// take appends b to the output, converting line endings to line feeds.
func (t *Reader) take(b []byte) {
	for {
		i := bytes.IndexByte(b, '\r')
		if i < 0 {
			break
		}
		t.out = append(t.out, b[:i]...)
		if b = b[i+1:]; t.mac {
			t.out = append(t.out, '\n')
		} else if len(b) == 0 || b[0] != '\n' {
			t.out = append(t.out, '\r') // this carriage return is data, not a line ending
		}
	}
	t.out = append(t.out, b...)
	t.line += bytes.Count(t.out, []byte{'\n'})
}
