package repocheck

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// This file enforces the rules of docs/development/architecture.md and CONTRIBUTING.md that can be checked
// automatically. Each violation is reported with its file, line and rule.

const modulePath = "github.com/entropy-fabric/entropy"

// owners maps each heavy dependency to the directories that may import it.
var owners = map[string][]string{
	"filippo.io/age":                      {"persistence/backup"},
	"github.com/minio":                    {"cluster/executor/builtin/s3", "internal/testing/seaweedtest", "persistence/backup"},
	"github.com/asynkron/protoactor-go":   {"actors/es"},
	"github.com/hashicorp/memberlist":     {"cluster"},
	"github.com/betamos/zeroconf":         {"cluster/discovery"},
	"github.com/nats-io":                  {"cluster/bus", "cluster/executor"},
	"github.com/prometheus/client_golang": {"cluster/telemetry"},
	"github.com/ClickHouse":               {"persistence/ledger/clickhouse"},
	"github.com/ebitengine/purego":        {"persistence/ledger/clickhouse/chdbtest"}, // loads the ClickHouse engine for tests
	"github.com/mattn/go-sqlite3":         {"persistence"},
	"github.com/neo4j/neo4j-go-driver":    {"persistence/graphdb"},
	"github.com/wneessen/go-mail":         {"cluster/executor/builtin/notify"},
	"github.com/spf13":                    {"cmd"},
	"github.com/creack/pty":               {"internal/host/terminal"},
	"golang.org/x/term":                   {"internal/host/terminal"},
	"gonum.org/v1/gonum":                  {"actors/analyzer/stat"},
	"github.com/expr-lang/expr":           {"actors/analyzer/rule"},
}

// banned maps the imports that no package may use to the reason.
var banned = map[string]string{
	"github.com/asynkron/protoactor-go/remote":      "it is unauthenticated, and workers are not dialable; see actors/DESIGN.md",
	"github.com/asynkron/protoactor-go/cluster":     "membership is memberlist's, placement the scheduler's; see actors/DESIGN.md",
	"github.com/asynkron/protoactor-go/persistence": "its provider returns no error; see actors/DESIGN.md",
	"k8s.io": "the fabric runs without Kubernetes",
}

// strangers lists the layers that must not import each other. They communicate through interfaces that the consumer
// declares, and are wired together by fabric, cmd and the examples.
var strangers = []string{"actors", "cluster", "persistence"}

// wiring lists the directories that may import any package of the module. No other directory may import them.
var wiring = []string{"fabric", "cmd", "examples"}

// aboveLayers lists the directories under internal/ that may import actors, cluster or persistence.
var aboveLayers = []string{"internal/connect", "internal/failover", "internal/testing"}

// The internal packages that the root and api import.
const (
	belowRoot = "internal/retry internal/transport internal/format/compression internal/format/lossless " +
		"internal/format/childkey internal/format/jobnotes internal/joberror"
	belowAPI = "internal/format/fastjson internal/format/joblabel internal/format/lazyregexp internal/format/patch " +
		"internal/format/reasons internal/format/runnerid internal/format/sendactor internal/format/turnlog"
)

// apiPackages are the packages below api. Each imports only those before it.
var apiPackages = []string{"core", "jobs", "actions", "auth", "schedules", "analysis", "service"}

// impure is the only file under api/ that may use a clock and randomness. It needs both to generate identifiers.
const impure = "api/core/id.go"

// pureElsewhere matches the files outside api/ that must also be pure: they may use no clock, randomness or I/O.
var pureElsewhere = regexp.MustCompile(`^actors/(scheduler/planner/\w+|fleet/view\w*|analyzer/([a-z]+/)*\w+|action/policy\w*)\.go$|^internal/analysis/(peers|brake|incident)/\w+\.go$`)

// runs matches the exceptions to pureElsewhere: the impure files that drive the pure code in their package.
var runs = regexp.MustCompile(`^actors/analyzer/live/(watcher|relearn|start|config|query)\.go$`)

// The imports and time functions that a pure file must not use. Pure code takes the time as an argument and does no I/O.
var (
	impureImports = []string{"os", "os/exec", "os/signal", "syscall", "net", "net/http", "io/fs", "math/rand", "math/rand/v2",
		"crypto/rand", "log", "log/slog", "path/filepath", "database/sql", "runtime"}
	impureTime = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick"}
)

const (
	maxFuncLines = 70
	maxColumns   = 160 // a tab counts as one
)

// source is one Go file of the module.
type source struct {
	name      string // slash-separated, from the root
	dir       string // "." for the root
	text      string
	test      bool
	generated bool
	file      *ast.File
}

// tidy holds the parsed module and the violations found in it.
type tidy struct {
	fset    *token.FileSet
	sources []*source
	wrong   []string
}

func (y *tidy) report(pos token.Pos, format string, args ...any) {
	p := y.fset.Position(pos)
	y.wrong = append(y.wrong, fmt.Sprintf("%s:%d: %s", p.Filename, p.Line, fmt.Sprintf(format, args...)))
}

// parse reads the Go files below the current directory.
func (y *tidy) parse(t *testing.T) {
	t.Helper()
	testenv.SkipUnderRace(t)
	if parsed.sources != nil {
		y.fset, y.sources = parsed.fset, parsed.sources
		return
	}
	y.fset = token.NewFileSet()
	eachFile(t, func(name string, text string) {
		if path.Ext(name) != ".go" {
			return
		}
		f, err := parser.ParseFile(y.fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Errorf("%v", err)
			return
		}
		y.sources = append(y.sources, &source{name: name, dir: path.Dir(name), text: text, file: f,
			test: strings.HasSuffix(name, "_test.go"), generated: ast.IsGenerated(f)})
	})
	if len(y.sources) < 30 {
		t.Fatalf("only %d Go files were found: the rules are not being checked", len(y.sources))
	}
	if !t.Failed() {
		parsed = *y
	}
}

// parsed caches the parsed files across tests, which do not run in parallel.
var parsed tidy

// eachFile calls f for every source, documentation and configuration file, except in bin, testdata and node_modules.
func eachFile(t *testing.T, f func(name, text string)) {
	t.Helper()
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		hidden := strings.HasPrefix(d.Name(), ".") && !slices.Contains([]string{".", ".ci", ".github", ".golangci.yml", ".gitignore"}, d.Name())
		if d.IsDir() && (hidden || d.Name() == "bin" || d.Name() == "testdata" || d.Name() == "node_modules") {
			return filepath.SkipDir
		}
		text := slices.Contains([]string{".go", ".md", ".sh", ".yml", ".yaml", ".toml", ".service", ".sql", ".html", ".css", ".js", ""}, path.Ext(name))
		if d.IsDir() || hidden || !text || d.Name() == "LICENSE" {
			return nil
		}
		b, err := os.ReadFile(name)
		if err == nil {
			f(filepath.ToSlash(name), string(b))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (y *tidy) done(t *testing.T) {
	t.Helper()
	slices.Sort(y.wrong)
	for _, w := range y.wrong {
		t.Error(w)
	}
}

// proves that imports respect the layers of docs/development/architecture.md.
func TestLayers(t *testing.T) {
	y := new(tidy)
	y.parse(t)
	for _, s := range y.sources {
		if strings.HasPrefix(s.name, "bench/") {
			continue // a separate module, which imports this one like any other program
		}
		for _, imp := range s.file.Imports {
			p, err := strconv.Unquote(imp.Path.Value)
			if err != nil {
				t.Fatal(err)
			}
			y.checkImport(s, imp, p)
		}
	}
	y.done(t)
}

func (y *tidy) checkImport(s *source, imp *ast.ImportSpec, p string) {
	target, own := strings.CutPrefix(p, modulePath)
	target = strings.TrimPrefix(target, "/")
	external := strings.Contains(strings.Split(p, "/")[0], ".") && !own
	top, _, _ := strings.Cut(s.dir, "/")
	targetTop, _, _ := strings.Cut(target, "/")
	client := s.dir == "." || s.dir == "internal/transport"
	if !s.test {
		switch {
		case (client || top == "api" || isBelowAPI(s.dir)) && (external || own && targetTop != "api" && !isBelowAPI(target) && (!client || !slices.Contains(strings.Fields(belowRoot), target))):
			y.report(imp.Pos(), "the client and api import only api and the standard library (and %s; the client also %s), not %s", belowAPI, belowRoot, p)
		case own && top == "api" && slices.Index(apiPackages, path.Base(target)) > slices.Index(apiPackages, path.Base(s.dir)):
			y.report(imp.Pos(), "a package below api imports only those before it in %v", apiPackages)
		case own && slices.Contains(wiring, targetTop) && !slices.Contains(wiring, top):
			y.report(imp.Pos(), "nothing imports %s except fabric, cmd and examples", targetTop)
		case own && top == "internal" && slices.Contains(strangers, targetTop) && !slices.ContainsFunc(aboveLayers, func(f string) bool { return within(s.dir, f) }):
			y.report(imp.Pos(), "below internal, only %v import %s: move the package to the layer that uses it", aboveLayers, targetTop)
		case own && targetTop == "entropytest":
			y.report(imp.Pos(), "entropytest is for tests only")
		}
	}
	// The rule applies to tests too: otherwise the layers would not be independent.
	if own && slices.Contains(strangers, top) && slices.Contains(strangers, targetTop) && top != targetTop {
		y.report(imp.Pos(), "%s does not import %s: declare a small interface where it is used", top, targetTop)
	}
	if !external {
		return
	}
	for dep, why := range banned {
		if within(p, dep) {
			y.report(imp.Pos(), "%s is not used here: %s", p, why)
		}
	}
	for dep, folders := range owners {
		if within(p, dep) && !slices.ContainsFunc(folders, func(f string) bool { return within(s.dir, f) }) {
			y.report(imp.Pos(), "%s is imported only in %v", dep, folders)
		}
	}
}

func within(dir, folder string) bool { return dir == folder || strings.HasPrefix(dir, folder+"/") }

// proves that pure files use no clock, no randomness and no I/O.
func TestPureFiles(t *testing.T) {
	y := new(tidy)
	y.parse(t)
	for _, s := range y.sources {
		if s.test || !(within(s.dir, "api") && s.name != impure || pureElsewhere.MatchString(s.name) && !runs.MatchString(s.name)) {
			continue
		}
		for _, imp := range s.file.Imports {
			if p, _ := strconv.Unquote(imp.Path.Value); slices.Contains(impureImports, p) {
				y.report(imp.Pos(), "a pure file does not import %s", p)
			}
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				y.report(n.Pos(), "a pure file starts no goroutine")
			case *ast.SelectorExpr:
				if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && slices.Contains(impureTime, n.Sel.Name) {
					y.report(n.Pos(), "a pure file does not call time.%s: time is an argument", n.Sel.Name)
				}
			}
			return true
		})
	}
	y.done(t)
}

// proves that every package and every exported name is documented.
func TestDocumented(t *testing.T) {
	y := new(tidy)
	y.parse(t)
	documented, first := map[string]bool{}, map[string]*source{}
	for _, s := range y.sources {
		if s.test {
			continue
		}
		if first[s.dir] == nil {
			first[s.dir] = s
		}
		documented[s.dir] = documented[s.dir] || s.file.Doc != nil
		if s.generated {
			continue
		}
		for _, d := range s.file.Decls {
			y.checkDoc(d)
		}
	}
	for dir, s := range first {
		if !documented[dir] {
			y.report(s.file.Package, "package %s has no doc comment", s.file.Name.Name)
		}
	}
	y.done(t)
}

func (y *tidy) checkDoc(d ast.Decl) {
	switch d := d.(type) {
	case *ast.FuncDecl:
		if d.Doc == nil && d.Name.IsExported() && exportedReceiver(d) {
			y.report(d.Pos(), "%s has no doc comment", d.Name.Name)
		}
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			switch spec := spec.(type) {
			case *ast.TypeSpec:
				if spec.Name.IsExported() && spec.Doc == nil && d.Doc == nil {
					y.report(spec.Pos(), "%s has no doc comment", spec.Name.Name)
				}
			case *ast.ValueSpec:
				if spec.Names[0].IsExported() && spec.Doc == nil && spec.Comment == nil && d.Doc == nil {
					y.report(spec.Pos(), "%s has no doc comment", spec.Names[0].Name)
				}
			}
		}
	}
}

// exportedReceiver reports whether a function can be visible outside its package: it has no receiver, or one of an
// exported type.
func exportedReceiver(d *ast.FuncDecl) bool {
	if d.Recv == nil {
		return true
	}
	typ := d.Recv.List[0].Type
	for {
		switch x := typ.(type) {
		case *ast.StarExpr:
			typ = x.X
		case *ast.IndexExpr:
			typ = x.X
		case *ast.IndexListExpr:
			typ = x.X
		case *ast.Ident:
			return x.IsExported()
		default:
			return true
		}
	}
}

// proves that functions are short, and that tests do not sleep.
func TestSizeAndHabits(t *testing.T) {
	y := new(tidy)
	y.parse(t)
	for _, s := range y.sources {
		if s.generated {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				lines := y.fset.Position(n.End()).Line - y.fset.Position(n.Pos()).Line + 1
				if !s.test && lines > maxFuncLines {
					y.report(n.Pos(), "%s has %d lines, at most %d are allowed", n.Name.Name, lines, maxFuncLines)
				}
			}
			return true
		})
		if s.test {
			for _, pos := range sleeps(s.file) {
				y.report(pos, "a test does not sleep: wait on a signal, or poll with a deadline; see package await")
			}
		}
	}
	y.done(t)
}

// proves S-1: in the control plane, only package admission builds the Submit command, which creates a job
func TestOnlyAdmissionCreatesJobs(t *testing.T) {
	y := new(tidy)
	y.parse(t)
	for _, s := range y.sources {
		if s.test || slices.Contains([]string{"admission", "sim", "study", "healsim", "explore"}, s.file.Name.Name) { // all but admission are simulators
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if literal, ok := n.(*ast.CompositeLit); ok {
				if name, ok := literal.Type.(*ast.SelectorExpr); ok && name.Sel.Name == "Submit" {
					y.report(n.Pos(), "get this command from an admission.Ticket")
				}
			}
			return true
		})
	}
	y.done(t)
}

// sleeps returns where a file uses time.Sleep, or receives from time.After other than in a select
// with another case. A file that imports synctest may do the latter, because its time is virtual.
func sleeps(file *ast.File) (found []token.Pos) {
	isTime := func(e ast.Node, name string) bool {
		s, ok := e.(*ast.SelectorExpr)
		return ok && types.ExprString(s) == "time."+name
	}
	virtual := slices.ContainsFunc(file.Imports, func(i *ast.ImportSpec) bool { return i.Path.Value == `"testing/synctest"` })
	timeouts := map[ast.Node]bool{}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectStmt:
			for _, c := range n.Body.List {
				timeouts[c.(*ast.CommClause).Comm] = len(n.Body.List) > 1
			}
		case *ast.UnaryExpr:
			if call, ok := n.X.(*ast.CallExpr); ok && n.Op == token.ARROW && isTime(call.Fun, "After") && !virtual {
				found = append(found, n.Pos())
			}
		case *ast.SelectorExpr:
			if isTime(n, "Sleep") {
				found = append(found, n.Pos())
			}
		}
		return !timeouts[n]
	})
	return found
}

func TestSleepsAreFound(t *testing.T) {
	for body, want := range map[string]int{
		`func f() { time.Sleep(d) }`:                                  1,
		`func f() { <-time.After(d) }`:                                1,
		`func f() { select { case <-time.After(d): } }`:               1,
		`func f() { select { case <-c: <-time.After(d); default: } }`: 1,
		`func f() { select { case <-c: case <-time.After(d): } }`:     0,
		`func f() { limit := time.After(d); g(limit) }`:               0,
		`import "testing/synctest"; func f() { <-time.After(d) }`:     0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; "+body, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(sleeps(file)); got != want {
			t.Errorf("%s: %d sleeps, want %d", body, got, want)
		}
	}
}

// The banned words are built by concatenation, so that this file passes its own check.
var (
	unfinished = regexp.MustCompile(`\b(` + "TO" + `DO|` + "FIX" + `ME|` + "X" + `XX)\b`)
	local      = regexp.MustCompile("(^|[\\s\"'`(=:])/(" + "wo" + `rk|` + "ro" + `ot)/\S`)
	registry   = regexp.MustCompile("proxy" + `\.golang\.org|` + "registry" + `\.npmjs\.org|` + "py" + `pi\.org`)
	british    = regexp.MustCompile(`\b[Cc]anc` + `ell(ed|ing)\b`)

	// Any line that matches one of the patterns contains one of these fragments, which are much faster to search for.
	fragments = []string{"TO", "FIX", "XX", "/wo", "/ro", ".org", "ancell"}
)

// proves that nothing is left unfinished, and that nothing depends on the
// machine it was written on.
func TestWords(t *testing.T) {
	testenv.SkipUnderRace(t)
	eachFile(t, func(name, text string) {
		for i, line := range strings.Split(text, "\n") {
			switch {
			case !slices.ContainsFunc(fragments, func(s string) bool { return strings.Contains(line, s) }):
			case unfinished.MatchString(line):
				t.Errorf("%s:%d: %s: finish it, or open an issue", name, i+1, unfinished.FindString(line))
			case local.MatchString(line):
				t.Errorf("%s:%d: a path of one machine:%s", name, i+1, local.FindString(line))
			case registry.MatchString(line):
				t.Errorf("%s:%d: %s: leave the choice of registry to the reader's settings", name, i+1, registry.FindString(line))
			case british.MatchString(line) && path.Ext(name) == ".go":
				t.Errorf("%s:%d: %s: canceled and canceling have one l here", name, i+1, british.FindString(line))
			}
		}
	})
}

// proves that no line of source is too long to read. Lines of raw strings are exempt: their
// breaks are part of a help text or a query.
func TestLineLength(t *testing.T) {
	y := new(tidy)
	y.parse(t)
	for _, s := range y.sources {
		if s.test || s.generated {
			continue
		}
		file, raw := y.fset.File(s.file.Pos()), map[int]bool{}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if lit, ok := n.(*ast.BasicLit); ok && strings.Contains(lit.Value, "\n") {
				for line := file.Line(lit.Pos()); line <= file.Line(lit.End()); line++ {
					raw[line] = true
				}
			}
			return true
		})
		for i, line := range strings.Split(s.text, "\n") {
			if n := utf8.RuneCountInString(line); n > maxColumns && !raw[i+1] {
				y.report(file.LineStart(i+1), "the line has %d columns, at most %d are allowed", n, maxColumns)
			}
		}
	}
	y.done(t)
}

func isBelowAPI(dir string) bool { return slices.Contains(strings.Fields(belowAPI), dir) }
