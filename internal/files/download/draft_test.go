package download

import (
	"errors"
	"os"
	"testing"

	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// A download that is given up leaves only a part that a later one can resume, and never replaces another download's part.
func TestGivenUpDraft(t *testing.T) {
	t.Parallel()
	sum := tree.Sum([]byte("whole"))
	for name, c := range map[string]struct {
		size                  int64
		arrived, other, stays string
	}{
		"a small file":   {size: LargeFile - 1, arrived: "some"},
		"an empty draft": {size: LargeFile},
		"a large file":   {size: LargeFile, arrived: "some", stays: "some"},
		"a second part":  {size: LargeFile, arrived: "some", other: "theirs", stays: "theirs"},
	} {
		root, err := os.OpenRoot(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		d := &Draft{want: &File{Name: "out", SHA256: sum, Size: c.size, Dir: "."}, dirs: &directories{root: root}, dir: root}
		d.name = d.sibling("")
		err = errors.Join(root.WriteFile("out", []byte("mine"), 0o600), root.WriteFile(d.name, []byte(c.arrived), 0o600))
		if c.other != "" {
			err = errors.Join(err, root.WriteFile(tree.PartName(sum), []byte(c.other), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		d.keep()
		part, _ := root.ReadFile(tree.PartName(sum))
		mine, _ := root.ReadFile("out")
		if left, _ := os.ReadDir(root.Name()); string(part) != c.stays || string(mine) != "mine" || len(left) != 1+min(1, len(c.stays)) {
			t.Errorf("%s: the part has %q, the user's file %q, and the directory %v", name, part, mine, left)
		}
		root.Close()
	}
}
