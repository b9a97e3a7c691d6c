package score

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// Case is one run of a process: its steps in order.
type Case struct {
	ID    string
	Steps []string
	Label string // its label in the file, such as Success or Fail
}

// Abnormal reports whether the case is labeled abnormal. told is false if it has no label.
func (c *Case) Abnormal() (yes, told bool) {
	switch strings.ToLower(c.Label) {
	case "fail", "failure", "anomaly", "anomalous", "abnormal", "1", "true":
		return true, true
	case "":
		return false, false
	}
	return false, true
}

// maxCases bounds how many cases or rows a file may hold.
const maxCases = 10_000_000

// ReadXES reads the cases of an event log (IEEE 1849-2016), in the order of
// the file, each event named by its concept:name.
func ReadXES(r io.Reader) ([]Case, error) {
	d := xml.NewDecoder(textfile.LimitXML(r))
	d.CharsetReader = func(_ string, in io.Reader) (io.Reader, error) { return in, nil } // the caller has already converted the input to UTF-8
	if err := openLog(d); err != nil {
		return nil, err
	}
	var cases []Case
	depth, trace, event := 1, -1, -1 // the depths at which the open trace and event began
	for {
		token, err := d.RawToken()
		if errors.Is(err, io.EOF) && depth == 0 {
			return cases, nil
		}
		if err != nil {
			return nil, fmt.Errorf("event log: %w", err)
		}
		if len(cases) > maxCases {
			return nil, fmt.Errorf("event log: more than %d traces", maxCases)
		}
		switch e := token.(type) {
		case xml.StartElement:
			depth++
			switch name := e.Name.Local; {
			case name == "trace" && trace < 0:
				trace, cases = depth, append(cases, Case{})
			case name == "event" && trace >= 0 && event < 0:
				event = depth
			case name == "string" && attribute(e, "key") == "concept:name":
				last := len(cases) - 1
				switch {
				case event >= 0 && depth == event+1:
					cases[last].Steps = append(cases[last].Steps, attribute(e, "value"))
				case event < 0 && trace >= 0 && depth == trace+1:
					cases[last].ID = attribute(e, "value")
				}
			}
		case xml.EndElement:
			if depth == event {
				event = -1
			}
			if depth == trace {
				trace = -1
			}
			depth--
		}
	}
}

// openLog reads up to the beginning of the log.
func openLog(d *xml.Decoder) error {
	for {
		token, err := d.RawToken()
		start, ok := token.(xml.StartElement)
		switch {
		case err != nil || ok && start.Name.Local != "log":
			return errors.New("it is no event log in XES, which begins with <log>")
		case ok:
			return nil
		}
	}
}

func attribute(e xml.StartElement, key string) string {
	for _, a := range e.Attr {
		if a.Name.Local == key {
			return a.Value
		}
	}
	return ""
}

// ReadSequences reads one case per line: an optional ID and comma, then space-separated steps. It skips empty lines.
// It also reads the CSV format of the published HDFS traces, whose Features column lists the steps.
func ReadSequences(r io.Reader) ([]Case, error) {
	in := bufio.NewReaderSize(r, 64<<10)
	head, _ := in.Peek(4096) // the error for a file under 4096 bytes is harmless
	first, _, _ := bytes.Cut(head, []byte("\n"))
	if names := strings.Split(string(first), ","); slices.Contains(names, "Features") {
		return readTraces(in)
	}
	s := bufio.NewScanner(in)
	s.Buffer(nil, 64<<20)
	var cases []Case
	for s.Scan() {
		line := s.Text()
		var c Case
		if i := strings.LastIndexByte(line, ','); i >= 0 {
			c.ID, line = line[:i], line[i+1:]
		}
		if c.Steps = strings.Fields(line); len(c.Steps) == 0 {
			continue
		}
		if len(cases) == maxCases {
			return nil, fmt.Errorf("sequences: more than %d cases", maxCases)
		}
		cases = append(cases, c)
	}
	if err := textfile.ScanError(s, 64<<20); err != nil {
		return nil, fmt.Errorf("sequences: %w", err)
	}
	return cases, nil
}

// readTraces reads CSV with a Features column and an optional Label column.
func readTraces(r io.Reader) (cases []Case, err error) {
	c := csv.NewReader(textfile.LimitLines(r))
	c.ReuseRecord = true
	names, err := c.Read()
	if err != nil {
		return nil, fmt.Errorf("traces: %w", err)
	}
	steps, label := slices.Index(names, "Features"), slices.Index(names, "Label")
	for {
		row, err := c.Read()
		if errors.Is(err, io.EOF) {
			return cases, nil
		}
		if err != nil {
			return nil, fmt.Errorf("traces: %w", err)
		}
		if len(cases) == maxCases {
			return nil, fmt.Errorf("traces: more than %d cases", maxCases)
		}
		one := Case{ID: strings.Clone(row[0])}
		for step := range strings.FieldsFuncSeq(row[steps], func(r rune) bool { return strings.ContainsRune("[], '\"", r) }) {
			one.Steps = append(one.Steps, strings.Clone(step))
		}
		if label >= 0 {
			one.Label = strings.Clone(row[label])
		}
		if len(one.Steps) > 0 {
			cases = append(cases, one)
		}
	}
}

// ReadSeries reads a NAB series: a header, then one timestamp and value per row.
func ReadSeries(name string, r io.Reader) (Series, error) {
	s := Series{Name: name}
	c := csv.NewReader(textfile.LimitLines(r))
	c.ReuseRecord = true
	header, err := c.Read()
	if err != nil {
		return s, fmt.Errorf("%s: header: %w", name, err)
	}
	if _, err := parseTime(header[0]); err == nil {
		return s, fmt.Errorf("%s: the header is missing; add the first line timestamp,value", name)
	}
	first := max(0, slices.Index(header, "timestamp")) // pandas and R write row labels before it
	for {
		row, err := c.Read()
		if errors.Is(err, io.EOF) {
			return s, nil
		}
		if err != nil {
			return s, fmt.Errorf("%s: %w", name, err)
		}
		if row = row[first:]; len(row) < 2 || len(s.Times) == maxCases {
			return s, fmt.Errorf("%s: row %d: a timestamp and a value are wanted, in at most %d rows", name, len(s.Times)+1, maxCases)
		}
		at, err := parseTime(row[0])
		if err != nil {
			return s, fmt.Errorf("%s: row %d: %w", name, len(s.Times)+1, err)
		}
		v, err := strconv.ParseFloat(strings.TrimSpace(row[1]), 64)
		if err != nil || math.IsNaN(v) || math.IsInf(v, 0) {
			return s, fmt.Errorf("%s: row %d: %q is not a finite number", name, len(s.Times)+1, row[1])
		}
		s.Times, s.Values = append(s.Times, at), append(s.Values, v)
	}
}

// ReadWindows reads NAB's combined_windows.json: the labeled windows of each
// series.
func ReadWindows(r io.Reader) (map[string][]Window, error) {
	var raw map[string][][2]string
	if err := json.NewDecoder(r).Decode(&raw); err != nil {
		return nil, fmt.Errorf("labels: %w", err)
	}
	all := make(map[string][]Window, len(raw))
	for name, pairs := range raw {
		for _, p := range pairs {
			from, err1 := parseTime(p[0])
			to, err2 := parseTime(p[1])
			if err := errors.Join(err1, err2); err != nil {
				return nil, fmt.Errorf("labels of %s: %w", name, err)
			}
			all[name] = append(all[name], Window{from, to})
		}
	}
	return all, nil
}

// parseTime reads NAB's timestamps, with or without a fraction of seconds.
func parseTime(s string) (time.Time, error) {
	return time.Parse("2006-01-02 15:04:05", strings.TrimSpace(s))
}
