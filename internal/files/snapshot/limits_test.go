package snapshot

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestIgnoreFilesAreLimited(t *testing.T) {
	file := filepath.Join(t.TempDir(), ".gitignore")
	for _, text := range []string{strings.Repeat("[!a]", maxRuleLength), strings.Repeat("a\n", maxIgnoreFile/2+1)} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := (rules{}).withFile(file, ""); !strings.Contains(fmt.Sprint(err), file+" exceeds") {
			t.Errorf("%.8q: %v", text, err)
		}
	}
}
