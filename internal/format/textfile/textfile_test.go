package textfile_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

func read(t *testing.T, b []byte, o textfile.Options) (string, error) {
	t.Helper()
	r, err := textfile.NewReader(iotest.HalfReader(bytes.NewReader(b)), o)
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(r)
	return string(text), err
}

func gzipped(b []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	w.Write(b)
	w.Close()
	return out.Bytes()
}

const sample = "Müller;50,5\nMöller;€ 400\n\n漢字\n"

// proves I-5: a file decodes to the same text regardless of its encoding, line endings and compression.
func TestHoweverItWasSaved(t *testing.T) {
	crlf := strings.ReplaceAll(sample, "\n", "\r\n")
	utf16 := func(s string, e unicode.Endianness, bom unicode.BOMPolicy) []byte {
		b, err := unicode.UTF16(e, bom).NewEncoder().Bytes([]byte(s))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	z, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	latin := strings.Replace(sample, "漢字", "ß", 1)
	cp1252, err := charmap.Windows1252.NewEncoder().Bytes([]byte(latin))
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		in       []byte
		encoding string
		want     string
	}{
		"plain": {in: []byte(sample)}, "mark": {in: []byte("\ufeff" + sample)}, "Windows": {in: []byte("\ufeff" + crlf)},
		"UTF-16": {in: utf16(crlf, unicode.LittleEndian, unicode.UseBOM)}, "UTF-16 big": {in: utf16(sample, unicode.BigEndian, unicode.UseBOM)},
		"UTF-16 without a mark": {in: utf16(strings.Repeat("a,b\n", 99), unicode.LittleEndian, unicode.IgnoreBOM), encoding: "utf-16le", want: strings.Repeat("a,b\n", 99)},
		"gzip":                  {in: gzipped([]byte("\ufeff" + crlf))}, "gzip in two pieces": {in: append(gzipped([]byte(sample[:9])), gzipped([]byte(sample[9:]))...)}, "zstd": {in: z.EncodeAll([]byte(sample), nil)},
		"Windows-1252": {in: cp1252, encoding: "cp1252", want: latin}, "named, and marked as another": {in: []byte("\ufeff" + sample), encoding: "latin1"},
		"DOS": {in: []byte("M\x81ller"), encoding: "cp850", want: "Müller"}, "many lines": {in: []byte(strings.Repeat(crlf, 9999)), want: strings.Repeat(sample, 9999)},
		"a return within a line": {in: []byte("\n10 %\r20 %\n"), want: "\n10 %\r20 %\n"}, "empty": {in: nil, want: "-"}, "a word": {in: []byte("BZhang\n"), want: "BZhang\n"},
	} {
		if c.want == "" {
			c.want = sample
		}
		if got, err := read(t, c.in, textfile.Options{Encoding: c.encoding}); err != nil || got != strings.TrimPrefix(c.want, "-") {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// proves I-5: invalid input is rejected with a line number and a hint. Bad bytes are never silently replaced.
func TestWhatIsNoText(t *testing.T) {
	long := strings.Repeat("0123456789abcde\n", 5000)
	for name, c := range map[string]struct {
		in       string
		encoding string
		says     string
	}{
		"Windows-1252":  {in: "a\nb\nM\xfcller\n", says: "line 3: the text is not UTF-8"},
		"far behind":    {in: long + "\xff", says: "line 5001:"},
		"after a mark":  {in: "\ufeffa\n\xff\n", says: "line 2:"},
		"no encoding":   {in: "a", encoding: "klingon", says: `unknown encoding "klingon"`},
		"a spreadsheet": {in: "PK\x03\x04....", says: "spreadsheet"},
		"cut off":       {in: string(gzipped([]byte(long + sample))[:100]), says: "the gzip file is damaged: it is truncated"},
		"half a letter": {in: "a\n\xc3", says: "line 2: the text is not UTF-8"},
	} {
		got, err := read(t, []byte(c.in), textfile.Options{Encoding: c.encoding})
		if entropy.ErrorCode(err) != entropy.CodeInvalid || !strings.Contains(err.Error(), c.says) || strings.Contains(got, "\ufffd") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if got, err := read(t, []byte("#!/bin/sh\r\n# M\xfcller\r\n"), textfile.Options{AnyBytes: true}); err != nil || got != "#!/bin/sh\n# M\xfcller\n" {
		t.Errorf("any bytes: %q, %v", got, err)
	}
}

// The decoded text does not depend on how the input is split across reads.
func TestPieces(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	parts := []string{"a", "\r\n", "\n", "ü", "€", "𝄞", "x\ry", ","}
	for range 300 {
		var text strings.Builder
		for range r.IntN(40) {
			text.WriteString(parts[r.IntN(len(parts))])
		}
		in := "\n" + text.String()
		one, err1 := read(t, []byte(in), textfile.Options{})
		slow, err := textfile.NewReader(iotest.OneByteReader(strings.NewReader(in)), textfile.Options{})
		if err != nil {
			t.Fatal(err)
		}
		two, err2 := io.ReadAll(slow)
		if want := strings.ReplaceAll(in, "\r\n", "\n"); err1 != nil || err2 != nil || one != want || string(two) != want {
			t.Fatalf("%q: %q, %q, %v, %v", in, one, two, err1, err2)
		}
	}
}

// The end of the first line decides whether a carriage return alone ends a line, however the input is split across reads.
func TestCarriageReturns(t *testing.T) {
	for in, want := range map[string]string{
		"a\rb\rc\r": "a\nb\nc\n", "a\r\rb\r\n": "a\n\nb\n", "a\r": "a\n", "a\r\r\nb\rc\r\r\n": "a\r\nb\rc\r\n",
		strings.Repeat("\r", 9999): strings.Repeat("\n", 9999),
	} {
		long := strings.Repeat("x", 20) // NewReader reads the first bytes at once
		for _, from := range []io.Reader{strings.NewReader(long + in), iotest.OneByteReader(strings.NewReader(long + in))} {
			r, err := textfile.NewReader(from, textfile.Options{})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(r); err != nil || string(got) != long+want {
				t.Errorf("%.20q: %.40q, %v", in, got, err)
			}
		}
	}
}
