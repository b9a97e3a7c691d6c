package tree

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestManifestRoundTrip(t *testing.T) {
	sum := Sum([]byte("ab"))
	m := &Manifest{Blobs: []Blob{{sum, 2}}, Entries: []Entry{
		{Kind: Dir, Path: "a b"},
		{Kind: File, Path: "a b/ é\t", Mode: 0o755, Size: 1, SHA256: sum, Offset: 1},
		{Kind: File, Path: "empty", Mode: 0o644, SHA256: Sum(nil), Blob: -1},
		{Kind: Link, Path: "link", Target: "/a b"},
	}}
	if got, err := Parse(m.Encode()); err != nil || !reflect.DeepEqual(got, m) {
		t.Fatalf("got %+v, %v; want %+v", got, err, m)
	}
}

func TestParseRefusesUnsafeTrees(t *testing.T) {
	sum := Sum(nil)
	blob, empty := "b "+sum+" 10\n", "f 644 0 "+sum+" -1 0 "
	for name, text := range map[string]string{
		"parent":          empty + "../x\n",
		"inner parent":    "d a\n" + empty + "a/../../x\n",
		"absolute":        empty + "/x\n",
		"dot":             "d .\n",
		"through a link":  "l a\x00/tmp\n" + empty + "a/x\n",
		"link, then dir":  "l a\x00/tmp\nd a\n",
		"dir, then link":  "d a\nl a\x00/tmp\n",
		"no parent":       empty + "a/x\n",
		"setuid":          "f 4755 0 " + sum + " -1 0 x\n",
		"unknown blob":    "f 644 1 " + sum + " 0 0 x\n",
		"beyond its blob": blob + "f 644 5 " + sum + " 0 6 x\n",
		"overflow":        blob + "f 644 5 " + sum + " 0 9223372036854775807 x\n",
		"huge pack":       "b " + sum + " 99999999\nf 644 5 " + sum + " 0 0 x\n",
		"blob as a path":  "b ../x 1\n",
		"truncated":       "d abc",
		"too many":        strings.Repeat("d a\n", 2*jobs.MaxTreeEntries+1),
	} {
		if _, err := Parse([]byte(header + text)); entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// Two valid trees are copied to the same place. The first has symlinks to the outside where the second has a directory
// and a file. The second copy must not write through those links.
func TestCopyWritesThroughNoLink(t *testing.T) {
	from, to, outside := t.TempDir(), t.TempDir(), t.TempDir()
	if err := os.MkdirAll(filepath.Join(from, "a", "b"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"a/b/x", "y"} {
		if err := os.WriteFile(filepath.Join(from, name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, entries := range [][]Entry{
		{{Kind: Link, Path: "a", Target: outside}, {Kind: Link, Path: "y", Target: outside + "/y"}},
		{{Kind: Dir, Path: "a"}, {Kind: Dir, Path: "a/b"}, {Kind: File, Path: "a/b/x"}, {Kind: Link, Path: "a/l", Target: "x"}, {Kind: File, Path: "y"}},
	} {
		if err := Copy(t.Context(), entries, from, to, 0o600, false); err != nil {
			t.Fatal(err)
		}
	}
	if list, err := os.ReadDir(outside); err != nil || len(list) > 0 {
		t.Errorf("written outside: %v, %v", list, err)
	}
}
