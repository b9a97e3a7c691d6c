package recipe

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func mustBuild(t *testing.T, r *Recipe, p project) Build {
	t.Helper()
	b, err := r.Build(p)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func plan(setup string, p project) (Build, error) {
	r, err := For(&entropy.Setup{Command: setup}, p)
	if err != nil {
		return Build{}, err
	}
	return r.Build(p)
}

// numbered repeats a format with the numbers from 0 to n-1.
func numbered(format string, n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

// planWith plans a setup that reads the given file.
func planWith(file, content string) error {
	p, setup := project{"requirements.txt": "-e ./sub", "sub/pyproject.toml": ""}, file
	if p[file] = content; strings.HasPrefix(file, "sub/") {
		setup = "requirements.txt"
	}
	_, err := plan(setup, p)
	return err
}

func TestLimitsNameTheFile(t *testing.T) {
	repeat, deep := strings.Repeat, strings.Repeat("[", 100_000)
	for name, c := range map[string]struct{ file, content, want string }{
		"size":           {"sub/pyproject.toml", "a=" + repeat(deep, 11), "1 MiB"},
		"arrays":         {"pyproject.toml", "a=" + deep, "100 levels"},
		"tables":         {"sub/hatch.toml", repeat("a={", 1000), "100 levels"},
		"quoted closers": {"pyproject.toml", "a=" + repeat(`["\"]", """]"""", '\', #]`+"\n", 200), "100 levels"},
		"dotted key":     {"pyproject.toml", repeat("a.", 100_000) + "a=1", "8 MiB"},
		"long table":     {"pyproject.toml", "[['" + deep + "']]\n" + numbered("k%d=1\n", 1000), "8 MiB"},
		"long array key": {"pyproject.toml", "'" + deep + "'=[" + repeat("1,\n", 1000) + "]", "8 MiB"},
		"lock":           {"uv.lock", "source = " + deep, "100 levels"},
		"YAML lists":     {"environment.yml", "dependencies: " + repeat("[", 200) + repeat("]", 200), "100 levels"},
		"alias cycle":    {"environment.yml", "dependencies: &a [*a]", "100 levels"},
		"aliases":        {"environment.yml", "a: &a '" + deep + "'\ndependencies: [pip: [" + repeat("*a,", 1000) + "]]", "8 MiB"},
		"equal keys":     {"environment.yml", repeat("a: 1\n", 5000), "8 MiB"},
	} {
		err := planWith(c.file, c.content)
		if text := fmt.Sprint(err); entropy.ErrorCode(err) != entropy.CodeInvalid || !strings.Contains(text, c.file) || !strings.Contains(text, c.want) {
			t.Errorf("%s: got %v, want the file and %q", name, err, c.want)
		}
	}
}

func TestWorkIsLimited(t *testing.T) {
	testenv.Integration(t)
	p := project{"requirements.txt": "-e .", "pyproject.toml": "project.license-files = [" + strings.Repeat("'*',", 10_000) + "]"}
	for name := range strings.FieldsSeq(numbered("%0200d ", 10_000)) {
		p[name] = ""
	}
	if _, err := plan("requirements.txt", p); !strings.Contains(fmt.Sprint(err), "million steps") {
		t.Errorf("patterns that each match every file: %v", err)
	}
	err := planWith(strings.Repeat("d", 4000)+"/requirements.txt", strings.Repeat("-r a\n", 70_000))
	if !strings.Contains(fmt.Sprint(err), "million steps") {
		t.Errorf("many includes: %v", err)
	}
	if err := planWith("sub/setup.py", strings.Repeat(`\"(`, 100_000)); err != nil { // a quadratic search would not finish
		t.Errorf("unclosed strings: %v", err)
	}
}

func TestLargeProjectsFitTheLimits(t *testing.T) {
	testenv.Integration(t)
	p := project{
		"pyproject.toml":   "[tool.uv.workspace]\nmembers = ['libs/*']\n[tool.ruff.per-file-ignores]\n" + numbered("'src/app/%d.py' = ['E501', '[[']\n", 5000),
		"uv.lock":          numbered("[[package]]\nsource = { registry = 'https://example.org' }\nwheels = ['%01000d']\n", 10_000),
		"requirements.txt": "-r requirements.txt\n-e libs/0\n" + numbered("a==1 \\\n --hash=sha256:%064d\n", 20_000),
	}
	for dir := range strings.FieldsSeq(numbered("libs/%d ", 200)) {
		p[dir+"/pyproject.toml"] = "[project]\nreadme = 'README.md'\ndependencies = [" + numbered("'dependency-%d>=1.0',\n", 200) + "]"
		for name := range strings.FieldsSeq(numbered(dir+"/src/app/module%d.py ", 500)) {
			p[name] = ""
		}
	}
	for _, setup := range []string{"uv.lock", "requirements.txt"} {
		if b, err := plan(setup, p); err != nil || !b.Packages {
			t.Errorf("%s: packages %t, error %v", setup, b.Packages, err)
		}
	}
}

func nesting(value any) (depth int) {
	list, _ := value.([]any)
	for _, item := range list {
		depth = max(depth, 1+nesting(item))
	}
	return depth
}

// FuzzProjectFiles checks that no content panics, and that no prefix hides deep nesting from measureTOML.
func FuzzProjectFiles(f *testing.F) {
	tokens := strings.Split(`"|"|'|'|"""|""""|'''|\|\"|#|[|]|{|}|,|.|=|a|a=|: |- |&a |*a|<<: |? |-r |-e .|source=|dependencies: |attr: |(|`+"\n|\r|\xff\xfe", "|")
	random := rand.New(rand.NewPCG(1, 2))
	for range testenv.Count(200, 50_000) {
		var text strings.Builder
		for range random.IntN(10) {
			text.WriteString(tokens[random.IntN(1+random.IntN(len(tokens)))])
		}
		f.Add(text.String())
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, file := range []string{"pyproject.toml", "uv.lock", "environment.yml", "requirements.txt", "sub/setup.py", "sub/setup.cfg"} {
			if err := planWith(file, text); err != nil && entropy.ErrorCode(err) != entropy.CodeInvalid {
				t.Errorf("%s: %v", file, err)
			}
		}
		var table map[string]any
		_, err := new(Budget).decodeTOML("a=["+text+","+strings.Repeat("[", 2*maxNesting)+strings.Repeat("]", 2*maxNesting+1), &table)
		if err == nil && nesting(table["a"]) > maxNesting {
			t.Errorf("%q hides the brackets after it", text)
		}
	})
}
