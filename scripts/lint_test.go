package scripts

import (
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// lint runs scripts/lint with a PATH that has the fake linters and no installer.
const lint = "PATH=$BIN bash scripts/lint"

// newLintRepo returns a repository with a file in each language, committed as the baseline (scripts/lint checks only
// files added since). Its fake linters print the files they are given, and fail if $FAIL is their name.
func newLintRepo(t *testing.T) *repo {
	t.Helper()
	r := newRepo(t)
	r.must(`
for program in bash git dirname mktemp cp rm; do ln -s "$(command -v $program)" "$BIN"; done
cat >"$BIN/ruff" <<'EOF'
#!/usr/bin/env bash
printf '%s:' "${0##*/}"
for arg; do [[ $arg != ./* ]] || printf ' %s' "${arg#./}"; done
echo
[ "${FAIL-}" != "${0##*/}" ]
EOF
chmod +x "$BIN/ruff"
for linter in mypy oxlint shellcheck; do cp "$BIN/ruff" "$BIN/$linter"; done

sed 's/^baseline=.*/baseline=release/' scripts/lint >lint; cat lint >scripts/lint; rm lint
echo /bin/ >.gitignore
for file in edited.py deleted.py renamed.ts moved.sh; do seq -f "$file %g" 20 >$file; done
` + commit + "git tag release")
	return r
}

func TestLintSelectsNewFiles(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	r := newLintRepo(t)
	r.must(`
mkdir bin dist tests
git mv renamed.ts other.ts
echo committed >committed.py
` + commit + `
mv moved.sh tests/moved.sh
echo more >>edited.py
rm deleted.py
for file in 'a b.py' tests/helper.py test_a.py new.tsx new.mjs new.sh notes bin/ignored.py dist/bundle.js; do
	echo "$file" >"$file"
done
echo '#!/usr/bin/env bash' >by-bash
echo '#!/bin/sh -e' >by-sh
echo '#!/usr/bin/env python3' >by-python
echo '#!/usr/bin/env fish' >by-fish
git status --porcelain >bin/status`)
	r.want(lint+" shell python web", 0, `lint: shell: new files: 3
shellcheck: by-bash by-sh new.sh
lint: python: new files: 5
ruff: a b.py by-python committed.py test_a.py tests/helper.py
mypy: a b.py
mypy: by-python
mypy: committed.py
lint: web: new files: 2
oxlint: new.mjs new.tsx
`)
	r.must("git status --porcelain | cmp - bin/status") // the index is untouched
}

func TestLintFails(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	r := newLintRepo(t)
	r.must("for file in new.py new.ts new.sh; do echo $file >$file; done")
	for _, linter := range []string{"shellcheck", "ruff", "mypy", "oxlint"} {
		// The last check runs even after an earlier one has failed.
		r.want("FAIL="+linter+" "+lint+" shell python web", 1, "oxlint: new.ts\nlint: failed: "+linter+"\n")
	}
	r.want(lint+" rust", 2, "unknown check rust")
	r.want("git tag -d release; "+lint+" shell", 2, "git fetch --unshallow")
}

// A missing linter is an error, but only if there is a file for it to check.
func TestLintWithoutLinters(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	r := newLintRepo(t)
	r.must(`rm "$BIN/ruff" "$BIN/oxlint"; ` + lint + " python web")
	r.want("echo py >new.py; "+lint+" python", 1, "on PATH, or install micromamba")
	r.want("echo ts >new.ts; "+lint+" web", 1, "on PATH, or install npm")
}
