package recipe

import (
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
)

func TestFor(t *testing.T) {
	for _, c := range []struct{ command, script, required, optional string }{
		{"requirements.txt", "-r ./requirements.txt", "requirements.txt", ""},
		{" ./env/requirements-gpu.txt\n", "-r ./env/requirements-gpu.txt", "env/requirements-gpu.txt", ""},
		{"a/uv.lock", "--project ./a", "a/uv.lock|a/pyproject.toml", "a/.python-version|a/uv.toml"},
		{"environment.yaml", "--file ./environment.yaml", "environment.yaml", ""},
		{"cat requirements.txt", "cat requirements.txt", "", "cat|requirements.txt"},
		{"./install.sh env/requirements.txt", "./install.sh env/requirements.txt", "", "install.sh|env/requirements.txt"},
		{`sh "a b.sh" ../x /y`, "/y", "", "sh|a b.sh"},
	} {
		r, _ := For(&entropy.Setup{Command: c.command}, nil)
		if !strings.HasSuffix(r.Script, c.script) || strings.Join(r.Required, "|") != c.required || strings.Join(r.Optional, "|") != c.optional {
			t.Errorf("%q: got %+v", c.command, r)
		}
	}
}

func TestIncluded(t *testing.T) {
	got := new(Budget).Included("env/requirements.txt", []byte("\ufeff-r base.txt\r\nnumpy\r\n# -r no.txt\n--constraint=../pins.txt\n    - -r file:pip.txt\n-r ../../outside.txt\n"))
	if want := []string{"env/base.txt", "pins.txt", "env/pip.txt"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
