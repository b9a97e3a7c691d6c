package recipe

import (
	"path"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

var (
	// pythonToken matches a comment, a string, a parenthesis, an operator that builds strings or arguments, the start of an
	// f-string, or a name with its leading dot and trailing equals sign. An unclosed string extends to the end of the
	// text, which keeps the search linear.
	pythonToken = lazyregexp.New(`#.*|r?(?s:"""(?:\\.|.)*?(?:"""|\z)|'''(?:\\.|.)*?(?:'''|\z)|"(?:\\.|[^"\\])*(?:"|\\?\z)|'(?:\\.|[^'\\])*(?:'|\\?\z))|` +
		`[()+%]|\*\*|(?i:r?fr?)["']|\.?[\pL_]\w*(?:\s*=+)?`)
	// readingName matches the Python identifiers that a setup.py may use and still count as running no project code.
	// They let it read files by literal name, but not search for other files or run them.
	readingName = lazyregexp.New(`^(from|import|with|as|for|in|if|not|and|or|True|False|None|__file__|__name__\s*==|setuptools|os|io|re|codecs|pathlib|` +
		`\.?(setup|find_(namespace_)?packages|open|Path|path|join|dirname|abspath)|` +
		`\.(parent|resolve|read|read_text|readlines|splitlines|split|r?strip|startswith|search|group|M|MULTILINE))$`)
	inertArgument = lazyregexp.New(`^(name|version|(long_)?description(_content_type)?|(author|maintainer)(_email)?|(download_)?url|project_urls|` +
		`license(_files)?|classifiers|keywords|platforms|packages|package_dir|py_modules|(include_|exclude_)?package_data|where|include|exclude|` +
		`(install|python)_requires|(extras|tests)_require|entry_points|scripts|data_files|zip_safe|encoding)$`)
	pythonBinding = lazyregexp.New(`\b(?:as|for) +(\w+)`)
)

// readSetupPy reports whether setup.py is declarative: it does no more than call setup with literals, find_packages,
// and the contents of explicitly named files.
func (d *declaration) readSetupPy() bool {
	text, variables, literals := d.text("setup.py"), make(map[string]bool), make(map[string]bool)
	if text == "" || len(text) > maxDocument {
		return text == ""
	}
	for _, m := range pythonBinding().FindAllStringSubmatch(text, -1) {
		variables[m[1]] = true
	}
	depth, previous := 0, ""
	for _, token := range pythonToken().FindAllString(text, -1) {
		name, assigned := strings.CutSuffix(token, "=")
		switch name, quoted := strings.TrimSpace(name), strings.TrimPrefix(token, "r"); {
		case token[0] == '#', readingName().MatchString(token):
		case strings.IndexAny(quoted, `"'`) == 0:
			literals[path.Base(strings.Trim(quoted, quoted[:1]))] = true
		case token == "(":
			depth++
		case token == ")":
			depth--
		case assigned && depth == 0:
			variables[name] = true
		case assigned && !inertArgument().MatchString(name), !assigned && (!variables[name] || previous == "import" || previous == "from"):
			return false
		}
		previous = token
	}
	for _, file := range d.scan() { // a path may be joined from parts
		if literals[path.Base(file)] {
			d.found = d.files.appendPath(d.found, "", file)
		}
	}
	return true
}
