package clickhouse_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ClickHouse names a privilege after the first words of its statement (src/Access/Common/AccessType.h).
func TestTheDocumentedGrantsCoverTheMigrations(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	grant := regexp.MustCompile(`GRANT (.*) ON entropy\.\*`).FindStringSubmatch(read("../../../docs/analysis/ledger.md"))
	files, _ := filepath.Glob("schema/*.sql")
	if grant == nil || len(files) == 0 {
		t.Fatalf("found the grant %q and the migrations %q", grant, files)
	}
	if !strings.Contains(read("open.go"), grant[1]+`"`) {
		t.Errorf("the hint for denied access does not list %s", grant[1])
	}
	statements := regexp.MustCompile(`"[A-Z]+ [^"\n]*\{db\}`).FindAllString(read("open.go"), -1)
	for _, file := range files {
		statements = append(statements, strings.Split(regexp.MustCompile(`--.*`).ReplaceAllString(read(file), ""), ";")...)
	}
	for _, s := range statements {
		s = strings.Replace(strings.Trim(s, "\" \n"), "MATERIALIZED VIEW", "VIEW", 1)
		if s != "" && !slices.ContainsFunc(strings.Split(grant[1], ", "), func(privilege string) bool { return strings.HasPrefix(s, privilege+" ") }) {
			t.Errorf("no documented privilege allows: %.60s", s)
		}
	}
}
