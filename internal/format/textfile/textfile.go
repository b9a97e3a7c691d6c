// Package textfile reads user-supplied text files. It handles byte order marks, named encodings, CRLF and CR line endings
// and compression. Callers get UTF-8 with line feeds. Invalid UTF-8 causes an error that names the line.
package textfile

import (
	"bufio"
	"bytes"
	"cmp"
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
	Encoding string // a name such as windows-1252; "" means UTF-8, unless a byte order mark or an XML declaration names another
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

// NewReader returns a reader that decompresses r and converts it to UTF-8 with line feeds and no byte order mark.
func NewReader(r io.Reader, o Options) (io.Reader, error) {
	in, packed, err := unpack(bufio.NewReaderSize(r, 64<<10))
	if err != nil {
		return nil, err
	}
	decoder, err := newDecoder(cmp.Or(o.Encoding, declaredEncoding(in), "utf-8"))
	if err != nil {
		return nil, err
	}
	valid, lines := encoding.UTF8Validator, new(lineFeeds)
	if o.AnyBytes {
		valid = transform.Nop
	}
	return &reader{transform.NewReader(in, transform.Chain(unicode.BOMOverride(decoder), valid, lines)), lines, packed}, nil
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

var xmlEncoding = lazyregexp.New(`^\s*<\?xml[^>]*\sencoding\s*=\s*["']([\w.:-]+)["']`)

// declaredEncoding returns the encoding that an XML file declares, or "". A declaration that can be read is not in UTF-16.
func declaredEncoding(in *bufio.Reader) string {
	_, _ = in.Peek(1)                           // any error resurfaces on Read
	head, _ := in.Peek(min(256, in.Buffered())) // more could block on a slow stream
	if m := xmlEncoding().FindSubmatch(head); m != nil && !bytes.HasPrefix(bytes.ToUpper(m[1]), []byte("UTF")) {
		return string(m[1])
	}
	return ""
}

// newDecoder returns the decoder of an encoding. It leaves UTF-8 unchanged, so that invalid bytes are not replaced.
func newDecoder(name string) (transform.Transformer, error) {
	e, err := htmlindex.Get(name)
	if err != nil {
		e, err = ianaindex.IANA.Encoding(name)
	}
	switch {
	case err != nil || e == nil:
		return nil, entropy.Errorf(entropy.CodeInvalid, "unknown encoding %q", name).
			WithHint("common ones are utf-8, utf-16, windows-1252, iso-8859-15, windows-1251, shift_jis, gb18030, cp437 and cp850")
	case e == unicode.UTF8:
		return transform.Nop, nil
	}
	return e.NewDecoder(), nil
}

// ScanError returns the error of a scanner of lines. If a line was longer than the scanner's
// limit in bytes, the error says so.
func ScanError(lines *bufio.Scanner, limit int) error {
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("a line is longer than %d bytes", limit)
	}
	return lines.Err()
}
