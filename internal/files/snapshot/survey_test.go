package snapshot

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// dataProject returns a project with the given ignore files and data, and with secrets among the data.
func dataProject(t *testing.T, ignoreFiles map[string]string, data ...string) string {
	dir := t.TempDir()
	ignoreFiles[".gitignore"] = ".env\n*.pem\n" + ignoreFiles[".gitignore"] + "\ncredentials.json\n"
	write(t, dir, ignoreFiles)
	for _, name := range append(data, "data/.env", "data/set/.git/HEAD", "data/set/.git/config") {
		write(t, dir, map[string]string{name: "x"})
	}
	return dir
}

// shipData returns the files below data that a project ships, except ignore files, and its notes.
func shipData(t *testing.T, dir string) (s *Snapshot, files []string, notes string) {
	t.Helper()
	s, err := Project(t.Context(), dir, Options{Here: true})
	if err != nil {
		t.Fatal(err)
	}
	return s, slices.DeleteFunc(listed(s), func(name string) bool { return strings.HasSuffix(name, "ignore") }), strings.Join(s.Notes, "\n")
}

// answer returns the lines that ship the omissions with some of the wanted files, and leave the others.
func answer(s *Snapshot, wanted []string) (lines []string) {
	list, chosen := s.Omissions(1000, ""), map[*Omission]bool{}
	for _, o := range list {
		if slices.ContainsFunc(o.members, func(x *exclusion) bool {
			return x.Files > 0 && slices.ContainsFunc(wanted, func(name string) bool { return strings.HasPrefix(name+"/", x.path+"/") })
		}) {
			for _, needed := range append(o.Needs, o) {
				chosen[needed] = true
			}
		}
	}
	for _, o := range list {
		lines = append(lines, o.Lines(chosen[o], s.Dir, "")...)
	}
	return lines
}

// One answer ships the data and no secrets, however Git ignores them, and leaves nothing to ask.
func TestOneAnswerShipsDataAndNoSecrets(t *testing.T) {
	for _, c := range []struct{ root, nested, own, data, secrets, line string }{
		{root: "data/", data: "a.csv raw/b.csv set/c", secrets: "key.pem", line: "!/data/"},
		{root: "data/\n*.csv", data: "a.csv b.csv c.csv raw/b.csv", secrets: "key.pem", line: "!/data/**/*.csv"},
		{root: "data/*", data: "a.csv part-0 part-1 raw/b.csv", secrets: "raw/key.pem", line: "!/data/[!.]*"},
		{root: "data/*", data: "a.csv b.json c.json d.json", secrets: "credentials.json", line: "!/data/b.json"},
		{root: "data/*", own: "/data/big.bin", data: "a.bin b.bin c.bin", secrets: "big.bin", line: "!/data/a.bin"},
		{root: "data/*", own: "# stays: /data/big.bin", data: "a.bin b.bin c.bin", secrets: "big.bin", line: "!/data/a.bin"},
		{root: "data/*", data: "raw/a.csv raw/b.csv", secrets: "credentials.json", line: "!/data/raw/"},
		{root: "data/**", data: "a.csv raw/b.csv", line: "!/data/**/*.csv"},
		{nested: "*", data: "a.csv raw/b.csv", secrets: "raw/key.pem", line: "!/data/**/*.csv"},
		{root: "*.jpg", data: "cat/1.jpg cat/2.jpg dog/1.jpg dog/2.jpg", secrets: "dog/key.pem", line: "!/data/**/*.jpg"},
		{root: "*.csv", data: "a[1].csv", line: `!/data/a\[1].csv`},
	} {
		inData := func(names string) []string {
			return strings.Fields(regexp.MustCompile(`\S+`).ReplaceAllString(names, "data/$0"))
		}
		dir := dataProject(t, map[string]string{".gitignore": c.root, "data/.gitignore": c.nested, ownIgnoreFile: c.own}, inData(c.data+" "+c.secrets)...)
		s, _, _ := shipData(t, dir)
		want := inData(c.data)
		lines := answer(s, want)
		if err := AddLines(dir, lines); err != nil || !slices.Contains(lines, c.line) {
			t.Errorf("%+v: %q, %v", c, lines, err)
		}
		if after, got, notes := shipData(t, dir); !slices.Equal(got, want) || notes != "" || len(after.Omissions(1000, "")) > 0 || !after.Approved(want[0]) {
			t.Errorf("%+v: the lines %q ship %q, and leave %q: %s", c, lines, got, answer(after, nil), notes)
		}
		for _, file := range want {
			lines := s.LinesToShip(file)
			write(t, dir, map[string]string{ownIgnoreFile: c.own + "\n" + strings.Join(lines, "\n")})
			if _, got, _ := shipData(t, dir); !slices.Contains(got, file) || slices.ContainsFunc(got, func(f string) bool { return !slices.Contains(want, f) }) {
				t.Errorf("%+v: the lines %q for %s ship %q", c, lines, file, got)
			}
		}
	}
}

// A saved wildcard ships more of the same data, but not a later file that another rule ignores.
func TestAWildcardLiftsOneRule(t *testing.T) {
	dir, data := t.TempDir(), []string{"1.json", "2.json", "3.json", "4.json", "5.json"}
	write(t, dir, map[string]string{".gitignore": "credentials.json\n*.json\n", "1.json": "1", "2.json": "2", "3.json": "3", "4.json": "4"})
	s, _, _ := shipData(t, dir)
	if err := AddLines(dir, answer(s, data)); err != nil {
		t.Fatal(err)
	}
	write(t, dir, map[string]string{"5.json": "5", "credentials.json": "key"})
	s, got, _ := shipData(t, dir)
	if open := s.Omissions(10, ""); !slices.Equal(got, data) || len(open) != 1 || open[0].Path != "credentials.json" {
		t.Errorf("shipped %q, and asked about %v", got, open)
	}
}

// Git's rules still apply in a .git that is shipped whole, but not in the approved parts of the history.
func TestRulesInsideGit(t *testing.T) {
	for own, want := range map[string][]string{
		"!.git": {".git/HEAD", ".git/config"},
		strings.Join(historyLines("/.git/", ""), "\n"): {".git/HEAD", ".git/config", ".git/refs/tags/v1"},
	} {
		dir := t.TempDir()
		write(t, dir, map[string]string{".gitignore": "config\nlogs/\ntags\n", ownIgnoreFile: own,
			".git/HEAD": "x", ".git/config": "url = secret", ".git/logs/HEAD": "x", ".git/refs/tags/v1": "x"})
		s, got, _ := shipData(t, dir)
		if i := slices.IndexFunc(s.Entries(), func(e tree.Entry) bool { return e.Path == ".git/config" }); !slices.Equal(got, want) || !s.sources[i].generated {
			t.Errorf("%q ships %q", own, got)
		}
	}
}

// Tools' litter, empty directories and fetched results are no omissions, however many they are.
func TestOmissionsNameOnlyWhatMatters(t *testing.T) {
	dir := t.TempDir()
	files := map[string]string{".gitignore": "*.pyc\n__pycache__/\n.DS_Store\n.idea/\n*.log\nout/\nempty/\n.env\n", "a/__pycache__/a.pyc": "x", "b.pyc": "x",
		".DS_Store": "x", ".idea/x": "x", "empty/below/.gitignore": "", "1.log": "1", "2.log": "2", "3.log": "3", "4.log": "4", ".env": "K=v"}
	var fetched []string
	for i := range 30 {
		fetched = append(fetched, "out/"+strconv.Itoa(i))
		files[fetched[i]] = "x"
	}
	write(t, dir, files)
	s, err := Project(t.Context(), dir, Options{Here: true, Fetched: fetched, Edited: func(context.Context, string) bool { return false }})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, o := range s.Omissions(10, "") {
		got = append(got, fmt.Sprint(o.Name(path.Clean), " ", o.Files, " ", o.Keys))
	}
	if want := []string{"*.log 4 []", ".env 1 [.env]"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAddLines(t *testing.T) {
	for old, want := range map[string]string{"": "!/a\n", "b": "b\n!/a\n", "b\r\n": "b\r\n!/a\n", "\xff\xfeb\x00\n\x00": "b\n!/a\n"} {
		dir := t.TempDir()
		write(t, dir, map[string]string{ownIgnoreFile: old})
		err := AddLines(dir, []string{"!/a"})
		if got, _ := os.ReadFile(filepath.Join(dir, ownIgnoreFile)); err != nil || string(got) != want {
			t.Errorf("%q became %q: %v", old, got, err)
		}
	}
	dir, outside := t.TempDir(), filepath.Join(t.TempDir(), "profile")
	if err := os.Symlink(outside, filepath.Join(dir, ownIgnoreFile)); err != nil {
		t.Fatal(err)
	}
	if err := AddLines(dir, []string{"!/a"}); err == nil || exists(outside) {
		t.Errorf("a link that leaves the directory was followed: %v", err)
	}
}

func TestWildcardShipsNoSecrets(t *testing.T) {
	for own, want := range map[string][]string{
		"!/data/\n!/data/**":        {".entropyignore", ".gitignore", "data/a.csv"},
		"!data/\n!data/*":           {".entropyignore", ".gitignore", "data/a.csv"},
		"!/data/\n!*.pem\n!/data/*": {".entropyignore", ".gitignore", "data/a.csv", "data/a.pem"},
	} {
		dir := dataProject(t, map[string]string{".gitignore": "data/\ndata/*", ownIgnoreFile: own}, "data/a.csv", "data/a.pem")
		wantShipped(t, dir, want)
		if s, _, _ := shipData(t, dir); !strings.Contains(fmt.Sprint(s.CheckDecided()), "data/.env") {
			t.Errorf("%q: %v", own, s.CheckDecided())
		}
	}
}
