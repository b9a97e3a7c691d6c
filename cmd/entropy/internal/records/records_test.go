package records_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var now = time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)

// all returns the records in text as JSON. An invalid record or an error appears as "!" followed by the reason.
func all(t testing.TB, name, text string) (got []string, r *records.Reader) {
	t.Helper()
	r, err := records.NewReader(strings.NewReader(text), records.Options{Name: name, Now: now})
	if err != nil {
		return []string{"! " + entropy.AsError(err).Message}, nil
	}
	for {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			return got, r
		}
		switch {
		case err != nil:
			return append(got, "! "+entropy.AsError(err).Message), r
		case rec.Wrong != "":
			got = append(got, fmt.Sprintf("! %d: %s", rec.Line, rec.Wrong))
		default:
			got = append(got, string(rec.Data))
		}
	}
}

// proves I-5: tables are parsed correctly in the dialects that different tools export.
func TestTables(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		want []string
	}{
		"plain":                    {"a,b\n1,x\n", []string{`{"a":1,"b":"x"}`}},
		"semicolons":               {"a;b\n50,5;x\n1.234,56;y\n-3;z\n", []string{`{"a":50.5,"b":"x"}`, `{"a":1234.56,"b":"y"}`, `{"a":-3,"b":"z"}`}},
		"both marks":               {"a;b\n50,5;x\n50.5;y\n", []string{`{"a":"50,5","b":"x"}`, `{"a":50.5,"b":"y"}`}},
		"thousands":                {"a,b\n\"1,234.50\",x\n\"1,234\",y\n", []string{`{"a":1234.50,"b":"x"}`, `{"a":1234,"b":"y"}`}},
		"a list is text":           {"a,b\n\"1,234\",y\n", []string{`{"a":"1,234","b":"y"}`}},
		"tabs":                     {"a\tb\n1\t\"x\ty\"\n", []string{`{"a":1,"b":"x\ty"}`}},
		"bars":                     {"a|b|c\n1|2,3|4\n", []string{`{"a":1,"b":2.3,"c":4}`}},
		"as Excel says":            {"sep=;\na;b\n1;2\n", []string{`{"a":1,"b":2}`}},
		"titles":                   {"Sales;;\n\nJanuary;;\na;b;c\n1;2;3\n;;\n", []string{`{"a":1,"b":2,"c":3}`}},
		"quotes":                   {"a,b\n\"say \"\"hi\"\"\",\"two\nlines\"\n", []string{`{"a":"say \"hi\"","b":"two\nlines"}`}},
		"backslashes":              {"a,b\n\"say \\\"hi\\\"\",1\n\"x\",2\n", []string{"! line 2 is not quoted like standard CSV"}},
		"single quotes":            {"'a','b'\n'x,y',1\n'z',2\n", []string{"! line 2 is not quoted like standard CSV"}},
		"a path":                   {"a,b\n\"C:\\d\\\",1\n", []string{`{"a":"C:\\d\\","b":1}`}},
		"carriage returns":         {"a,b\r1,2\r", []string{`{"a":1,"b":2}`}},
		"UTF-16 without a mark":    {"a\x00,\x00b\x00\n\x00", []string{"! line 1 has zero bytes"}},
		"no header":                {"2025-01-01,x\n2025-01-02,y\n", []string{`{"column_1":"2025-01-01","column_2":"x"}`, `{"column_1":"2025-01-02","column_2":"y"}`}},
		"one row without a header": {"1735689600,5\n", []string{`{"column_1":1735689600,"column_2":5}`}},
		"dates as names":           {"a,2025-01-01\nx,5\n", []string{`{"a":"x","2025-01-01":5}`}},
		"a bare quote":             {"a,b\n5\" pipe,1\n\"5\" pipe\",2\n", []string{`{"a":"5\" pipe","b":1}`, `{"a":"5\" pipe","b":2}`}},
		"a quote left open":        {"a,b\n\"x,1\ny,2\nz,3\n", []string{`{"a":"\"x","b":1}`, `{"a":"y","b":2}`, `{"a":"z","b":3}`}},
		"a quote closed later":     {"a,b\n1,\"x\n2,y\n3,\"z\"\n", []string{`{"a":1,"b":"\"x"}`, `{"a":2,"b":"y"}`, `{"a":3,"b":"z"}`}},
		"a quote in the header":    {"a,\"b\n1,\"x\"\n", []string{`{"a":1,"\"b":"x"}`}},
		"CRLF twice":               {"\"a\",\"b\"\r\r\n\"x\",\"\"\r\r\n", []string{`{"\"a\"":"\"x\"","\"b\"":"\"\"\r"}`}},
		"CRLF twice, empty cells":  {"a,b\r\r\n1,\"\"\r\r\n2,\"\"\r\r\n", []string{`{"a":1,"b":"\"\"\r"}`, `{"a":2,"b":"\"\"\r"}`}},
		"only titles":              {"x,,\ny,,\n", []string{"! no row names the columns"}},
		"doubled, unnamed":         {"n,n,,\n1,2,,\n3,4,5,\n", []string{`{"n":1,"n_2":2}`, `{"n":3,"n_2":4,"column_3":5}`}},
		"short and long":           {"a,b,c\n1,2,3\n4,5\n6,7,8,9\n1,2,3,,\n", []string{`{"a":1,"b":2,"c":3}`, "! 3: the row has 2 cells, but the header has 3 columns", "! 4: the row has 4 cells, but the header has 3 columns", `{"a":1,"b":2,"c":3}`}},
		"what is no number":        {"a,b\n007,1e5\nNaN,+1\ninf,0x10\n", []string{`{"a":"007","b":"1e5"}`, `{"a":"NaN","b":"+1"}`, `{"a":"inf","b":"0x10"}`}},
		"another encoding":         {"a,b\nM\xfcller,1\nx,2\n", []string{"! 2: the byte 0xFC is not UTF-8: specify the file's encoding, for example --encoding windows-1252", `{"a":"x","b":2}`}},
		"one column":               {"a\n1\n2\n", []string{`{"a":1}`, `{"a":2}`}},
		"spaces":                   {"a, b\n1, 2\nx, \"y, z\"\n", []string{`{"a":1,"b":2}`, `{"a":"x","b":"y, z"}`}},
		"a header alone":           {"a,b\n", nil},
		"empty":                    {"", nil},
	} {
		if got, _ := all(t, "f.csv", c.text); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q\nwant %q", name, got, c.want)
		}
	}
}

// Each row yields a record, valid or not, with any mixture of quotes and line endings.
func TestNoRowVanishes(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	cells := []string{`x`, `"x"`, `""`, `"x,y"`}
	for range 2000 {
		text, rows := "a,b,c\n", 2+r.IntN(4)
		for range rows {
			text += "a," + cells[r.IntN(len(cells))] + "," + cells[r.IntN(len(cells))] + []string{"\n", "\r\n", "\r\r\n"}[r.IntN(3)]
		}
		if got, _ := all(t, "f.csv", text); len(got) != rows {
			t.Fatalf("%q: %q", text, got)
		}
	}
}

// proves I-5: a table survives a round trip through any dialect, whatever its cells contain.
func TestAnyTable(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	parts := []string{"a", "ü", " ", ",", ";", "\t", "|", "\"", "'", "\n", "x y", "5\"", "#"}
	for range 2000 {
		comma, width := []string{",", ";", "\t", "|"}[r.IntN(4)], 2+r.IntN(4)
		names := make([]string, width)
		for i := range names {
			names[i] = "column" + strconv.Itoa(i)
		}
		text, want := strings.Join(names, comma)+"\n", []string(nil)
		for range 3 + r.IntN(20) {
			cells, object := make([]string, width), make([]string, width)
			for i := range cells {
				cell := "z"
				for range r.IntN(4) {
					cell += parts[r.IntN(len(parts))]
				}
				cell += "z"
				b, err := json.Marshal(cell)
				if err != nil {
					t.Fatal(err)
				}
				object[i] = fmt.Sprintf("%q:%s", names[i], b)
				if cells[i] = cell; strings.ContainsAny(cell, comma+"\"\n") || r.IntN(3) == 0 {
					cells[i] = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
				}
			}
			text, want = text+strings.Join(cells, comma)+"\n", append(want, "{"+strings.Join(object, ",")+"}")
		}
		if got, _ := all(t, "f.csv", text); !slices.Equal(got, want) {
			t.Fatalf("%q:\n%q\nwant %q", text, got, want)
		}
	}
}

// proves I-5: JSON is accepted in its common layouts, and a malformed object does not affect the others.
func TestObjects(t *testing.T) {
	for name, c := range map[string]struct {
		text string
		want []string
	}{
		"lines":            {"{\"a\":1}\n\n{\"a\":2}", []string{`{"a":1}`, `{"a":2}`}},
		"a broken line":    {"{\"a\":1}\n{\"a\":\n{\"a\":3}\n{\"b\":4}", []string{`{"a":1}`, "! 2: invalid JSON: a: the JSON ends too early (offset 5)", `{"a":3}`, `{"b":4}`}},
		"a cut text":       {"{\"a\":\"x\"}\n{\"a\":\"y\n{\"a\":\"z\"}\n{\"a\":\"z\"}\n", []string{`{"a":"x"}`, "! 2: invalid JSON: a: the JSON ends too early (offset 7)", `{"a":"z"}`, `{"a":"z"}`}},
		"a key twice":      {"{\"a\":1}\n{\"a\":1,\"a\":2}\n{\"a\":3}", []string{`{"a":1}`, "! 2: invalid JSON: a: it is given twice (offset 7)", `{"a":3}`}},
		"a list":           {"[\n {\"a\":1},\n {\"a\":[2]}\n]\n", []string{`{"a":1}`, `{"a":[2]}`}},
		"indented":         {"{\n  \"a\": \"}\",\n  \"b\": {\"c\": 1}\n}\n{\n\"a\": 2}", []string{"{\n  \"a\": \"}\",\n  \"b\": {\"c\": 1}\n}", "{\n\"a\": 2}"}},
		"a tombstone":      {"{\"a\":1}\nnull\n", []string{`{"a":1}`, `null`}},
		"a wrapper":        {`{"Records":[{"a":1},{"a":2}],"more":{"x":[1]}}`, []string{`{"a":1}`, `{"a":2}`}},
		"an answer":        {"{\n\"total_count\": 2,\n\"jobs\": [\n{\"id\":1},\n{\"id\":2}\n]\n}\n", []string{`{"id":1}`, `{"id":2}`}},
		"no wrapper":       {`{"order":1,"events":[{"a":1}]}`, []string{`{"order":1,"events":[{"a":1}]}`}},
		"numbers":          {"{\"a\":1}\n{\"a\":1}\n5\n", []string{`{"a":1}`, `{"a":1}`, "! 3: it is not a JSON object"}},
		"separators":       {"\x1e{\"a\":1}\n\x1e{\"a\":2}\n", []string{`{"a":1}`, `{"a":2}`}},
		"deep":             {strings.Repeat(`{"a":`, 20_000) + "1" + strings.Repeat("}", 20_000), []string{"! 1: invalid JSON: it is nested too deeply (offset 320)"}},
		"a cut first line": {"{\"a\":\n{\"a\":2}\n", []string{"! 1: invalid JSON: a: the JSON ends too early (offset 5)", `{"a":2}`}},
		"lines of a list": {"[\n{\"a\":1},\n{\n\"a\":1,\"a\":2},\n5,\n{\"a\" 1}]", []string{`{"a":1}`, "! 3: invalid JSON: a: it is given twice (offset 8)",
			"! 5: it is not a JSON object", "! line 6: invalid JSON: invalid character '1' after object name (expecting ':')"}},
		"a wrapper on each line": {"{\"jobs\":[{\"a\":1}]}\n{\"jobs\":[1]}\n{\"jobs\":[{\"a\":2}]}\n", []string{`{"a":1}`, `{"jobs":[1]}`, `{"a":2}`}},
	} {
		if got, _ := all(t, "f.json", c.text); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q\nwant %q", name, got, c.want)
		}
	}
}

// proves I-5: event logs, system logs and OpenTelemetry's files become objects.
func TestLogs(t *testing.T) {
	const log = `<?xml version="1.0" encoding="UTF-8"?><log xes.version="1.0"><string key="concept:name" value="x"/><trace><string key="concept:name" value="7"/><event><string key="concept:name" value="pay"/>
		<date key="time:timestamp" value="2026-01-31T14:05:00+01:00"/><int key="cost" value="5"/></event><event><string key="org:resource" value="ann"/></event></trace></log>`
	const otel = `{"resourceLogs":[{"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}]},"scopeLogs":[{"scope":{"name":"s"},"logRecords":[{"timeUnixNano":"1767189906000000000","severityText":"INFO","body":{"stringValue":"hi"},"attributes":[{"key":"n","value":{"intValue":"5"}}]}]}]}]}`
	for name, c := range map[string]struct{ file, text, format, want string }{
		"XES":           {"orders.xes", log, records.XES, `{"attrs":{"cost":5},"correlation_id":"7","entity_id":"process:orders","event_type":"process.step","tags":{"step":"pay"},"ts":"2026-01-31T14:05:00+01:00"}`},
		"syslog":        {"syslog", "Dec 31 14:05:06 lab-1 cron[12]: ran a job\n", records.Syslog, `{"app":"cron","host":"lab-1","message":"ran a job","pid":"12","ts":"2025-12-31 14:05:06"}`},
		"syslog, newer": {"syslog", "2025-12-31T14:05:06.123+01:00 lab-1 kernel: x\n", records.Syslog, `{"app":"kernel","host":"lab-1","message":"x","ts":"2025-12-31T14:05:06.123+01:00"}`},
		"RFC 5424":      {"a", "<34>1 2025-12-31T14:05:06Z lab-1 su 5 ID47 - 'su root' failed\n", records.Syslog, `{"app":"su","facility":4,"host":"lab-1","message":"'su root' failed","msgid":"ID47","pid":"5","severity":2,"ts":"2025-12-31T14:05:06Z"}`},
		"OpenTelemetry": {"logs.json", otel, records.JSON, `{"attributes":{"n":5},"body":"hi","eventName":"","resource":{"service.name":"shop"},"scope":"s","severityText":"INFO","spanId":"","timeUnixNano":"1767189906000000000","traceId":""}`},
	} {
		got, r := all(t, c.file, c.text)
		if len(got) == 0 || got[0] != c.want || r.Format != c.format {
			t.Errorf("%s: %q\nwant %q", name, got, c.want)
		}
	}
	if got, _ := all(t, "x.xes", "<html></html>"); !strings.Contains(got[0], "not an XES event log") {
		t.Error(got)
	}
}

// proves I-5: oversized input is rejected or truncated without being held in memory.
func TestLimits(t *testing.T) {
	testenv.Integration(t)
	cell := strings.Repeat("x", 100<<20)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for name, c := range map[string]struct{ file, text, says string }{
		"a cell":     {"f.csv", "a,b\n1," + cell + "\n2,3\n", "! 2: the line has more than 8388608 bytes"},
		"an object":  {"f.json", "{\"a\":1}\n{\"a\":\"" + cell + "\"}\n{\"a\":2}\n", "! 2: the object has more than 8388608 bytes"},
		"columns":    {"f.csv", strings.Repeat("a,", 100_000) + "\n1\n", "! the table has 100001 columns, at most 10000 are allowed"},
		"no line":    {"f.csv", cell, "! line 1 has more"},
		"deep lists": {"f.json", "{\"a\":1}\n" + strings.Repeat("[", 20_000) + "\n{\"a\":2}\n", ""},
	} {
		got, _ := all(t, c.file, c.text)
		if c.says != "" && !slices.ContainsFunc(got, func(s string) bool { return strings.HasPrefix(s, c.says) }) {
			t.Errorf("%s: %.200q", name, got)
		}
		if strings.HasSuffix(c.text, "3\n") && got[len(got)-1] != `{"a":2,"b":3}` {
			t.Errorf("%s: what follows is %.100q", name, got)
		}
	}
	runtime.ReadMemStats(&after)
	if grown := after.TotalAlloc - before.TotalAlloc; grown > 1<<30 {
		t.Errorf("it took %d MiB", grown>>20)
	}
}

// proves I-5: Equals.Next returns the number of identical items seen before, in a file of any length.
func TestEquals(t *testing.T) {
	var e records.Equals
	for i := range 20_000 {
		if n := e.Next(fmt.Appendf(nil, "%d", i%5000)); n != i/5000 {
			t.Fatalf("item %d is the next of %d", i, n)
		}
	}
}

func FuzzReader(f *testing.F) {
	f.Add("f.csv", "a;b\n\"x\n;\"\"y\";1,5\n")
	f.Add("f.json", "{\"Records\":[{\"a\":\"\\\\\"}]}\n[null,{")
	f.Add("f.xes", "<log><trace><event><string key='a'/></event></trace>")
	f.Add("log", "Dec 31 14:05:06 a b: c\n<1>1 - - - - - - x")
	f.Fuzz(func(t *testing.T, name, text string) {
		if got, _ := all(t, name, text); len(got) > len(text)+2 {
			t.Errorf("%d records of %d bytes", len(got), len(text))
		}
	})
}

func BenchmarkTable(b *testing.B) {
	text := "order_id,status,date,amount\n" + strings.Repeat("1234,packed,2026-01-31T17:00:00Z,12.50\n", 10_000)
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		all(b, "f.csv", text)
	}
}
