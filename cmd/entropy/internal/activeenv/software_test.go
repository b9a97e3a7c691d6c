package activeenv

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestSoftwareAndRecipeCommand(t *testing.T) {
	const site = "lib/python3.14/site-packages/"
	for _, c := range []struct {
		files             map[string]string
		software, command string
	}{
		{map[string]string{"pyvenv.cfg": "version = 3.14.2\r\n", "bin/pip": "", site + "A_b-1.dist-info/METADATA": "", site + "pip-25.dist-info/METADATA": "",
			site + "own-2.dist-info/direct_url.json": `{"url": "file:///"}`},
			"3.14 a-b=1 own=", "ENV/bin/python -m pip freeze --exclude-editable > requirements.txt"},
		{map[string]string{"pyvenv.cfg": "uv = 0.9.0\nversion_info = 3.14\n", "lib/python3.14t/site-packages/a-1.dist-info/METADATA": ""},
			"3.14t a=1", "uv pip freeze --exclude-editable --python ENV > requirements.txt"},
		{map[string]string{"pyvenv.cfg": "version = 3.12.0\n", "Scripts/pip.exe": "", "Lib/site-packages/a-1.dist-info/METADATA": ""},
			"3.12 a=1", "ENV/Scripts/python -m pip freeze --exclude-editable > requirements.txt"},
		{map[string]string{"conda-meta/history": "+conda-forge::libcxx-20-0\n# update specs: ['python=3.14', \"bioconda::samtools>1\"]\n",
			"conda-meta/python-3.14.1-0.json": "", "conda-meta/samtools-1.2-0.json": "", "conda-meta/libcxx-20-0.json": "", "conda-meta/r-mass-7.3_1-0.json": ""},
			"3.14 r-mass=7.3_1 samtools=1.2", "conda env export --from-history --prefix ENV > environment.yml"},
		{map[string]string{"conda-meta/pixi": "", "conda-meta/history": "", "conda-meta/python-3.14.1-0.json": ""},
			"3.14 ", "pixi workspace export conda-environment --environment default environment.yml"},
	} {
		e, files := &Environment{Path: t.TempDir() + "/default"}, fstest.MapFS{}
		for name, text := range c.files {
			files[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if err := os.CopyFS(e.Path, files); err != nil {
			t.Fatal(err)
		}
		if l := e.Software(); l.Python+" "+strings.Join(l.Words(), " ") != c.software {
			t.Errorf("got %v, want %s", l, c.software)
		}
		if got := strings.ReplaceAll(e.RecipeCommand(nil), e.Path, "ENV"); got != c.command {
			t.Errorf("got %s, want %s", got, c.command)
		}
	}
}
