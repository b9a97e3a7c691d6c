package records

import (
	"bufio"
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/skim"
	"github.com/entropy-fabric/entropy/internal/format/spreadsheet"
	"github.com/entropy-fabric/entropy/internal/format/when"
)

const (
	maxRow     = 1000 // lines in one row, so that an unclosed quote cannot consume the file
	maxTitles  = 20   // title rows before the header
	sampleRows = 200  // lines that decide the separator and the notation of numbers
)

// table reads the rows of a table as objects. An event's ID is a hash of its object, so the same row must always give
// the same bytes.
type table struct {
	lines  *lines
	comma  string
	text   strings.Reader // the row that parser reads
	in     *bufio.Reader  // the parser's buffer
	parser *csv.Reader

	padding []string       // signs of spaces around a quoted cell, which the parser does not skip
	cell    *regexp.Regexp // matches a cell and its separator, with groups for all but those spaces

	names     []string // column names; "" for an unnamed column
	keys      []string // the names as JSON keys, including the colon
	trim      bool     // a space follows each separator
	decimals  bool     // numbers have a decimal comma
	thousands bool     // numbers have commas as thousands separators
	buf       []byte
}

// csv chooses a table's separator, unless sep is set, and reads its header.
func (r *Reader) csv(l *lines, sep string) error {
	if first := l.peek(1); len(first) == 1 && strings.HasPrefix(strings.ToLower(first[0]), "sep=") && len(first[0]) == 5 { // Excel's
		sep, l.back = cmp.Or(sep, first[0][4:]), l.back[1:]
	}
	sample := l.peek(sampleRows)
	comma, width := spreadsheet.Separator(strings.Join(sample, "\n"), sampleRows, sep)
	t := &table{lines: l, comma: string(comma)}
	t.in = bufio.NewReader(&t.text)
	t.parser = csv.NewReader(t.in)
	t.parser.Comma, t.parser.FieldsPerRecord, t.parser.LazyQuotes = comma, -1, true
	if comma != ' ' {
		t.padding = []string{t.comma + ` "`, `" ` + t.comma, `  "`, `"  `}
		t.cell = regexp.MustCompile(fmt.Sprintf(`(?: *("(?:[^"]|"")*") *|([^\x%02x]*))(\x%02[1]x)`, comma))
	}
	if err := t.checkSample(sample, width); err != nil {
		return err
	}
	titles, headless, err := t.header(width)
	t.numbers(sample)
	r.next, r.Headless = t.next, headless
	r.note(comma != ',', "cells separated by "+cmp.Or(map[rune]string{';': "semicolons", '\t': "tabs", '|': "bars"}[comma], strconv.Quote(sep)))
	r.note(t.decimals, "numbers with a decimal comma")
	r.note(titles > 0, fmt.Sprintf("%d lines before the header skipped", titles))
	r.note(headless, "no header")
	return err
}

// Quoting that is not that of RFC 4180. The parser would return wrong cells without an error.
var (
	backslashQuote = lazyregexp.New(`(^|[,;|\t])"[^"]*\\"[^",;|\t]`)
	singleQuotes   = lazyregexp.New(`(^|[,;|\t] *)'[^']*[,;|\t][^']*'([,;|\t]|$)`)
)

// checkSample refuses a table that would be misread.
func (t *table) checkSample(sample []string, width int) error {
	if width > MaxColumns {
		return entropy.Errorf(entropy.CodeTooLarge, "the table has %d columns, at most %d are allowed", width, MaxColumns).
			WithHint("check the separator, or remove the columns that you do not need")
	}
	for i, s := range sample {
		switch {
		case i == 0 && strings.Contains(s, "\x00"):
			return entropy.Errorf(entropy.CodeInvalid, "line 1 has zero bytes").WithHint("if the file is UTF-16, pass --encoding utf-16le or utf-16be")
		case backslashQuote().MatchString(s), singleQuotes().MatchString(s) && len(t.plain(s)) > len(t.plain(sample[0])) && !strings.Contains(s, `"`):
			return entropy.Errorf(entropy.CodeInvalid, "line %d is not quoted like standard CSV", t.lines.back[i].n).
				WithHint(`export the table with double quotes around cells, and with "" for a quote inside one`)
		}
	}
	return nil
}

// normalize returns a row as the parser needs it. It adds an empty last cell, which shows that all quotes are closed.
func (t *table) normalize(text string) string {
	text += t.comma
	if t.cell != nil && strings.HasPrefix(text, ` "`) || slices.ContainsFunc(t.padding, func(p string) bool { return strings.Contains(text, p) }) {
		text = t.cell.ReplaceAllString(text, "$1$2$3")
	}
	return text
}

// split returns the cells of a row, or nil if it ends inside quotes. Unquoted cells keep their spaces.
func (t *table) split(text string) []string {
	t.text.Reset(t.normalize(text))
	t.in.Reset(&t.text)
	cells, err := t.parser.Read()
	if err != nil || cells[len(cells)-1] != "" || t.in.Buffered()+t.text.Len() > 0 { // the last: the text has several rows
		return nil
	}
	return cells[:len(cells)-1]
}

// plain splits a single line. If it has an unclosed quote, all quotes are literal.
func (t *table) plain(s string) []string {
	if cells := t.split(s); cells != nil {
		return cells
	}
	return strings.Split(s, t.comma)
}

var digitsOfDate = lazyregexp.New(`^\s*\d{1,4}[-/]\d\d?[-/]\d\d`)

// LooksLikeTime reports whether a cell holds a time, even an ambiguous one.
func LooksLikeTime(cell string) bool {
	_, err := new(when.Style).Parse(cell)
	return err == nil || digitsOfDate().MatchString(cell)
}

// header reads the column names, after any title rows, which it recognizes by their mostly empty cells. If the first
// row has a time where the next has one, the table has no header, and its columns are numbered.
func (t *table) header(width int) (titles int, headless bool, err error) {
	for ; ; titles++ {
		at, cells, err := t.read()
		switch {
		case errors.Is(err, io.EOF) && titles > 0:
			return 0, false, entropy.Errorf(entropy.CodeInvalid, "no row names the columns").WithHint("add a header, or check the separator")
		case errors.Is(err, io.EOF):
			return 0, false, nil
		case at.long:
			return 0, false, entropy.Errorf(entropy.CodeTooLarge, "line %d has more than %d bytes", at.n, MaxValue).WithHint("check that the file is a table")
		case err != nil:
			return 0, false, err
		}
		below := cells
		if next := t.lines.peek(1); len(next) > 0 && !isBlank(next[0]) {
			below = t.plain(next[0])
		}
		for i := range min(len(cells), len(below)) {
			headless = headless || len(cells) >= width && LooksLikeTime(cells[i]) && LooksLikeTime(below[i])
		}
		filled := len(slices.DeleteFunc(slices.Clone(cells), isBlank))
		if headless = headless && (filled > 1 || width == 1); headless {
			t.lines.push(at)
			for i := range cells {
				cells[i] = numbered(i)
			}
		} else if (5*filled < 2*width || filled == 1 && width > 1) && titles < maxTitles {
			continue
		}
		t.setNames(cells)
		return titles, headless, nil
	}
}

func isBlank(s string) bool { return strings.TrimSpace(s) == "" }

// numbered returns the name of a column that has none.
func numbered(i int) string { return "column_" + strconv.Itoa(i+1) }

func (t *table) setNames(cells []string) {
	seen := make(map[string]bool, len(cells))
	for i, name := range cells {
		name = strings.TrimSpace(name)
		for n := 2; name != "" && seen[name]; n++ { // number duplicates: note, note_2
			name = strings.TrimSpace(cells[i]) + "_" + strconv.Itoa(n)
		}
		seen[name] = true
		t.names, t.keys = append(t.names, name), append(t.keys, string(skim.AppendString(nil, cmp.Or(name, numbered(i))))+":")
	}
}

// misquoted reports whether a quoted cell of a row is not closed, or has a quote that is not doubled.
func (t *table) misquoted(text string) bool {
	strict := csv.NewReader(strings.NewReader(t.normalize(text)))
	strict.Comma = t.parser.Comma
	_, err := strict.Read()
	return errors.Is(err, csv.ErrQuote)
}

// read returns the text and the cells of the next row. If a row of several lines has the wrong number of cells, or
// would swallow other rows, read assumes a stray quote and uses only its first line.
func (t *table) read() (at line, cells []string, err error) {
	for err == nil && !at.long && isBlank(at.text) {
		at, err = t.lines.next()
	}
	if err != nil || at.long {
		return at, nil, err
	}
	if cells = t.split(at.text); cells != nil {
		return at, cells, nil
	}
	var more []line
	alone, text := t.plain(at.text), []byte(at.text)
	if short, found := strings.CutSuffix(at.text, "\r"); found && t.split(short) != nil { // the file was converted to CRLF twice
		return at, alone, nil
	}
	for len(more) < maxRow-1 && len(text) < MaxValue {
		next, err := t.lines.next()
		if err != nil {
			break // the next read reports it
		}
		if more, text = append(more, next), append(append(text, '\n'), next.text...); next.long || !strings.Contains(next.text, `"`) {
			continue
		}
		if strings.Count(next.text, t.comma)+1 >= cmp.Or(len(t.names), len(alone)) && t.misquoted(string(text)) && t.misquoted(string(text)+`"`) {
			break // the line is a row of its own
		}
		if cells = t.split(string(text)); cells != nil {
			if t.names != nil && len(cells) != len(t.names) && len(alone) == len(t.names) {
				break
			}
			return line{text: string(text), n: at.n}, cells, nil
		}
	}
	t.lines.push(more...)
	return at, alone, nil
}

func (t *table) next() (Record, error) {
	for {
		at, cells, err := t.read()
		switch {
		case err != nil:
			return Record{}, err
		case at.long:
			return tooLong(at.n, []byte(at.text), "the line"), nil
		case !slices.ContainsFunc(cells, func(c string) bool { return !isBlank(c) }):
			continue // spreadsheets write empty rows
		}
		for len(cells) > len(t.names) && isBlank(cells[len(cells)-1]) {
			cells = cells[:len(cells)-1]
		}
		for len(cells) < len(t.names) && t.names[len(cells)] == "" {
			cells = append(cells, "")
		}
		if len(cells) != len(t.names) {
			return broken(at.n, []byte(at.text), "the row has %d cells, but the header has %d columns", len(cells), len(t.names)), nil
		}
		if !utf8.ValidString(at.text) {
			return notUTF8(at.n, []byte(at.text)), nil
		}
		return Record{Line: at.n, Data: t.object(cells)}, nil
	}
}

// object returns a row as JSON.
func (t *table) object(cells []string) json.RawMessage {
	b := append(t.buf[:0], '{')
	for i, c := range cells {
		if t.names[i] == "" && isBlank(c) {
			continue // skip empty cells of unnamed columns
		}
		if len(b) > 1 {
			b = append(b, ',')
		}
		b = t.append(append(b, t.keys[i]...), c)
	}
	t.buf = append(b, '}')
	return json.RawMessage(slices.Clone(t.buf))
}

// append appends a cell to b as JSON. Only canonical numbers become JSON numbers, so 007 stays a string. An empty cell
// becomes null.
func (t *table) append(b []byte, cell string) []byte {
	if t.trim {
		cell = strings.TrimSpace(cell)
	}
	if cell == "" {
		return append(b, "null"...)
	}
	if c := cell[len(cell)-1]; c >= '0' && c <= '9' && len(cell) < 64 {
		plain := t.plainNumber(cell)
		x, err := strconv.ParseFloat(plain, 64)
		if err == nil && (strconv.FormatFloat(x, 'f', -1, 64) == plain || strings.Contains(plain, ".") && json.Valid([]byte(plain))) {
			return append(b, plain...)
		}
	}
	return skim.AppendString(b, cell)
}

// Locale-specific number formats.
var (
	decimalComma = lazyregexp.New(`^-?(\d+|\d{1,3}([. \x{a0}\x{202f}]\d{3})+),\d+$`)
	grouped      = lazyregexp.New(`^-?\d{1,3}([. \x{a0}\x{202f}]\d{3})+$`)
	decimalPoint = lazyregexp.New(`^-?\d+\.\d+$`)
	bothMarks    = lazyregexp.New(`^-?\d{1,3}(,\d{3})+\.\d+$`)
	commaGroups  = lazyregexp.New(`^-?\d{1,3}(,\d{3})+(\.\d+)?$`)
	notInNumber  = strings.NewReplacer(".", "", " ", "", "\u00a0", "", "\u202f", "", ",", ".")
)

// numbers detects the table's number format. If the sample has both decimal commas and decimal points, commas are not
// converted.
func (t *table) numbers(sample []string) {
	comma, point := false, false
	spaces, cells := 0, 0
	for _, s := range sample {
		for i, c := range t.plain(s) {
			if i > 0 && c != "" {
				cells++
				if c[0] == ' ' {
					spaces++
				}
			}
			comma = comma || t.comma != "," && decimalComma().MatchString(c)
			point = point || decimalPoint().MatchString(c) && !grouped().MatchString(c)
			t.thousands = t.thousands || t.comma == "," && bothMarks().MatchString(c)
		}
	}
	t.decimals, t.trim = comma && !point, 2*spaces > cells
}

func (t *table) plainNumber(cell string) string {
	switch {
	case t.decimals && (decimalComma().MatchString(cell) || grouped().MatchString(cell)):
		return notInNumber.Replace(cell)
	case t.thousands && commaGroups().MatchString(cell):
		return strings.ReplaceAll(cell, ",", "")
	}
	return cell
}
