package cli

import (
	"bytes"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"
)

// tame sanitizes a job's output for a terminal. It passes color and style (SGR) sequences, tabs, newlines and
// carriage returns, and escapes other control and invisible characters. A job therefore cannot position the cursor,
// set the title, inject input or reverse the text direction. A sequence split across writes is buffered until it is
// complete.
type tame struct {
	w    io.Writer
	held []byte
}

// maxHeld is the longest incomplete sequence that is buffered, in bytes.
const maxHeld = 64

// Tame returns a writer that passes colors to w and escapes all other control sequences.
func Tame(w io.Writer) io.Writer { return &tame{w: w} }

func (t *tame) Write(p []byte) (int, error) {
	in := append(t.held, p...)
	t.held = nil
	var out bytes.Buffer
	for len(in) > 0 {
		n := t.step(&out, in)
		if n == 0 { // incomplete sequence
			t.held = append([]byte(nil), in...)
			break
		}
		in = in[n:]
	}
	if _, err := t.w.Write(out.Bytes()); err != nil {
		return 0, err
	}
	return len(p), nil
}

// step writes the first character or escape sequence of the input and returns its length, or 0 if it is incomplete.
func (t *tame) step(out *bytes.Buffer, in []byte) int {
	switch c := in[0]; {
	case c == '\n' || c == '\t' || c == '\r':
		out.WriteByte(c)
		return 1
	case c == 0x1b:
		return t.escape(out, in)
	case c < utf8.RuneSelf:
		writeSafe(out, rune(c))
		return 1
	}
	if !utf8.FullRune(in) {
		return 0
	}
	r, n := utf8.DecodeRune(in)
	if r == utf8.RuneError && n == 1 {
		fmt.Fprintf(out, `\x%02x`, in[0])
		return 1
	}
	writeSafe(out, r)
	return n
}

// escape passes an SGR sequence (ESC [ digits and semicolons m) through, and escapes any other ESC.
func (t *tame) escape(out *bytes.Buffer, in []byte) int {
	for i := 1; i < len(in) && i < maxHeld; i++ {
		c := in[i]
		switch {
		case i == 1 && c == '[', i > 1 && (c == ';' || '0' <= c && c <= '9'):
			continue
		case i > 1 && c == 'm':
			out.Write(in[:i+1])
			return i + 1
		}
		out.WriteString(`\x1b`)
		return 1
	}
	if len(in) < maxHeld {
		return 0
	}
	out.WriteString(`\x1b`)
	return 1
}

func writeSafe(out *bytes.Buffer, r rune) {
	if unicode.IsPrint(r) {
		out.WriteRune(r)
		return
	}
	out.WriteString(Printable(string(r)))
}
