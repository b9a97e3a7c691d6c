// Package records reads the files that programs write about what happened (CSV of any
// make, JSON in lines, lists and wrappers, XES, system logs) as JSON objects, one after the
// other. One that is broken harms no other: it is handed over with what is wrong.
package records

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// Limits of a file, each of which a message names.
const (
	MaxValue   = 8 << 20 // bytes of a line, a row or an object; of more the beginning is kept
	MaxColumns = 10_000
)

// The formats.
const (
	CSV    = "csv"
	JSON   = "json"
	XES    = "xes"
	Syslog = "syslog"
)

// Formats are the names by which people ask for a format.
var Formats = map[string]string{"csv": CSV, "tsv": CSV, "txt": "", "json": JSON,
	"jsonl": JSON, "ndjson": JSON, "xes": XES, "xml": XES, "syslog": Syslog, "log": ""}

// Record is one thing that a file holds.
type Record struct {
	Line  int             // where it begins, from 1
	Data  json.RawMessage // an object; what is none as a JSON string
	Wrong string          // why it is none, "" when it is
}

// Options say what is known of a file.
type Options struct {
	Name      string // of the file
	Format    string // one of Formats; "" finds it out
	Encoding  string
	Separator string    // of a table's cells: one character, or "tab"; "" finds it out
	Now       time.Time // for times that leave out the year

	// Quiet, if set, reports that the input is a stream with nothing more to read for now. JSON
	// and system logs are then detected from the lines that there are.
	Quiet func() bool
}

// Reader reads records. Next returns io.EOF at the end.
type Reader struct {
	Format string // as it was found

	about []string // what is unusual about the file
	next  func() (Record, error)
}

// Next returns the next record.
func (r *Reader) Next() (Record, error) { return r.next() }

// About says in words how the file is read, "" when there is nothing to say.
func (r *Reader) About() string { return strings.Join(r.about, ", ") }

// NewReader finds out what a file is.
func NewReader(in io.Reader, o Options) (*Reader, error) {
	text, err := textfile.NewReader(in, textfile.Options{Encoding: o.Encoding, AnyBytes: true})
	if err != nil {
		return nil, err
	}
	l := newLines(text)
	l.quiet = o.Quiet
	r := &Reader{}
	format, known := Formats[strings.ToLower(o.Format)]
	if o.Format != "" && !known {
		return nil, entropy.Errorf(entropy.CodeInvalid, "unknown format %q", o.Format).WithHint("use csv, json, jsonl, xes or syslog")
	}
	if o.Separator == "tab" || o.Separator == `\t` {
		o.Separator = "\t"
	}
	if len(o.Separator) > 1 {
		return nil, entropy.Errorf(entropy.CodeInvalid, "invalid separator %q", o.Separator).WithHint("use one ASCII character, or tab")
	}
	if o.Separator != "" && format == "" {
		format = CSV
	}
	if text.Encoding != "UTF-8" {
		r.about = append(r.about, text.Encoding)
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
		r.next, err = newXES(l, o.Name)
	case Syslog:
		r.next = (&syslog{lines: l, now: o.Now}).next
	}
	return r, err
}

// guess tells the format from how the text begins, else from the name.
func guess(l *lines, name string) (string, error) {
	sample := l.glance(20)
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
		return JSON, nil // there is nothing in it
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
	case len(sample) > 0 && findDialect(sample).width > 1:
		return CSV, nil
	}
	return "", entropy.Errorf(entropy.CodeInvalid, "cannot detect the format: the file begins with %.60q", first).WithHint("use --format csv, json, xes or syslog")
}

// broken is a record that is none. Bytes that are no UTF-8 are written as in \xFC.
func broken(line int, text []byte, format string, args ...any) Record {
	text = text[:min(len(text), entropy.MaxObservation/8)]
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

// notUTF8 is a record in another encoding.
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

// trimmed returns a line without the space around it and record separators.
func trimmed(b []byte) []byte { return bytes.Trim(b, " \t\n\x1e") }
