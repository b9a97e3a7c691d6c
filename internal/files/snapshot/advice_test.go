package snapshot

import (
	"regexp"
	"slices"
	"strings"
	"testing"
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
	s, err := Project(t.Context(), dir, Options{ShipKnown: true})
	if err != nil {
		t.Fatal(err)
	}
	return s, slices.DeleteFunc(listed(s), func(name string) bool { return strings.HasSuffix(name, "ignore") }), strings.Join(s.Notes, "\n")
}

func TestAdviceShipsDataAndNoSecrets(t *testing.T) {
	for _, c := range []struct{ root, nested, own, data, secrets, advice string }{
		{root: "data/", data: "a.csv raw/b.csv set/c", secrets: "key.pem", advice: "!/data/"},
		{root: "data/\n*.csv", data: "a.csv raw/b.csv", secrets: "key.pem", advice: "!/data/ and !/data/**/*.csv"},
		{root: "data/*", data: "a.csv part-0 raw/b.csv", secrets: "raw/key.pem", advice: "!/data/[!.]*"},
		{root: "data/*", data: "a.csv b.json", secrets: "credentials.json", advice: "!/data/*.csv and !/data/b.json and !/data/[!.]*/"},
		{root: "data/*", own: "/data/big.bin", data: "a.csv b.csv", secrets: "big.bin", advice: "!/data/*.csv and !/data/[!.]*/"},
		{root: "data/*", data: "raw/a.csv raw/b.csv", secrets: "credentials.json", advice: "!/data/[!.]*/"},
		{root: "data/**", data: "a.csv raw/b.csv", advice: "!/data/**/[!.]*"},
		{nested: "*", data: "a.csv raw/b.csv", secrets: "raw/key.pem", advice: "!/data/**/*.csv and !/data/**/[!.]*/"},
		{root: "*.jpg", data: "cat/1.jpg dog/1.jpg", secrets: "dog/key.pem", advice: "!/data/**/*.jpg"},
		{root: "*.csv", data: "a[1].csv", advice: `!/data/a\[1].csv`},
	} {
		inData := func(names string) []string {
			return strings.Fields(regexp.MustCompile(`\S+`).ReplaceAllString(names, "data/$0"))
		}
		dir := dataProject(t, map[string]string{".gitignore": c.root, "data/.gitignore": c.nested, ownIgnoreFile: c.own}, inData(c.data+" "+c.secrets)...)
		s, _, notes := shipData(t, dir)
		if m := regexp.MustCompile(`add the lines? (.*) to `).FindStringSubmatch(notes); m == nil || m[1] != c.advice {
			t.Errorf("%+v: %s", c, notes)
		}
		want := inData(c.data)
		write(t, dir, map[string]string{ownIgnoreFile: c.own + "\n" + strings.ReplaceAll(c.advice, " and ", "\n")})
		if _, got, notes := shipData(t, dir); !slices.Equal(got, want) || strings.Contains(notes, "warning") {
			t.Errorf("%+v ships %q: %s", c, got, notes)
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

// A user who follows every suggestion ships her data and nothing else. The note still names what is missing.
func TestAdviceIsOnlyForTheLargestData(t *testing.T) {
	for _, c := range []struct{ ignored, private, advice, named string }{
		{"data/\nconfig/secrets.yaml", "config/secrets.yaml", "!/data/", "those include config/secrets.yaml;"},
		{"data/\ncredentials/", "credentials/account.json", "!/data/", "files: credentials/;"},
		{"data/\nconf/local/**", "conf/local/db.yml conf/local/s3.yml", "!/data/", "those include conf/local/db.yml, conf/local/s3.yml;"},
		{"data/\ntoken.json", "data/token.json", "!/data/", "those include data/token.json;"},
		{"*.txt\n*.json", "data/a.json data/b.json", "!/data/the-secret-garden.txt", "those include data/a.json, data/b.json;"},
	} {
		dir := t.TempDir()
		write(t, dir, map[string]string{".gitignore": c.ignored, "data/the-secret-garden.txt": strings.Repeat("x", 100)})
		for _, name := range strings.Fields(c.private) {
			write(t, dir, map[string]string{name: "key"})
		}
		if _, _, notes := shipData(t, dir); !strings.Contains(notes, "add the line "+c.advice+" to .entropyignore, unless") {
			t.Errorf("%+v: %s", c, notes)
		}
		write(t, dir, map[string]string{ownIgnoreFile: c.advice})
		_, got, notes := shipData(t, dir)
		if !slices.Equal(got, []string{"data/the-secret-garden.txt"}) || strings.Contains(notes, "!/") || !strings.Contains(notes, c.named) {
			t.Errorf("%+v ships %q: %s", c, got, notes)
		}
	}
}

func TestWarnsOfWildcardThatShipsSecrets(t *testing.T) {
	for own, want := range map[string]string{
		"!/data/\n!/data/**":                       "the line !/data/** in .entropyignore also uploads paths that other rules exclude, such as data/.env, data/set/.git, data/a.pem;",
		"!data/\n!data/*":                          "such as data/.env, data/a.pem;",
		"!/data/\n!/data/**\n.env\n.git\n*.pem":    "",
		"!/data/\n!.env\n!.git\n!*.pem\n!/data/**": "",
		"!/data/": "",
	} {
		dir := dataProject(t, map[string]string{".gitignore": "data/\ndata/*", ownIgnoreFile: own}, "data/a.csv", "data/a.pem", "data/b.pem")
		if _, _, notes := shipData(t, dir); !strings.Contains(notes, want) || strings.Contains(notes, "warning") != (want != "") {
			t.Errorf("%q: %s", own, notes)
		}
	}
}
