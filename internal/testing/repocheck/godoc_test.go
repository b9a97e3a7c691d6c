package repocheck

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/format"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// mainTypeNames are the types that most users meet. go doc does not follow an alias, so TestAliases copies their
// definitions into the comments of their aliases.
var mainTypeNames = []string{"Service", "JobSpec", "RetryPolicy", "Dependency", "Submission", "ArraySpec", "Job", "Event",
	"JobFilter", "LogQuery", "Operation", "Error"}

// jobAliases maps the names in package job to the main types that they stand for.
var jobAliases = map[string]string{"Spec": "JobSpec", "Retry": "RetryPolicy", "Job": "Job"}

// mainType is the documentation of one of mainTypeNames.
type mainType struct {
	pkg, name  string
	doc        string
	definition string // "struct {...}" or "interface {...}", with comments
}

// mainTypes finds the main types below api. It fails the test if one of their fields has no comment.
func (y *tidy) mainTypes(t *testing.T) map[string]mainType {
	t.Helper()
	found := map[string]mainType{}
	for _, s := range y.sources {
		if s.test || !slices.Contains(apiPackages, strings.TrimPrefix(s.dir, "api/")) {
			continue
		}
		for _, d := range s.file.Decls {
			d, ok := d.(*ast.GenDecl)
			if !ok {
				continue
			}
			for _, spec := range d.Specs {
				if spec, ok := spec.(*ast.TypeSpec); ok && slices.Contains(mainTypeNames, spec.Name.Name) {
					y.checkFieldDocs(spec)
					found[spec.Name.Name] = mainType{pkg: s.file.Name.Name, name: spec.Name.Name, doc: cmp.Or(spec.Doc, d.Doc).Text(),
						definition: s.text[spec.Type.Pos()-s.file.FileStart : spec.End()-s.file.FileStart]}
				}
			}
		}
	}
	y.done(t)
	return found
}

func (y *tidy) checkFieldDocs(spec *ast.TypeSpec) {
	if s, ok := spec.Type.(*ast.StructType); ok {
		for _, field := range s.Fields.List {
			if field.Doc == nil && field.Comment == nil {
				y.report(field.Pos(), "every field of %s needs a comment, for go doc", spec.Name.Name)
			}
		}
	}
}

var (
	structTag = regexp.MustCompile("`json:[^`]*`")
	fieldType = regexp.MustCompile(`(?m)^(\t\w+ +(?:\*|\[\]|map\[\w+\])*)([A-Z]\w*)`) // up to a field's unqualified type name
	docLink   = regexp.MustCompile(`\[(\*?(?:\w+\.)?[A-Z][\w.]*)\]`)
)

// unlink removes the brackets of doc links.
func unlink(text string) string { return docLink.ReplaceAllString(text, "$1") }

// comment returns the doc comment for an alias of m. The qualifier is how the alias's package refers to the root's names.
func (m mainType) comment(alias, qualifier string, names spelling) string {
	definition := structTag.ReplaceAllString(unlink(names.unqualify(m.definition)), "")
	definition = "type " + alias + " " + fieldType.ReplaceAllStringFunc(definition, func(field string) string {
		parts := fieldType.FindStringSubmatch(field)
		return parts[1] + names.qualify(parts[2], m.pkg, qualifier)
	})
	aligned, err := format.Source([]byte(definition))
	if err != nil {
		panic(err) // the definition comes from a parsed file
	}
	text := fmt.Sprintf("%s\n\t%s\n\nFor the definition and any methods, see [%s/api/%s.%s]:\n\n\tgo doc api/%[4]s.%[5]s",
		alias+strings.TrimPrefix(unlink(names.unqualify(m.doc)), m.name), strings.ReplaceAll(string(aligned), "\n", "\n\t"), modulePath, m.pkg, m.name)
	return "// " + strings.ReplaceAll(text, "\n", "\n// ") + "\n"
}

// proves that go doc leads a user to the main types, their fields and their methods.
func TestGoDoc(t *testing.T) {
	testenv.SkipUnderRace(t)
	goDoc := func(args string) string {
		var stderr strings.Builder
		cmd := exec.Command("go", strings.Fields("doc "+args)...)
		cmd.Stderr = &stderr // go reports its downloads there
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("go doc %s: %v\n%s", args, err, &stderr)
		}
		return string(out)
	}
	firstScreen := strings.Join(strings.Split(goDoc("."), "\n")[:40], "\n")
	for _, name := range append([]string{"Client", "Handle"}, mainTypeNames...) {
		if !regexp.MustCompile(`[-,] ` + name + `[,:]`).MatchString(firstScreen) {
			t.Errorf("the first lines of go doc do not list %s:\n%s", name, firstScreen)
		}
	}
	for args, patterns := range map[string][]string{
		". JobSpec":        {`Command +\[\]string +// \w`, `RunTimeout +Duration +// \w`, `go doc api/jobs.JobSpec\n`},
		"./job Spec":       {`Command +\[\]string +// \w`, `After +\[\]entropy.Dependency +// \w`, `go doc api/jobs.JobSpec\n`},
		". Service":        {`// Cancel cancels`, `Cancel\(ctx context.Context, id JobID, op Operation\)`},
		"api/jobs.JobSpec": {`JobSpec\) Validate\(`},
	} {
		out := goDoc(args)
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(out) {
				t.Errorf("go doc %s does not match %s:\n%s", args, pattern, out)
			}
		}
	}
}
