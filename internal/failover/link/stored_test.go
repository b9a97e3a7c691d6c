package link

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// proves P-4 (upgrades): the witness of each stored pair keeps its ID.
func TestReadsStoredWitness(t *testing.T) {
	archives, err := filepath.Glob("../../../fabric/testdata/stored/*/pair.tar.gz")
	if err != nil || len(archives) == 0 {
		t.Fatalf("no stored pair: %v", err)
	}
	for _, archive := range archives {
		stored, err := exec.Command("tar", "-xzOf", archive, "witness/"+WitnessFile).Output()
		if err != nil {
			t.Fatalf("%s: %v", archive, err)
		}
		file := filepath.Join(t.TempDir(), WitnessFile)
		if err := os.WriteFile(file, stored, 0o600); err != nil {
			t.Fatal(err)
		}
		if r, err := readWitnessRecord(file); err != nil || !bytes.Contains(stored, []byte(`"`+r.ID+`"`)) {
			t.Errorf("%s: the witness has the new ID %s: %v", archive, r.ID, err)
		}
	}
}
