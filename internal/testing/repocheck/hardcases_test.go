package repocheck

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// namedTests returns the rows of a page's tables, keyed by their first cell. It fails the test if the page mentions a
// test or script that does not exist.
func namedTests(t *testing.T, page string) (rows map[string][]string) {
	t.Helper()
	doc, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	var tests strings.Builder
	err = filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, "_test.go") {
			var b []byte
			b, err = os.ReadFile(path)
			tests.Write(b)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	rows = map[string][]string{}
	for line := range strings.Lines(string(doc)) {
		cells := strings.Split(line, "|")
		for _, m := range regexp.MustCompile("`(Test\\w+|[\\w/]*testdata/[^`]+\\.txt)`").FindAllStringSubmatch(line, -1) {
			name := m[1]
			if _, err := os.Stat(name); strings.HasSuffix(name, ".txt") && err != nil {
				t.Errorf("%s: %v", name, err)
			} else if !strings.HasSuffix(name, ".txt") && !strings.Contains(tests.String(), "func "+name+"(") {
				t.Errorf("%s: there is no test %s", page, name)
			}
			if len(cells) > 1 {
				id, _, _ := strings.Cut(strings.TrimSpace(cells[1]), " ")
				rows[id] = append(rows[id], name)
			}
		}
	}
	return rows
}

// proves that every test and script mentioned in internal/testing/hard-cases.md exists.
func TestHardCasesAreTested(t *testing.T) {
	rows := namedTests(t, "internal/testing/hard-cases.md")
	for _, h := range []string{"H-1", "H-2", "H-3", "H-4", "H-8", "H-9", "H-10", "H-11", "H-12", "H-13"} {
		if len(rows[h]) == 0 {
			t.Errorf("%s is not there, or names no test", h)
		}
	}
}

// proves S-5: each documented kind of misuse has an outcome and a test, and each documented guarantee has a test.
func TestMisuseIsTested(t *testing.T) {
	rows := namedTests(t, "internal/testing/misuse.md")
	for i := range 30 {
		if len(rows[fmt.Sprint(i+1)]) == 0 {
			t.Errorf("row %d is not there, or names no test", i+1)
		}
	}
	namedTests(t, "internal/testing/guarantees.md")
	promises := make(map[string]string) // by heading, the text in the manual followed by the text in the index
	for _, file := range []string{"docs/reference/guarantees.md", "internal/testing/guarantees.md"} {
		page, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, promise := range strings.Split(string(page), "\n### ")[1:] {
			name, rest, _ := strings.Cut(promise, "\n")
			promises[name] += rest
		}
	}
	for name, text := range promises {
		for _, says := range []string{"Kept", "Proved", "Broken"} {
			if strings.Count(text, "\n- **"+says+" by:** ") != 1 {
				t.Errorf("%s: it does not say once what it is %s by", name, strings.ToLower(says))
			}
		}
	}
}
