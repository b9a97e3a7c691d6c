package activeenv

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFind(t *testing.T) {
	home := t.TempDir()
	dir := filepath.Join(home, "my lab")
	for name, text := range map[string]string{
		"my lab/.venv/pyvenv.cfg": "", "my lab/.venv/bin/pytest": "", "my lab/pyproject.toml": "", "my lab/node_modules/x": "",
		"venvs/a/pyvenv.cfg": "", "conda/conda-meta/x": "", "conda/condabin/conda": "", "conda/envs/b/conda-meta/x": "",
		"my lab/train.py":   "#!/usr/bin/env python3\nprint('uv run')",
		"my lab/job.sh":     "#!/bin/sh\n# source .venv/bin/activate\nsource \"${HOME}\"/venvs/a/bin/activate\r\n",
		"my lab/install.sh": "python3 -m venv new\n. new/bin/activate\n",
		"my lab/Makefile":   "all:\n\tcc x.c\nplot:\n\tpython plot.py\n",
		"my lab/.venv/lib/python3.13/site-packages/x-1.dist-info/direct_url.json":   `{"url": "file://` + home + `/my%20lab"}`,
		"my lab/.venv/lib/python3.13/site-packages/pytest_cov-7.dist-info/METADATA": "",
		"my lab/.venv/lib/python3.13/site-packages/x-1.dist-info/METADATA": `Requires-Dist: Pytest-Cov>=4; extra == "test"
Requires-Dist: tomli; python_version < "3.11" and extra == "test"
Requires-Dist: jax
Requires-Dist: jax[tpu]; extra == "tpu"
Requires-Dist: torch; extra == "cpu"
Requires-Dist: torch; extra == "cuda"
Requires-Dist: sphinx; extra == 'docs'
Requires-Dist: pytest-cov; extra == 'docs'
Requires-Dist: x[docs,test]; extra == "all"`,
		"my lab/.venv/lib/python3.13/site-packages/jax-1.dist-info/METADATA":   "",
		"my lab/.venv/lib/python3.13/site-packages/torch-2.dist-info/METADATA": "",
	} {
		name = filepath.Join(home, name)
		if os.MkdirAll(filepath.Dir(name), 0o755) != nil || os.WriteFile(name, []byte(text), 0o644) != nil {
			t.Fatal("cannot write", name)
		}
	}
	for _, c := range []struct{ active, command, want string }{
		{"", "python train.py", ""},
		{"", "/usr/bin/python3 train.py", ""},
		{"", ".venv/bin/python train.py", "my lab/.venv true uv.lock"},
		{"", "uv run train.py", "my lab/.venv false uv.lock"},
		{"", "bash job.sh", "venvs/a true uv.lock"},
		{"", "sh install.sh", ""},
		{"", "sh -c . ~/absent/bin/activate", "absent false uv.lock"},
		{"", "sh -c . $UNKNOWN/bin/activate", ""},
		{"my lab/.venv", "./job.sh", "venvs/a true uv.lock"},
		{"my lab/.venv", "pytest", "my lab/.venv true uv.lock"},
		{"my lab/.venv", "./train.py", "my lab/.venv true uv.lock"},
		{"my lab/.venv", "make", "my lab/.venv false uv.lock"},
		{"deleted", "python train.py", ""},
		{"conda", "make", ""},
		{"conda", "python train.py", "conda true environment.yml"},
		{"conda/envs/b", "make", "conda/envs/b false environment.yml"},
		{"conda", "npm test", "my lab/node_modules false package-lock.json"},
		{"", "sh -c npm ci && npm test", ""},
	} {
		env, got := map[string]string{"HOME": home}, ""
		if strings.HasPrefix(c.active, "conda") {
			env["CONDA_PREFIX"] = filepath.Join(home, c.active)
		} else if c.active != "" {
			env["VIRTUAL_ENV"] = filepath.Join(home, c.active)
		}
		if e := Find(Command{Dir: dir, Argv: strings.SplitN(c.command, " ", 3), Env: env}); e != nil {
			got = fmt.Sprint(strings.TrimPrefix(e.Path, home+"/"), " ", e.Needed, " ", e.Recipes[0])
			if extras, ok := e.Package(dir); ok != (filepath.Base(e.Path) == ".venv") || ok && fmt.Sprint(extras) != "[test]" {
				t.Errorf("%s: Package returned %v, %v", e.Path, extras, ok)
			}
		}
		if got != c.want {
			t.Errorf("%s with %q active: got %q, want %q", c.command, c.active, got, c.want)
		}
	}
}
