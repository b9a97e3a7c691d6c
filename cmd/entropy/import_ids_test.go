package main

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// proves I-5: records keep their IDs. Ledgers hold these, so a change would import old files a second time.
func TestImportKeepsIDs(t *testing.T) {
	for _, c := range []struct{ name, content, ids string }{
		{"plain.csv", "time,note,n\n2025-01-01T02:00:00Z,\"<a> \"\"b\"\" ü\",12.50\n2025-01-01T02:00:00Z,5\" pipe,007\n2025-01-01T02:00:00Z,5\" pipe,007\n", "13a0b21d0630 058ca62f58b3 873b68e40b5e"},
		{"windows.csv", "\ufefftime,note\r\n2025-01-01T02:00:00Z,\"two\r\nlines\"\r\n2025-01-01T02:00:00Z,x\r\r\n", "3a7d4d176f75 b5d4a9ad627f"},
		{"twice.csv", "time,n\r\r\n2025-01-01T02:00:00Z,\"x\"\r\r\n2025-01-02T02:00:00Z,\"\"\r\r\n", "69f51801a871 e662bc5bf5ff"},
		{"german.csv", "Sales;;\ntime;amount;note\n2025-01-01T02:00:00Z;1.234,56;\n", "d9dda5b78f50"},
		{"padded.tsv", "time\ttook_s\tcommand\n2025-01-01T02:00:00Z\t     2.005\t\"my prog\" x\n", "c9e706f6e973"},
		{"spaces.csv", "time,a,b,c\n2025-01-01T02:00:00Z,  1,\"x\" ,y\n2025-01-01T02:00:00Z,  1, \"x,y\",z\n", "6b3a4c3588bf c9b6f6bbd3cc"},
		{"lines.jsonl", "{\"time\": \"2025-01-01T02:00:00Z\", \"took_s\": \"1.5\"} \r\n{\"time\":\"2025-01-01T02:00:00Z\",\"a\":[1]},\n", "a7f4e29fa5af 63b008dc8919"},
		{"indented.json", "[\r\n  {\r\n    \"time\": \"2025-01-01T02:00:00Z\"\r\n  }\r\n]\r\n", "138b89bdf20e"},
		{"wrapped.json", "{\"count\":1,\"events\":[ {\"time\": \"2025-01-01T02:00:00Z\"} ]}", "a98fa9aaac0b"},
	} {
		b, _, file := importBench(t, c.content, c.name)
		var look struct{ Events []entropy.Event }
		if b.run("import", "--look", "--time", "time", "-o", "json", file); json.Unmarshal(b.stdout.Bytes(), &look) != nil {
			t.Fatalf("%s: %s", c.name, b.stderr.String())
		}
		var ids []string
		for _, e := range look.Events {
			ids = append(ids, strings.TrimPrefix(e.ID, "item-")[:12])
		}
		if got := strings.Join(ids, " "); got != c.ids {
			t.Errorf("%s: got %s, want %s", c.name, got, c.ids)
		}
	}
}

// usedInbox has one earlier import, of the source "runs".
type usedInbox struct {
	*inbox

	columns []string
	mapping map[string]string
}

func (u usedInbox) Imports(context.Context, int64) ([]analysis.Import, error) {
	return []analysis.Import{{ID: 7, Events: 1, Source: "runs", Columns: u.columns, Mapping: u.mapping}}, nil
}

func (usedInbox) Ledger(context.Context, entropy.LedgerFilter) (analysis.LedgerPage, error) {
	return analysis.LedgerPage{}, nil
}

func (u usedInbox) dial(entropy.ClientConfig) (cli.Client, error) { return u, nil }

// If an import took a table's first row for its header, the rows get new IDs, so the table can only replace that import.
func TestImportOfAMisreadTable(t *testing.T) {
	b, in, file := importBench(t, "2025-01-01,ok\n2025-01-02,ok\n", "runs.csv")
	b.app.Dial = usedInbox{in, []string{"2025-01-01", "ok"}, nil}.dial
	if code := b.run("import", "--time", "column_1", file); code != exitUsage || len(in.calls) > 0 || !strings.Contains(b.stderr.String(), "--replace 7") {
		t.Errorf("exit %d after %d requests: %s", code, len(in.calls), b.stderr.String())
	}
	if code := b.run("import", "--time", "column_1", "--replace", "7", file); code != exitOK || len(in.calls[0]) != 2 {
		t.Errorf("exit %d: %s", code, b.stderr.String())
	}
}

// A source inherits only a unit that the user or the column's name has stated.
func TestImportInheritsNoGuessedUnit(t *testing.T) {
	b, in, file := importBench(t, "time,elapsed\n2025-01-01T02:00:00Z,1172\n", "runs.csv")
	b.app.Dial = usedInbox{in, []string{"elapsed", "time"}, map[string]string{"time": "time", "duration": "elapsed"}}.dial
	code := b.run("import", "--entity", "none", file)
	for _, want := range []string{"earlier imports read it as seconds", "--replace ID", "runs.csv --duration-unit UNIT\n"} {
		if code != exitUsage || len(in.calls) > 0 || !strings.Contains(b.stderr.String(), want) {
			t.Errorf("exit %d after %d requests, want %q: %s", code, len(in.calls), want, b.stderr.String())
		}
	}
	if code := b.run("import", file, "--duration-unit", "ms"); code != exitOK || !strings.Contains(b.stderr.String(), "elapsed (in milliseconds)") {
		t.Errorf("exit %d: %s", code, b.stderr.String())
	}
}

// A header that is not UTF-8 is refused, unless it was imported that way.
func TestImportOfAnUndecodedHeader(t *testing.T) {
	b, in, file := importBench(t, "time,W\xe4hrung\n2025-01-01T02:00:00Z,EUR\n", "runs.csv")
	if code := b.run("import", "--time", "time", file); code != exitUsage || !strings.Contains(b.stderr.String(), "runs.csv --encoding windows-1252") {
		t.Errorf("exit %d: %s", code, b.stderr.String())
	}
	b.app.Dial = usedInbox{in, []string{"W\ufffdhrung", "time"}, nil}.dial
	if code := b.run("import", "--time", "time", file); code != exitOK {
		t.Errorf("exit %d: %s", code, b.stderr.String())
	}
}
