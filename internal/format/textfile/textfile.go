// Package textfile reads user-supplied text files. It handles byte-order marks, UTF-16, named encodings, any system's
// line endings, and compression. Callers get UTF-8 with line feeds. Invalid bytes in UTF-8 or a named encoding cause an
// error that names the line, and are never silently replaced.
package textfile

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Options controls how a file is decoded.
type Options struct {
	Encoding string // a name such as windows-1252; "" means UTF-8, unless another encoding is detected
	AnyBytes bool   // pass invalid UTF-8 through, for callers that use only some lines
}

// Open opens a file; the caller closes it.
func Open(name string, o Options) (io.ReadCloser, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "%v", err).WithHint("check the file's path and permissions")
	}
	r, err := NewReader(f, o)
	if err != nil {
		f.Close()
		return nil, Name(name, err)
	}
	return struct {
		io.Reader
		io.Closer
	}{r, f}, nil
}

// ReadFile returns the decoded contents of a file, or an error if they exceed limit bytes.
func ReadFile(name string, limit int64) ([]byte, error) {
	r, err := Open(name, Options{})
	if err != nil {
		return nil, err
	}
	defer r.Close()
	b, err := ReadAll(r, limit)
	return b, Name(name, err)
}

// ReadAll reads r to the end. It returns CodeTooLarge if there are more than limit bytes.
func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(b)) > limit {
		err = entropy.Errorf(entropy.CodeTooLarge, "it has more than %d bytes", limit)
	}
	return b, err
}

// Name prefixes an error's message with the file name, unless it already contains it.
func Name(file string, err error) error {
	if err == nil {
		return nil
	}
	e := *entropy.AsError(err)
	if !strings.Contains(e.Message, file) {
		e.Message = file + ": " + e.Message
	}
	return &e
}

// NewReader returns a Reader that decompresses r and converts it to UTF-8 with line feeds and no byte-order mark.
func NewReader(r io.Reader, o Options) (*Reader, error) {
	in, packed, err := unpack(bufio.NewReaderSize(r, 64<<10))
	if err != nil {
		return nil, err
	}
	t := &Reader{in: in, line: 1, any: o.AnyBytes, Packed: packed, Encoding: "UTF-8"}
	_, _ = in.Peek(16)                           // any error resurfaces on Read
	head, _ := in.Peek(min(4096, in.Buffered())) // only buffered bytes, to avoid blocking on a slow stream
	if t.Encoding, err = t.decode(in, head, o.Encoding); err != nil {
		return nil, err
	}
	return t, nil
}

// packings lists binary formats by magic number. A format whose "instead" field holds a hint is rejected; the rest are
// decompressed.
var packings = []struct{ begin, name, instead string }{
	{"\x1f\x8b", "gzip", ""}, {"\x28\xb5\x2f\xfd", "zstd", ""}, {"BZh", "bzip2", ""},
	{"\xfd7zXZ\x00", "xz", "unpack it first, for example with: xz -dk FILE"},
	{"PK\x03\x04", "a ZIP archive or a spreadsheet", "save the sheet as CSV, or unpack the archive first"},
	{"\xd0\xcf\x11\xe0", "an old spreadsheet", "save the sheet as CSV"},
	{"SQLite format 3\x00", "an SQLite database", "export a table as CSV, for example with: sqlite3 -header -csv FILE 'select * from t'"},
	{"PAR1", "Parquet", "convert it to CSV or JSON lines first"},
}

func unpack(in *bufio.Reader) (_ *bufio.Reader, packed string, err error) {
	head, _ := in.Peek(16) // a short file yields fewer bytes, which is not an error
	for _, p := range packings {
		if !bytes.HasPrefix(head, []byte(p.begin)) {
			continue
		}
		if p.instead != "" {
			return nil, "", entropy.Errorf(entropy.CodeInvalid, "it is %s, not a text file", p.name).WithHint("%s", p.instead)
		}
		var out io.Reader
		switch p.name {
		case "gzip":
			out, err = gzip.NewReader(in)
		case "zstd":
			out, err = zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(256<<20))
		case "bzip2":
			if len(head) < 10 || string(head[4:10]) != "1AY&SY" && string(head[4:10]) != "\x17rE8P\x90" {
				return in, "", nil // plain text that happens to begin with the magic number
			}
			out = bzip2.NewReader(in)
		}
		if err != nil {
			return nil, "", entropy.Errorf(entropy.CodeInvalid, "it looks like %s but cannot be unpacked: %v", p.name, err)
		}
		return bufio.NewReaderSize(out, 64<<10), p.name, nil
	}
	return in, "", nil
}

// decode detects the input's encoding, sets up its conversion to UTF-8, and returns the encoding's name.
func (t *Reader) decode(in *bufio.Reader, head []byte, named string) (string, error) {
	if m := xmlEncoding().FindSubmatch(head); named == "" && m != nil && !bytes.HasPrefix(bytes.ToUpper(m[1]), []byte("UTF")) {
		named = string(m[1])
	}
	utf16 := func(e unicode.Endianness) {
		t.in = transform.NewReader(in, unicode.UTF16(e, unicode.UseBOM).NewDecoder())
	}
	switch {
	case bytes.HasPrefix(head, []byte("\xef\xbb\xbf")):
		_, err := in.Discard(3)
		return "UTF-8", err
	case bytes.HasPrefix(head, []byte("\xff\xfe")):
		utf16(unicode.LittleEndian)
		return "UTF-16", nil
	case bytes.HasPrefix(head, []byte("\xfe\xff")):
		utf16(unicode.BigEndian)
		return "UTF-16", nil
	case named != "":
		e, err := find(named)
		if err != nil || e == nil {
			return "", entropy.Errorf(entropy.CodeInvalid, "unknown encoding %q", named).
				WithHint("common ones are utf-8, utf-16, windows-1252, iso-8859-15, windows-1251, shift_jis, gb18030, cp437 and cp850")
		}
		if name := strings.ToLower(named); name != "utf-8" && name != "utf8" {
			t.in, t.named = transform.NewReader(in, e.NewDecoder()), named
		}
		return named, nil
	}
	switch even, odd := zeros(head); { // in mostly Latin UTF-16 text, every other byte is zero
	case odd > len(head)/4 && even < odd/8:
		t.in = transform.NewReader(in, unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder())
		return "UTF-16", nil
	case even > len(head)/4 && odd < even/8:
		t.in = transform.NewReader(in, unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewDecoder())
		return "UTF-16", nil
	}
	return "UTF-8", nil
}

// xmlEncoding finds the encoding that an XML file declares.
var xmlEncoding = lazyregexp.New(`^\s*<\?xml[^>]*\sencoding\s*=\s*["']([\w.:-]+)["']`)

// zeros counts the zero bytes at even and odd offsets.
func zeros(b []byte) (even, odd int) {
	for i, c := range b {
		if c == 0 {
			if i%2 == 0 {
				even++
			} else {
				odd++
			}
		}
	}
	return even, odd
}

func find(name string) (encoding.Encoding, error) {
	if e, err := htmlindex.Get(name); err == nil {
		return e, nil
	}
	if rest, ok := strings.CutPrefix(strings.ToLower(name), "cp"); ok {
		name = "IBM" + rest
	}
	return ianaindex.IANA.Encoding(name)
}

// unreadable returns the error for an invalid byte on the current line.
func (t *Reader) unreadable(what string) error {
	e := entropy.Errorf(entropy.CodeInvalid, "line %d: %s", t.line, what)
	if t.named != "" {
		return e.WithHint("check that the file's encoding is %s", t.named)
	}
	return e.WithHint("save it as UTF-8, for example with: iconv -f WINDOWS-1252 -t UTF-8 FILE")
}

// readError converts the read error of a truncated or corrupt compressed file into a user-facing one.
func (t *Reader) readError(err error) error {
	if t.Packed == "" || errors.Is(err, io.EOF) {
		return err
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("it is truncated")
	}
	return entropy.Errorf(entropy.CodeInvalid, "line %d: the %s file is damaged: %v", t.line, t.Packed, err).
		WithHint("copy the file again; the lines before that one are intact")
}

func quoteByte(b byte) string { return fmt.Sprintf("the byte 0x%02X is not UTF-8", b) }

// ScanError returns the error of a scanner of lines. If a line was longer than the scanner's
// limit in bytes, the error says so.
func ScanError(lines *bufio.Scanner, limit int) error {
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("a line is longer than %d bytes", limit)
	}
	return lines.Err()
}
