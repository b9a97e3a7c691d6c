package repocheck

import (
	"go/ast"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// foreignTexts lists the texts of other programs that a file may look for. A part of each is enough.
var foreignTexts = map[string][]string{
	"actors/analyzer/rule/env.go":                 {"unknown name"},
	"actors/worker/device/nvidia.go":              {"not a valid field", "[GPU "},
	"actors/worker/internal/jobenv/images.go":     {"no such container"},
	"internal/files/snapshot/walk.go":             {"SQLite format"},
	"clients/python/entropy_fabric/listing.py":    {"SQLite format"},
	"clients/python/entropy_fabric/nats.py":       {"permissions violation"},
	"cluster/bus/fit.go":                          {"insufficient storage"},
	"cluster/executor/link.go":                    {"permissions violation"},
	"cmd/entropy/help_flags.go":                   {"entropy "}, // our own, but names of commands
	"cmd/entropy/internal/activeenv/activeenv.go": {"uv run"},
	"fabric/internal/orders/catalog.go":           {"validating root"},
	"internal/files/collect/match.go":             {"too many links"},
	"internal/format/yamlfile/yamlfile.go":        {"yaml: "},
	"internal/transport/errors.go":                {"HTTPS server", "HTTPS client"},
	"internal/format/lossless/lossless.go":        {"json: unknown field"},
	"persistence/graphdb/sink.go":                 {"commit"},
}

// mayMatch selects the code that may look for any text: the files of released texts, and the code that checks the product.
var mayMatch = regexp.MustCompile(`^(internal/(format/reasons|testing|tools)|entropytest|cluster/executor/executortest|actors/sim)/|/reasons\.(py|ts)$`)

var (
	// A sentence has two words in a row. In a message, one word is enough.
	twoWords = regexp.MustCompile(`[a-z]{2}[,:;]? [a-z]{2}`)
	oneWord  = regexp.MustCompile(`[A-Za-z]{3}`)
	message  = regexp.MustCompile(`(?i)\b(message|hint|note|fix|summary|stderr|error\(\))("])?$`)

	// goSearch matches the functions whose second argument is a text to look for, and goPattern those whose first is.
	goSearch  = regexp.MustCompile(`^(strings|bytes)\.(Contains|(Has|Cut|Trim)(Pre|Suf)fix|Cut|(Last)?Index|Replace(All)?|SplitN?|EqualFold)$|^slices\.(Contains|Index)$`)
	goPattern = regexp.MustCompile(`^(regexp\.(Must)?Compile|regexp\.Match(String)?|lazyregexp\.New)$`)
)

// scriptSearches match a search in a line of Python or TypeScript.
var scriptSearches = func() (all []*regexp.Regexp) {
	parts := strings.NewReplacer("TEXT", `[rbf]{0,2}(?P<text>"[^"]*"|'[^']*'|`+"`[^`]*`"+`|/[^/ >][^/]*/)`, "SUBJECT", `(?P<subject>[\w.]+(?:\["\w+"])?)`)
	for _, expr := range []string{
		`(?:^|[ (])TEXT (?:not )?in SUBJECT`,
		`SUBJECT?[)?!]*\.(?:(?:starts|ends)[wW]ith|remove(?:pre|suf)fix|r?partition|r?find|includes|indexOf|replace(?:All)?|split|match)\(+TEXT`,
		`SUBJECT?\)? [=!]==? TEXT`,
		`\b(?:case |re\.\w+\()TEXT`,
		`[ (!]TEXT[a-z]*\.(?:test|exec)\(SUBJECT?`,
	} {
		all = append(all, regexp.MustCompile(parts.Replace(expr)))
	}
	return all
}()

func isSentence(subject, text string) bool {
	return twoWords.MatchString(text) || message.MatchString(subject) && oneWord.MatchString(text)
}

// proves that only the files of released texts look for Entropy's own sentences.
func TestNoMatchesOnOwnSentences(t *testing.T) {
	y, used := new(tidy), map[string]bool{}
	y.parse(t)
	check := func(name string, line int, subject, text string) {
		if mayMatch.MatchString(name) || !isSentence(subject, text) {
			return
		}
		if i := slices.IndexFunc(foreignTexts[name], func(part string) bool { return strings.Contains(text, part) }); i >= 0 {
			used[name+foreignTexts[name][i]] = true
			return
		}
		t.Errorf("%s:%d: looks for %s: use a code or a field, or name the text in internal/format/reasons, reasons.py or reasons.ts; "+
			"add another program's text to foreignTexts", name, line, text)
	}
	y.eachGoSearch(check)
	eachScriptSearch(t, check)
	for name, parts := range foreignTexts {
		for _, part := range parts {
			if !used[name+part] {
				t.Errorf("%s no longer looks for %q: remove it from foreignTexts", name, part)
			}
		}
	}
}

// eachGoSearch calls f for each literal that code outside tests looks for, or compares with. A named constant is allowed,
// because the writer can share it.
func (y *tidy) eachGoSearch(f func(name string, line int, subject, text string)) {
	for _, s := range y.sources {
		if s.test {
			continue
		}
		found := func(subject ast.Expr, texts ...ast.Expr) {
			for _, e := range texts {
				if text := textOf(e); text != "" {
					f(s.name, y.fset.Position(e.Pos()).Line, types.ExprString(subject), text)
				}
			}
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.CallExpr:
				if fun := types.ExprString(n.Fun); goSearch.MatchString(fun) {
					found(n.Args[0], n.Args[1])
				} else if goPattern.MatchString(fun) {
					found(n.Fun, n.Args[0])
				}
			case *ast.BinaryExpr:
				if n.Op == token.EQL || n.Op == token.NEQ {
					found(n.X, n.Y)
				}
			case *ast.SwitchStmt:
				for _, c := range n.Body.List {
					if n.Tag != nil {
						found(n.Tag, c.(*ast.CaseClause).List...)
					}
				}
			}
			return true
		})
	}
}

// textOf joins the quoted strings that an expression is made of.
func textOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if e.Kind == token.STRING {
			return e.Value
		}
	case *ast.BinaryExpr:
		return textOf(e.X) + textOf(e.Y)
	case *ast.CallExpr:
		if fun := types.ExprString(e.Fun); fun == "[]byte" || fun == "fmt.Sprintf" {
			return textOf(e.Args[0])
		}
	}
	return ""
}

// eachScriptSearch is like eachGoSearch, for the Python client and the console.
func eachScriptSearch(t *testing.T, f func(name string, line int, subject, text string)) {
	t.Helper()
	for _, pattern := range []string{"clients/python/entropy_fabric/*.py", "cluster/dashboard/web/src/*.ts*"} {
		names, _ := filepath.Glob(pattern) // the pattern is valid
		if len(names) == 0 {
			t.Errorf("no file matches %s", pattern)
		}
		for _, name := range names {
			b, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			for i, line := range strings.Split(string(b), "\n") {
				searchesIn(line, func(subject, text string) { f(filepath.ToSlash(name), i+1, subject, text) })
			}
		}
	}
}

func searchesIn(line string, f func(subject, text string)) {
	for _, search := range scriptSearches {
		for _, m := range search.FindAllStringSubmatchIndex(line, -1) {
			f(string(search.ExpandString(nil, "$subject", line, m)), string(search.ExpandString(nil, "$text", line, m)))
		}
	}
}

func TestSearchesInScriptsAreFound(t *testing.T) {
	for line, want := range map[string]bool{
		`if "no such field" not in text:`:               true,
		`if "--max-queued" in error["hint"]:`:           true,
		`if e.message.startswith(("quota", "disk")):`:   true,
		`m = re.search(r"ran out of (\w+)", text)`:      true,
		`a.reason === "cut off" ? 1 : 2`:                true,
		`readable(w.reason).replace(/^no heartbeat/)`:   true,
		`if (/was lost$/i.test(text)) return;`:          true,
		`if "state" in info:`:                           false,
		`text.replace("\n", " and then ")`:              false,
		`raise InvalidRequest("it is not in the list")`: false,
	} {
		got := false
		searchesIn(line, func(subject, text string) { got = got || isSentence(subject, text) })
		if got != want {
			t.Errorf("%s: found is %v", line, got)
		}
	}
}
