package records

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// dialect describes a CSV variant.
type dialect struct {
	comma, quote, escape byte // if escape is 0, embedded quotes are doubled
	width                int  // most common number of cells in a row
	decimals             byte // ',' where numbers have a decimal comma
	thousands            bool // numbers have commas as thousands separators
}

// maxRow limits the number of lines in one row, so that an unclosed quote cannot consume the file.
const maxRow = 1000

// row splits the row that starts at text[0] into cells. It also returns the number of lines consumed, or 0 if a quote
// is not closed within text.
func (d *dialect) row(text []string) (cells []string, took int) {
	s, n, i := text[0], 1, 0
	for {
		start := i
		for i < len(s) && s[i] == ' ' && d.comma != ' ' {
			i++
		}
		if i == len(s) || s[i] != d.quote { // unquoted cell; any quotes are literal
			end := strings.IndexByte(s[start:], d.comma)
			if end < 0 {
				return append(cells, s[start:]), n
			}
			cells, i = append(cells, s[start:start+end]), start+end+1
			continue
		}
		var cell strings.Builder
		for i++; ; i++ {
			for i >= len(s) { // the cell continues on the next line
				if n == len(text) {
					return nil, 0
				}
				cell.WriteByte('\n')
				s, i = text[n], 0
				n++
			}
			c := s[i]
			switch {
			case d.escape != 0 && c == d.escape && i+1 < len(s):
				i++
				cell.WriteByte(s[i])
				continue
			case c != d.quote:
				cell.WriteByte(c)
				continue
			case i+1 < len(s) && s[i+1] == d.quote:
				i++
				cell.WriteByte(c)
				continue
			}
			rest := strings.TrimLeft(s[i+1:], " ")
			if rest == "" || rest[0] == d.comma {
				i = len(s) - len(rest)
				break
			}
			cell.WriteByte(c) // an unescaped quote inside the cell
		}
		cells = append(cells, cell.String())
		if i >= len(s) {
			return cells, n
		}
		i++ // skip the separator
	}
}

// plain splits a single line. If it has an unclosed quote, all quotes are literal.
func (d *dialect) plain(s string) []string {
	if cells, took := d.row([]string{s}); took == 1 {
		return cells
	}
	return strings.Split(s, string(d.comma))
}

// findDialect returns the dialect that gives the most consistent row width and the most plausible cells.
func findDialect(sample []string) dialect {
	best, most := dialect{comma: ',', quote: '"', width: 1}, 0.0
	all := strings.Join(sample, "\n")
	quotes, escapes := []byte{'"'}, []byte{0}
	if strings.Contains(all, `\"`) {
		escapes = []byte{0, '\\'}
	}
	if !strings.Contains(all, `"`) && strings.Contains(all, "'") {
		quotes = []byte{'"', '\''}
	}
	for _, comma := range []byte{',', ';', '\t', '|'} {
		if strings.IndexByte(all, comma) < 0 {
			continue
		}
		for _, quote := range quotes {
			for _, escape := range escapes {
				d := dialect{comma: comma, quote: quote, escape: escape}
				if score := d.score(sample); score > most {
					best, most = d, score
				}
			}
		}
	}
	return best
}

// value matches a cell that contains no stray separators or quotes. Cells that do contain them suggest that the dialect
// is wrong.
var value = lazyregexp.New(`^[^;|\t"]*$`)

// score rates how well d fits the sample, and sets d.width.
func (d *dialect) score(sample []string) float64 {
	widths := map[int]int{}
	rows, clean, cells, header := 0, 0, 0, 0
	for i := 0; i < len(sample); {
		got, took := d.row(sample[i:min(len(sample), i+maxRow)])
		if took == 0 {
			got, took = d.plain(sample[i]), 1
		}
		i += took
		if len(got) == 1 && strings.TrimSpace(got[0]) == "" {
			continue
		}
		rows++
		header = cmp.Or(header, len(got))
		widths[len(got)]++
		for _, c := range got {
			cells++
			if value().MatchString(c) {
				clean++
			}
		}
	}
	for w, n := range widths {
		if n > widths[d.width] || n == widths[d.width] && w > d.width {
			d.width = w
		}
	}
	if rows == 0 || d.width < 2 {
		return 0
	}
	score := float64(widths[d.width]) / float64(rows) * float64(clean) / float64(cells) * (1 - 1/float64(d.width+1))
	if header < 2 { // a separator missing from the header is probably data, as in "red;large"
		score /= 10
	}
	return score
}

// table reads the rows of a table as objects.
type table struct {
	dialect
	lines *lines
	names []string // column names; "" for an unnamed column
	keys  []string // the names as JSON keys, including the colon
	trim  bool     // a space follows each separator
	buf   []byte
}

const maxTitles = 20 // limit on title rows before the header

// csv detects a table's dialect and reads its header.
func (r *Reader) csv(l *lines, sep string) error {
	t := &table{lines: l}
	r.next = t.next
	first := l.peek(1)
	if len(first) == 1 && strings.HasPrefix(strings.ToLower(first[0]), "sep=") && len(first[0]) == 5 { // Excel's separator hint
		sep = cmp.Or(sep, first[0][4:])
		if _, err := l.next(); err != nil {
			return err
		}
	}
	sample := l.peek(200)
	t.dialect = findDialect(sample)
	if sep != "" && t.comma != sep[0] {
		t.dialect = dialect{comma: sep[0], quote: '"'}
		t.score(sample)
	}
	if t.width > MaxColumns {
		return entropy.Errorf(entropy.CodeTooLarge, "the table has %d columns, at most %d are allowed", t.width, MaxColumns).
			WithHint("check the separator, or remove the columns that you do not need")
	}
	titles, err := t.header()
	if err != nil || t.names == nil {
		return err
	}
	t.numbers(sample)
	for _, s := range []struct {
		is   bool
		says string
	}{
		{t.comma != ',', "cells separated by " + cmp.Or(map[byte]string{';': "semicolons", '\t': "tabs", '|': "bars"}[t.comma], strconv.Quote(sep))},
		{t.quote != '"', "quoted by '"}, {t.escape != 0, `quotes written as \"`},
		{t.decimals == ',', "numbers with a decimal comma"}, {titles > 0, fmt.Sprintf("%d lines before the header skipped", titles)},
	} {
		if s.is {
			r.about = append(r.about, s.says)
		}
	}
	return nil
}

// header reads the column names. It skips any title rows above them, which it recognizes by their mostly empty cells,
// and returns the number of rows skipped.
func (t *table) header() (titles int, err error) {
	for ; ; titles++ {
		at, cells, err := t.read()
		if errors.Is(err, io.EOF) {
			return 0, nil // empty file
		}
		if at.long {
			return 0, entropy.Errorf(entropy.CodeTooLarge, "line %d has more than %d bytes", at.n, MaxValue).WithHint("check that the file is a table")
		}
		if err != nil {
			return 0, err
		}
		filled := 0
		for _, c := range cells {
			if strings.TrimSpace(c) != "" {
				filled++
			}
		}
		if (5*filled < 2*t.width || filled == 1 && t.width > 1) && titles < maxTitles {
			continue
		}
		seen := make(map[string]bool, len(cells))
		for i, name := range cells {
			name = strings.TrimSpace(name)
			for n := 2; name != "" && seen[name]; n++ { // number duplicates: note, note_2
				name = strings.TrimSpace(cells[i]) + "_" + strconv.Itoa(n)
			}
			seen[name] = true
			t.names = append(t.names, name)
			key := name
			if key == "" {
				key = "column_" + strconv.Itoa(i+1)
			}
			b, err := json.Marshal(key)
			if err != nil {
				return 0, err
			}
			t.keys = append(t.keys, string(b)+":")
		}
		return titles, nil
	}
}

// read returns the first line and the cells of the next row. If a multi-line row has the wrong number of cells, read
// assumes a stray quote and uses only its first line.
func (t *table) read() (at line, cells []string, err error) {
	for {
		if at, err = t.lines.next(); err != nil {
			return at, nil, err
		}
		if at.long || strings.TrimSpace(at.text) != "" {
			break
		}
	}
	if at.long {
		return at, nil, nil
	}
	if cells, took := t.row([]string{at.text}); took == 1 {
		return at, cells, nil
	}
	more, text := []line(nil), []string{at.text}
	for size := len(at.text); len(text) < maxRow && size < MaxValue; {
		next, err := t.lines.next()
		if err != nil || next.long {
			if err == nil {
				t.lines.push(next)
			}
			break // the next read reports any error
		}
		more, text = append(more, next), append(text, next.text)
		size += len(next.text)
		if strings.IndexByte(next.text, t.quote) < 0 {
			continue
		}
		if cells, took := t.row(text); took > 0 {
			if t.names != nil && len(cells) != len(t.names) && len(t.plain(at.text)) == len(t.names) {
				break
			}
			return at, cells, nil
		}
	}
	t.lines.push(more...)
	return at, t.plain(at.text), nil
}

func (t *table) next() (Record, error) {
	for {
		at, cells, err := t.read()
		switch {
		case err != nil:
			return Record{}, err
		case at.long:
			return tooLong(at.n, []byte(at.text), "the line"), nil
		case !slices.ContainsFunc(cells, func(c string) bool { return strings.TrimSpace(c) != "" }):
			continue // spreadsheets write empty rows
		}
		for len(cells) > len(t.names) && strings.TrimSpace(cells[len(cells)-1]) == "" {
			cells = cells[:len(cells)-1]
		}
		for len(cells) < len(t.names) && t.names[len(cells)] == "" {
			cells = append(cells, "")
		}
		if len(cells) != len(t.names) {
			return broken(at.n, []byte(at.text), "the row has %d cells, but the header has %d columns", len(cells), len(t.names)), nil
		}
		for _, c := range cells {
			if !utf8.ValidString(c) {
				return notUTF8(at.n, []byte(at.text)), nil
			}
		}
		return Record{Line: at.n, Data: t.object(cells)}, nil
	}
}

// object returns a row as JSON.
func (t *table) object(cells []string) json.RawMessage {
	b := append(t.buf[:0], '{')
	for i, c := range cells {
		if t.names[i] == "" && strings.TrimSpace(c) == "" {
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
		plain := cell
		if t.decimals == ',' || t.thousands {
			plain = t.plainNumber(cell)
		}
		x, err := strconv.ParseFloat(plain, 64)
		if err == nil && (strconv.FormatFloat(x, 'f', -1, 64) == plain || strings.Contains(plain, ".") && json.Valid([]byte(plain))) {
			return append(b, plain...)
		}
	}
	text, _ := json.Marshal(cell) // a string can always be encoded
	return append(b, text...)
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
			comma = comma || t.comma != ',' && decimalComma().MatchString(c)
			point = point || decimalPoint().MatchString(c) && !grouped().MatchString(c)
			t.thousands = t.thousands || t.comma == ',' && bothMarks().MatchString(c)
		}
	}
	if comma && !point {
		t.decimals = ','
	}
	t.trim = 2*spaces > cells
}

func (t *table) plainNumber(cell string) string {
	switch {
	case t.decimals == ',' && (decimalComma().MatchString(cell) || grouped().MatchString(cell)):
		return notInNumber.Replace(cell)
	case t.thousands && commaGroups().MatchString(cell):
		return strings.ReplaceAll(cell, ",", "")
	}
	return cell
}
