package main

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/analysiscmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// inbox is a fake control plane that accepts external events.
type inbox struct {
	cli.Client
	calls [][]json.RawMessage
	fails int // number of initial calls that fail
}

func (in *inbox) IngestFile(_ context.Context, r analysis.IngestRequest) ([]analysis.IngestResult, error) {
	items := slices.Clone(r.Items)
	if in.fails > 0 {
		in.fails--
		return nil, entropy.Errorf(entropy.CodeUnknown, "who knows")
	}
	if !r.DryRun {
		in.calls = append(in.calls, items)
	}
	results := make([]analysis.IngestResult, len(items))
	for i, item := range items {
		results[i].Status = entropy.IngestAccepted
		if item[0] != '{' {
			results[i] = analysis.IngestResult{Status: analysis.IngestDead, Reason: r.Wrong[i]}
		}
	}
	return results, nil
}

func (in *inbox) BeginImport(_ context.Context, spec analysis.ImportSpec) (analysis.Import, error) {
	return analysis.Import{ID: 1, ImportSpec: spec}, nil
}

func (in *inbox) FinishImport(context.Context, int64) (analysis.ImportChange, error) {
	return analysis.ImportChange{}, nil
}

func (in *inbox) Imports(context.Context, int64) ([]analysis.Import, error) { return nil, nil }

func importBench(t *testing.T, content, name string) (*bench, *inbox, string) {
	t.Helper()
	b, in := newBench(t), new(inbox)
	b.app.Dial = func(entropy.ClientConfig) (cli.Client, error) { return in, nil }
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return b, in, file
}

// proves E-1: CSV rows become JSON objects. Numeric cells become numbers, but codes that only look numeric stay strings.
func TestImportCSV(t *testing.T) {
	b, in, file := importBench(t, "\ufeffid,n,x,code,zip,none\n7,1,12.50,007,1e5,\n\"a,\"\"b\",-3,0.5,+1,0x10,\n", "f.csv")
	if code := b.run("import", file); code != exitOK {
		t.Fatal(code, b.stderr.String())
	}
	want := []string{`{"id":7,"n":1,"x":12.50,"code":"007","zip":"1e5","none":null}`, `{"id":"a,\"b","n":-3,"x":0.5,"code":"+1","zip":"0x10","none":null}`}
	if len(in.calls) != 1 || len(in.calls[0]) != 2 || string(in.calls[0][0]) != want[0] || string(in.calls[0][1]) != want[1] {
		t.Errorf("%s", in.calls)
	}
}

// proves E-1: lines are sent in batches and retried after an outage. A line that is not JSON is kept and does not
// affect other lines.
func TestImportLines(t *testing.T) {
	b, in, file := importBench(t, strings.Repeat("{\"a\":1}\n\n", 2500)+"rubbish \xff{\n", "f.jsonl")
	in.fails = 1
	if code := b.run("import", file); code != exitError {
		t.Errorf("exit %d with something not understood", code)
	}
	n := 0
	for _, call := range in.calls {
		n += len(call)
		if len(call) > entropy.MaxIngest {
			t.Errorf("%d items at once", len(call))
		}
	}
	if n != 2501 || len(in.calls) != 4 || !strings.Contains(b.stderr.String(), "1 × f.jsonl, line 5001: the byte 0xFF") || !strings.Contains(b.stdout.String(), "2500 accepted") || !strings.Contains(b.stdout.String(), "1 invalid") {
		t.Errorf("%d items in %d calls: %s", n, len(in.calls), b.stdout.String())
	}
}

// proves I-5: a malformed row is kept with its line number, and the other rows are imported. The import stops early if
// the first records are all invalid.
func TestImportBadInput(t *testing.T) {
	for name, c := range map[string]struct {
		file, content, out, err string
		code                    int
	}{
		"ragged":   {"f.csv", "a,b\n1\n2,3\n", "1 accepted", "f.csv, line 2: the row has 1 cells, but the header has 2 columns", exitError},
		"no quote": {"f.csv", "a,b\n\"x,1\n2,3\n", "2 accepted", "", exitOK},
		"unknown":  {"f.txt", "a", "", "--format", exitUsage},
		"nothing":  {"f.jsonl", strings.Repeat("[1]\n", 500), "", "the first 100 records are all invalid: it is not a JSON object", exitUsage},
		"column":   {"f.csv", "DATE,b\n2026-01-31,2", "", "did you mean DATE?", exitUsage},
		"format":   {"f.csv", "a,b\n1,2", "", "--times: unknown key", exitUsage},
	} {
		b, in, file := importBench(t, c.content, c.file)
		args := []string{"import", file}
		if name == "format" {
			args = append(args, "--times", "order=day")
		}
		if name == "column" {
			args = append(args, "--time", "date")
		}
		if code := b.run(args...); code != c.code || !strings.Contains(b.stdout.String(), c.out) || !strings.Contains(b.stderr.String(), c.err) {
			t.Errorf("%s: exit %d, %s%s", name, code, b.stdout.String(), b.stderr.String())
		}
		if name == "nothing" && len(in.calls) != 1 {
			t.Errorf("%d calls", len(in.calls))
		}
	}
	for content, want := range map[string]string{"rulez: []": ":1: rules has no key \"rulez\"; did you mean rules?", "rules:\n  - {name: x, machh: {}}": ":2: rules.rules[0] has no key \"machh\"", "rules: [{name: x}]": "match is empty"} {
		_, _, file := importBench(t, content, "rules.yaml")
		if _, err := analysiscmd.ReadImportRules(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", content, err)
		}
	}
}

// proves I-5: flags map a table's columns to event fields. Identical rows become separate events, which are
// deduplicated if the file is imported again.
func TestImportColumns(t *testing.T) {
	const content = "order;when;hour;state\n7;03/04/2025;14:05;packed\n7;03/04/2025;14:05;packed\n8;05/04/2025;09:00;sent\n"
	b, in, file := importBench(t, content, "orders.csv")
	args := []string{"import", "--time", "{when} {hour}", "--case", "order", "--step", "state", "--times", "first=day,zone=Europe/Berlin", file}
	for range 2 {
		if code := b.run(args...); code != exitOK {
			t.Fatal(code, b.stderr.String())
		}
	}
	var first, second entropy.Event
	for i, e := range []*entropy.Event{&first, &second} {
		if err := json.Unmarshal(in.calls[0][i], e); err != nil {
			t.Fatal(err)
		}
	}
	if first.TS.Format("2006-01-02T15:04Z07:00") != "2025-04-03T12:05Z" || first.CorrelationID != "order:7" || first.Step() != "packed" || first.ID == second.ID {
		t.Errorf("%+v", first)
	}
	if !slices.EqualFunc(in.calls[0], in.calls[1], func(x, y json.RawMessage) bool { return string(x) == string(y) }) {
		t.Error("the same file gives other events")
	}
}

// proves I-5: previewing a file reports its detected format and how to import it.
func TestImportLook(t *testing.T) {
	b, in, file := importBench(t, "Report of January\n\nhost;order_id;status;date\nlab-1;7;packed;31.01.2026 14:05\nlab-2;7;sent;31.01.2026 15:05\nlab-1;8;packed;31.01.2026 16:05\n", "orders.csv")
	if code := b.run("import", "--look", file); code != exitOK || len(in.calls) != 0 {
		t.Fatal(code, b.stderr.String())
	}
	out := b.stdout.String()
	for _, want := range []string{"a table, cells separated by semicolons, 1 lines before", "status", "step", "order:7", "2026-01-31T14:05:00Z", "entity_id: host:{host}", "entropy import --normalize orders.yaml"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is missing in:\n%s", want, out)
		}
	}
	rules := filepath.Join(t.TempDir(), "orders.yaml")
	if err := os.WriteFile(rules, []byte(out[strings.LastIndex(out, "\n\n")+2:]), 0o600); err != nil {
		t.Fatal(err)
	}
	if code := b.run("import", "--normalize", rules, file); code != exitOK || len(in.calls) != 1 || len(in.calls[0]) != 3 {
		t.Errorf("the rule as it is printed: exit %d, %s", code, b.stderr.String())
	}
	b, _, file = importBench(t, `{"__REALTIME_TIMESTAMP":"1767189906000000","_HOSTNAME":"lab-1","MESSAGE":"hi","SYSLOG_IDENTIFIER":"cron"}`, "j.json")
	if b.run("import", "--look", file); !strings.Contains(b.stdout.String(), "--normalize journald") {
		t.Error(b.stdout.String())
	}
}

// Nothing is imported from a file whose day and month would be swapped.
func TestImportChecksTheDateOrder(t *testing.T) {
	for _, c := range []struct{ ambiguous, clear, times, want string }{
		{"11.12.2025", "11.13.2025", "zone=UTC", "first=month"},
		{"11.12.2025", "11.13.2025", "format=%d.%m.%Y", "first=month"},
		{"11/12/2025", "11/13/2025", "first=day", "first=month"},
		{"12.11.2025", "13.11.2025", "first=month", "first=day"},
	} {
		b, in, file := importBench(t, "date,state\n"+c.ambiguous+",packed\n"+c.clear+",sent\n", "orders.csv")
		_, _, earlier := importBench(t, "date,state\n"+c.ambiguous+",received\n", "earlier.csv")
		code := b.run("import", "--time", "date", "--step", "state", "--times", c.times, earlier, file)
		if code == exitOK || len(in.calls) > 0 || !strings.Contains(b.stderr.String(), "--times "+c.want) {
			t.Fatalf("%+v: exit code %d after %d requests: %s", c, code, len(in.calls), b.stderr.String())
		}
		code = b.run("import", "--time", "date", "--step", "state", "--times", c.want, file)
		if code != exitOK || !strings.Contains(string(in.calls[0][0]), "2025-11-12T") {
			t.Errorf("%+v: exit code %d, records %s", c, code, in.calls)
		}
	}
}

func TestImportRulesWithTimes(t *testing.T) {
	_, _, rules := importBench(t, `rules: [{name: r, match: {state: "*"}, event_type: order.seen, entity_id: "order:1", ts: "{date}"}]`, "rules.yaml")
	b, in, file := importBench(t, "date,state\n11.12.2025,packed\n11.13.2025,sent\n", "orders.csv")
	if code := b.run("import", "--normalize", rules, file); code == exitOK || len(in.calls) > 0 || !strings.Contains(b.stderr.String(), "cannot have the day first") {
		t.Errorf("exit code %d after %d requests: %s", code, len(in.calls), b.stderr.String())
	}
	b.run("import", "--look", "--normalize", rules, "--times", "first=month", file)
	if out := b.stdout.String(); !strings.Contains(out, "2025-11-12") || !strings.Contains(out, rules+" --times first=month") {
		t.Errorf("the preview ignores --times:\n%s", out)
	}
}

func TestImportPrefersTheOrderOfARule(t *testing.T) {
	_, _, rules := importBench(t, `rules: [{name: r, match: {state: "*"}, event_type: order.seen, entity_id: "order:1", ts: date, times: {first: day}}]`, "rules.yaml")
	b, in, file := importBench(t, "date,state\n03/04/2025,packed\n", "orders.csv")
	if code := b.run("import", "--normalize", rules, "--times", "format=%m/%d/%Y", file); code != exitOK || !strings.Contains(string(in.calls[0][0]), "2025-04-03T") {
		t.Errorf("exit code %d, records %s", code, in.calls)
	}
}
