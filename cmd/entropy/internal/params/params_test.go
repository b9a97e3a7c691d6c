package params_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/params"
)

func TestValues(t *testing.T) {
	for list, want := range map[string]string{
		"007,1e-3,0.10": "[007 1e-3 0.10]", "-1..1,9": "[-1 0 1 9]", "08..12..2": "[08 10 12]", `64\,32,../a..b`: "[64,32 ../a..b]",
		"a, 1..2": "[a 1 2]", "a b\r\nc,\nd\n": "[a b c d]",
		"": "empty", "a,": "empty", "5..1": "must ascend", "1..5..0": "step", "0.1..0.5": "not a range", "1..9:2": "not a range",
		"1..10000": " 10000]", "0..10000": "more than 10000", "1..999999999999999999": "more than 10000",
	} {
		if got := fmt.Sprint(params.Values(list)); !strings.Contains(got, want) {
			t.Errorf("%q: got %.200s, want %s", list, got, want)
		}
	}
}

func TestReadCSV(t *testing.T) {
	const clean = "[{lr [0.10 1e-3]} {id [007 a b]}]"
	for text, want := range map[string]string{
		"lr,id\n0.10,007\n1e-3,a b":                                clean,
		"\ufefflr;id;\r\n0.10;007;\r\n1e-3;\"a b\";\r\n;;\r\n\r\n": clean,
		"sep=;\n\"lr\";\"id\"\n0.10;007\n1e-3;a b\n":               clean,
		"\n lr , id\n0.10 , 007\n \n1e-3, \"a b\"\n":               clean,
		"\xff\xfea\x00\t\x00b\x00\n\x00\t\x002\x00":                "[{a []} {b [2]}]",
		"a,b\n\" x,\n\"\"y\",\n":                                   "[{a [ x,\n\"y]} {b []}]",
		"batch size (MB)\n1\n":                                     "is the parameter {batch_size_MB}",
		"a;b\n0,1;2\n":                                             "line 2 has 0,1, with a decimal comma",
		"a;b\n\"0,1\";2\n":                                         "[{a [0,1]} {b [2]}]",
		"a\nmean\nsum\n":                                           "[{a [mean sum]}]",
		"a\n(none)\nx\n":                                           "[{a [(none) x]}]",
		"a,b\nx,1\nTotal,1\n":                                      `line 3 has "Total", like a row of totals`,
		"a,b\n,(ms)\nx,1\n":                                        `line 2 has the unit "(ms)"`,
		"Title\na;b\n1;2\n":                                        "no name in line 1",
		"a,b\n1\n":                                                 `line 2 has no cell for the column "b"`,
		"a,b\n1,2\na,b\n":                                          "line 3 repeats the header",
		"a.wav\nb.wav\n":                                           `"a.wav" looks like a file`,
		"in/a,x\nin/b,y\n":                                         `"in/a" looks like a file`,
		"learning.rate,km/h\n0.1,2\n":                              "[{learning_rate [0.1]} {km_h [2]}]",
		"1,2\n3,4\n":                                               "cannot name a parameter",
		"a,b\n1,\"2\n":                                             "line 2",
		"a,b\n":                                                    "at least one row of values",
		"a\n" + strings.Repeat("1\n", 10000):                       "1 1]}]",
		"a\n" + strings.Repeat("1\n", 10001):                       "more than 10000 rows",
	} {
		var got strings.Builder
		table, err := params.ReadCSV(strings.NewReader(text), func(format string, args ...any) { fmt.Fprintf(&got, format, args...) })
		if fmt.Fprint(&got, table, err); !strings.Contains(got.String(), want) {
			t.Errorf("%.80q: got %.200s, want %s", text, &got, want)
		}
	}
}

// The files are the output of pandas and R.
func TestReadCSVFromDataFrames(t *testing.T) {
	const clean = "[{lr [0.1 0.2]} {id [x a b]}]"
	for _, c := range []struct{ writer, text, table, message string }{
		{"to_csv", ",lr,id\n0,0.1,x\n1,0.2,a b\n", clean, `column 1 has no name, so its row labels, such as "0", are ignored`},
		{"tabs", "\tlr\tid\n0\t0.1\tx\n1\t0.2\ta b\n", clean, "column 1 has no name"},
		{"MultiIndex", ",,lr,id\nu,0,0.1,x\nu,1,0.2,a b\n", clean, "column 2 has no name"},
		{"partly named MultiIndex", "k,,lr,id\nu,0,0.1,x\n", "[]", "column 2, which has no name"},
		{"MultiIndex columns", ",lr\n,mean\nid,\na b,0.2\nx,0.1\n", "[]", "both lines look like headers"},
		{"totals", ",n\n0,1\nTotal,1\n", "[]", "like a row of totals"},
		{"Series", ",lr\n0,0.1\n1,0.2\n", "[{lr [0.1 0.2]}]", "column 1 has no name"},
		{"unnamed Series", ",0\n0,a\n1,b\n", "[]", "name the Series"},
		{"saved twice", ",Unnamed: 0,lr,id\n0,0,0.1,x\n1,1,0.2,a b\n", "[{Unnamed_0 [0 1]} " + clean[1:], "{Unnamed_0}"},
		{"header=False", "0,0.1,x\n1,0.2,a b\n", "[]", "if the file has no header"},
		{"write.csv", "'','lr','id'\n'1',0.1,'x'\n'2',0.2,'a b'\n", clean, "column 1 has no name"},
		{"write.csv2", "'';'lr';'id'\n'1';0,1;'x'\n'2';0,2;'a b'\n", "[]", "with decimal points"},
		{"write.table", "'lr' 'id'\n'1' 0.1 'x'\n", "[]", "line 1 separates its cells with spaces"},
		{"write.table of a vector", "'x'\n'1' 0.1\n", "[]", "line 2 separates its cells with spaces"},
		{"write.table with tabs", "'lr'\t'id'\n'1'\t0.1\t'x'\n", "[]", "write.csv instead of write.table"},
	} {
		var messages strings.Builder
		in := strings.NewReader(strings.ReplaceAll(c.text, "'", `"`))
		table, err := params.ReadCSV(in, func(format string, args ...any) { fmt.Fprintf(&messages, format, args...) })
		if err != nil {
			fmt.Fprint(&messages, err, entropy.AsError(err).Hint)
		}
		if fmt.Sprint(table) != c.table || !strings.Contains(messages.String(), c.message) {
			t.Errorf("%s: got %v and %q, want %s and %q", c.writer, table, &messages, c.table, c.message)
		}
	}
}

func TestRowsTimesGrid(t *testing.T) {
	two := func(name string) entropy.Param { return entropy.Param{Name: name, Values: []string{"0", "1"}} }
	array, err := params.Array([]entropy.Param{two("a"), two("b")}, []entropy.Param{two("c"), two("d")})
	const want = "[{a [0 0 0 0 1 1 1 1]} {b [0 0 0 0 1 1 1 1]} {c [0 0 1 1 0 0 1 1]} {d [0 1 0 1 0 1 0 1]}]"
	if err != nil || array.Len() != 8 || fmt.Sprint(array.Params) != want {
		t.Errorf("got %v, %v", array, err)
	}
	_, err = params.Array([]entropy.Param{two("a")}, []entropy.Param{{Name: "b", Values: make([]string, jobs.MaxArray)}})
	if entropy.ErrorCode(err) != entropy.CodeTooLarge {
		t.Errorf("twice the limit: %v", err)
	}
}
