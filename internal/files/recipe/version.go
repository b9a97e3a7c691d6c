package recipe

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy/internal/files/checkout"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/shell"
)

// These match a package's metadata.
var (
	versionFromGit = lazyregexp.New(`setuptools[_-]scm|use_scm_version|hatch-vcs|flit[_-]scm`)
	outerCheckout  = lazyregexp.New(`\broot["']?\s*[=:]\s*["']\.\.|search_parent_directories`)
	versionSetting = lazyregexp.New(`\b(?:(?:version|local)_scheme|tag_regex|tag-pattern)["']?\s*[=:]\s*["']?([\w-]*)`)
)

// versionSteps returns the steps that supply a version to a package that would otherwise get it from Git. They write the
// files of a source archive, because SETUPTOOLS_SCM_PRETEND_VERSION would also affect the dependencies.
func (f *finder) versionSteps(dir, git string) []string {
	text, info, p := f.metadata(dir), path.Join(dir, "PKG-INFO"), f.files.pyproject(dir).Project
	if !versionFromGit().MatchString(text) || f.files.exists(info) || f.files.exists(path.Join(dir, ".git/HEAD")) ||
		p.Name != "" && !slices.Contains(p.Dynamic, "version") {
		return nil
	}
	state, known := checkout.Parse(git)
	known = known && (dir == "." || outerCheckout().MatchString(text)) // any other package has a repository of its own
	version := defaultVersion(state, !strings.Contains(text, "no-local-version"))
	archival := shell.Words("./" + path.Join(dir, ".git_archival.txt")) // it takes precedence over PKG-INFO
	writeInfo := func(word string) string {
		return shell.Words("printf", `Metadata-Version: 2.1\nName: %s\nVersion: %s\n`, cmp.Or(p.Name, "unknown")) + " " + word + " > " + shell.Words(info)
	}
	var step string
	switch {
	case known && hasOwnScheme(text) && (version != "" || !strings.Contains(text, "describe_command")):
		// The build tool applies its settings to this file, which cannot express uncommitted changes.
		described := fmt.Sprintf("%s-%d-g%.9s", cmp.Or(state.Tag, "0.0"), state.Distance, state.Commit)
		step = shell.Words("printf", `node: %s\ndescribe-name: %s\n`, state.Commit, described) + " > " + archival
	case known && version != "":
		step = "rm -f " + archival + " && " + writeInfo(`"`+version+`"`)
	case strings.Contains(strings.ReplaceAll(text, "-", "_"), "fallback_version"):
		return nil
	default:
		step = writeInfo("0.0.0") + " && " + note("the package "+cmp.Or(p.Name, dir)+" gets the version 0.0.0, because its version in Git is not known")
	}
	return []string{`{ [ -n "$SETUPTOOLS_SCM_PRETEND_VERSION" ] || { ` + step + "; }; }"}
}

// hasOwnScheme reports whether a package's metadata asks for another version than defaultVersion returns.
func hasOwnScheme(metadata string) bool {
	return slices.ContainsFunc(versionSetting().FindAllStringSubmatch(metadata, 16), func(m []string) bool {
		return !slices.Contains([]string{"guess-next-dev", "node-and-date", "no-local-version"}, m[1])
	})
}

// versionTag matches a tag with a version. Its groups are the version before its last number, that number, and ".dev0".
var versionTag = lazyregexp.New(`^(?:[\w-]+-)?[vV]?((?:\d+\.)*(?:\d+[.-]?(?:a|b|c|rc|alpha|beta|post)\.?)?)(\d{1,9})(\.dev0?)?(?:\+.*)?$`)

// defaultVersion returns the version that setuptools-scm gives a checkout by default, as text for a shell's double
// quotes. It returns "" if the tag is no version. The argument local asks for the part that follows a plus sign.
func defaultVersion(s checkout.State, local bool) string {
	m := versionTag().FindStringSubmatch(cmp.Or(s.Tag, "0.0"))
	if m == nil {
		return ""
	}
	if s.Distance == 0 && !s.Dirty {
		return m[1] + m[2] + m[3]
	}
	last, _ := strconv.Atoi(m[2]) // cannot fail: it has at most nine digits
	if m[3] == "" {
		last++
	}
	version := fmt.Sprintf("%s%d.dev%d", m[1], last, s.Distance)
	if local {
		if version += fmt.Sprintf("+g%.9s", s.Commit); s.Dirty {
			version += ".d$(date -u +%Y%m%d)"
		}
	}
	return version
}
