// Package records reads event files as a sequence of JSON objects. It supports CSV dialects, JSON (lines, arrays and
// wrapped arrays), XES and syslog. A malformed record does not stop the reader: it is returned with a description of
// the problem.
package records

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/spreadsheet"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// Input limits. Error messages state the limit that was exceeded.
const (
	MaxValue   = 8 << 20 // bytes in a line, row or object; longer ones are truncated and rejected
	MaxColumns = 10_000
)

// Supported formats.
const (
	CSV    = "csv"
	JSON   = "json"
	XES    = "xes"
	Syslog = "syslog"
)

// Formats maps format names and file extensions to formats. An empty value means that the format is detected.
var Formats = map[string]string{"csv": CSV, "tsv": CSV, "txt": "", "json": JSON,
	"jsonl": JSON, "ndjson": JSON, "xes": XES, "xml": XES, "syslog": Syslog, "log": ""}

// Record is one row, line or object of a file.
type Record struct {
	Line  int             // 1-based line on which the record starts
	Data  json.RawMessage // a JSON object; for an invalid record, its raw text as a JSON string
	Wrong string          // why the record is invalid; "" if it is valid
}

// Options configures a [Reader].
type Options struct {
	Name      string // file name
	Source    string // names the process of an XES log; "" means the Stem of Name
	Format    string // a key of Formats; detected if empty
	Encoding  string
	Separator string    // CSV separator: one character or "tab"; detected if empty
	Now       time.Time // supplies the year for timestamps that omit it

	// Quiet, if set, reports whether a streaming input is idle. JSON and syslog are then detected from the lines
	// read so far.
	Quiet func() bool
}

// Reader reads records. Next returns io.EOF at the end.
type Reader struct {
	Format   string // the given or detected format
	Headless bool   // the file is a table without a header; its columns are column_1, column_2 and so on

	about []string // notes on an unusual dialect
	next  func() (Record, error)
}

// Next returns the next record.
func (r *Reader) Next() (Record, error) { return r.next() }

// About describes anything unusual about the file's dialect, or returns "".
func (r *Reader) About() string { return strings.Join(r.about, ", ") }

func (r *Reader) note(applies bool, text string) {
	if applies {
		r.about = append(r.about, text)
	}
}

// NewReader returns a Reader for the given input. It detects the format unless o specifies it.
func NewReader(in io.Reader, o Options) (*Reader, error) {
	text, err := textfile.NewReader(in, textfile.Options{Encoding: o.Encoding, AnyBytes: true})
	if err != nil {
		return nil, err
	}
	l := &lines{in: bufio.NewReaderSize(text, 64<<10), n: 1, quiet: o.Quiet}
	r := &Reader{}
	format, known := Formats[strings.ToLower(o.Format)]
	if o.Format != "" && !known {
		return nil, entropy.Errorf(entropy.CodeInvalid, "unknown format %q", o.Format).WithHint("use csv, json, jsonl, xes or syslog")
	}
	if o.Separator == "tab" || o.Separator == `\t` {
		o.Separator = "\t"
	}
	if len(o.Separator) > 1 || strings.ContainsAny(o.Separator, "\"\r\n\x00\ufffd") {
		return nil, entropy.Errorf(entropy.CodeInvalid, "invalid separator %q", o.Separator).WithHint("use one ASCII character, or tab")
	}
	if o.Separator != "" && format == "" {
		format = CSV
	}
	if r.Format = format; format == "" {
		if r.Format, err = guess(l, o.Name); err != nil {
			return nil, err
		}
	}
	switch r.Format {
	case CSV:
		err = r.csv(l, o.Separator)
	case JSON:
		r.next = newObjects(l).next
	case XES:
		r.next, err = newXES(l, cmp.Or(o.Source, Stem(o.Name)))
	case Syslog:
		r.next = (&syslog{lines: l, now: o.Now}).next
	}
	return r, err
}

// guess detects the format from the first lines, or else from the file name.
func guess(l *lines, name string) (string, error) {
	sample := l.peekAvailable(20)
	if !isSyslog(sample) && (len(sample) == 0 || !strings.HasPrefix(sample[0], "{")) {
		sample = l.peek(20)
	}
	first := ""
	for _, s := range sample {
		if first = strings.TrimSpace(s); first != "" {
			break
		}
	}
	stem := strings.ToLower(name)
	for _, packed := range []string{".gz", ".zst", ".bz2"} {
		stem = strings.TrimSuffix(stem, packed)
	}
	switch named := Formats[strings.TrimPrefix(filepath.Ext(stem), ".")]; {
	case first == "" && named == "":
		return JSON, nil // empty file
	case first == "":
		return named, nil
	case first[0] == '{' || first[0] == '[' || first[0] == 0x1e:
		return JSON, nil
	case strings.HasPrefix(first, "<?xml") || strings.HasPrefix(first, "<log"):
		return XES, nil
	case isSyslog(sample):
		return Syslog, nil
	case named != "":
		return named, nil
	}
	if _, width := spreadsheet.Separator(strings.Join(sample, "\n"), len(sample), ""); width > 1 {
		return CSV, nil
	}
	return "", entropy.Errorf(entropy.CodeInvalid, "cannot detect the format: the file begins with %.60q", first).WithHint("use --format csv, json, xes or syslog")
}

// broken returns an invalid record. Bytes that are not valid UTF-8 are escaped, as in \xFC.
func broken(line int, text []byte, format string, args ...any) Record {
	text = text[:min(len(text), analysis.MaxObservation/8)]
	if !utf8.Valid(text) {
		var plain []byte
		for len(text) > 0 {
			r, n := utf8.DecodeRune(text)
			if r == utf8.RuneError && n == 1 {
				plain = fmt.Appendf(plain, `\x%02X`, text[0])
			} else {
				plain = append(plain, text[:n]...)
			}
			text = text[n:]
		}
		text = plain
	}
	b, _ := json.Marshal(string(text)) // a string can always be encoded
	return Record{Line: line, Data: b, Wrong: fmt.Sprintf(format, args...)}
}

// notUTF8 returns an invalid record that reports the first non-UTF-8 byte of text.
func notUTF8(line int, text []byte) Record {
	i := 0
	for r, n := utf8.DecodeRune(text); r != utf8.RuneError || n != 1; r, n = utf8.DecodeRune(text[i:]) {
		i += n
	}
	return broken(line, text, "the byte 0x%02X is not UTF-8: specify the file's encoding, for example --encoding windows-1252", text[i])
}

func tooLong(line int, text []byte, what string) Record {
	return broken(line, text, "%s has more than %d bytes", what, MaxValue)
}
