package snapshot

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/entropy-fabric/entropy/internal/files/smallfile"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

const ownIgnoreFile = ".entropyignore"

// Limits on ignore files. A compiled rule takes about a hundred times the memory of its text.
const (
	maxIgnoreFile = 4 << 20
	maxRuleLength = 16 << 10
	maxRules      = 100_000 // that apply in one directory
)

// ignoreFiles are read in every directory of a project.
var ignoreFiles = []string{".gitignore", ownIgnoreFile}

// rule is one line of an ignore file; see gitignore(5).
type rule struct {
	text     string
	pattern  *regexp.Regexp
	base     string // the ignore file's directory, in [bytewise] form, with a final slash unless it is ""
	anchored bool   // it matches the path below base, and not just the name
	dirOnly  bool
	negated  bool
	dotted   bool // the pattern's last element starts with a dot
	own      bool // it is from an .entropyignore, so it takes precedence over all of Git's
	remark   bool // it is a comment that begins with staysPrefix, and excludes nothing

	lifts []string // if not nil, the rule applies only to paths that none but these of Git's rules exclude; see liftsPrefix
}

// rules is a list of ignore rules. Those from .entropyignore files override Git's, and within each of the two groups a
// later rule overrides an earlier one. Their paths are relative to the top of the Git checkout.
type rules []rule

// match returns the highest-precedence rule that matches a path, or nil. A line such as !/data/** does not count for a
// hidden file or a key, which the user must name to ship it.
func (rs rules) match(name string, dir bool) *rule {
	return rs.matchExcept(name, dir, func(r *rule) bool {
		return r.remark || r.own && r.negated && r.matchesAnyName(name, dir) && isPrivate(name)
	})
}

// isPrivate reports whether a path's last element is hidden or suggests credentials.
func isPrivate(name string) bool {
	base := path.Base(name)
	return strings.HasPrefix(base, ".") || keyName().MatchString(base)
}

// stays reports whether the user has chosen not to ship a path.
func (rs rules) stays(path string, dir bool) bool {
	return slices.ContainsFunc(rs, func(r rule) bool { return r.remark }) && rs.matchExcept(path, dir, func(r *rule) bool { return !r.remark }) != nil
}

// onlyOwn returns the rules from .entropyignore files.
func (rs rules) onlyOwn() rules {
	return slices.DeleteFunc(slices.Clone(rs), func(r rule) bool { return !r.own })
}

func (rs rules) matchExcept(path string, dir bool, skip func(*rule) bool) (git *rule) {
	original, path := path, bytewise(path)
	name := path[strings.LastIndexByte(path, '/')+1:]
	for i := len(rs) - 1; i >= 0; i-- {
		r, text := &rs[i], name
		if r.anchored {
			text = path[len(r.base):]
		}
		if (r.own || git == nil) && (dir || !r.dirOnly) && r.pattern.MatchString(text) && !skip(r) && rs.allLifted(r, original, dir) {
			if r.own {
				return r
			}
			git = r
		}
	}
	return git
}

// allLifted reports whether r may override all of Git's rules that exclude a path.
func (rs rules) allLifted(r *rule, path string, dir bool) bool {
	return r.lifts == nil || rs.matchExcept(path, dir, func(other *rule) bool {
		return other.own || other.negated || slices.Contains(r.lifts, other.text)
	}) == nil
}

// excluders returns the text of each of Git's rules that excludes a path.
func (rs rules) excluders(path string, dir bool) (texts []string) {
	rs.matchExcept(path, dir, func(r *rule) bool {
		if !r.own && !r.negated {
			texts = append(texts, r.text)
		}
		return true
	})
	return texts
}

// id identifies a rule, also after its file has been read again.
func (r *rule) id() string { return r.base + "\n" + r.text }

// matches reports whether r matches a path.
func (r *rule) matches(path string, dir bool) bool {
	return rules{*r}.matchExcept(path, dir, func(r *rule) bool { return r.remark }) != nil
}

// anyName is a name that only a wildcard matches.
var anyName = strings.Repeat("\x00", 16)

// matchesAnyName reports whether r would match a path whatever its last element is, as data/* does.
func (r *rule) matchesAnyName(path string, dir bool) bool {
	return r.matches(path[:strings.LastIndexByte(path, '/')+1]+anyName, dir)
}

// matchByName is like match, but skips the rules that match any name.
func (rs rules) matchByName(path string, dir bool) *rule {
	return rs.matchExcept(path, dir, func(r *rule) bool { return r.remark || r.matchesAnyName(path, dir) })
}

// withFile returns rs extended by the rules in an ignore file, which need not exist.
func (rs rules) withFile(file, base string) (rules, error) {
	if info, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) ||
		err == nil && info.Mode()&(fs.ModeDir|fs.ModeNamedPipe) != 0 {
		return rs, nil
	}
	text, err := smallfile.Read(file)
	if err != nil {
		return nil, err
	}
	if decoded, err := textfile.ReadFile(file, 16<<20); err == nil { // Git accepts any bytes, PowerShell writes UTF-16
		text = decoded
	}
	rs = slices.Clip(rs)
	var lifts []string // from the comments before a line
	for line := range strings.Lines(strings.TrimPrefix(string(text), "\ufeff")) {
		if len(text) > maxIgnoreFile || len(line) > maxRuleLength && line[0] != '#' || len(rs) > maxRules {
			return nil, fmt.Errorf("%s exceeds the limits of ignore files: %d MiB, %d rules, and %d bytes in a rule", file, maxIgnoreFile>>20, maxRules, maxRuleLength)
		}
		own := filepath.Base(file) == ownIgnoreFile
		line, remark := strings.CutPrefix(strings.TrimRight(line, "\r\n"), staysPrefix)
		if lifted, ok := strings.CutPrefix(line, liftsPrefix); ok && own {
			lifts = append(lifts, lifted)
		} else if r, ok := parseRule(line); ok && (own || !remark) {
			if r.base, r.own, r.remark = bytewise(base), own, remark; r.negated {
				r.lifts = lifts
			}
			lifts = nil
			rs = append(rs, r)
		}
	}
	return rs, nil
}

// hasRules reports whether a directory entry can change the rules below its directory.
func hasRules(d fs.DirEntry) bool {
	return d.Name() == ".git" || slices.Contains(ignoreFiles, d.Name())
}

// withDir returns the rules that apply in a directory, given those of its parent. Git's rules end where another
// repository begins.
func (rs rules) withDir(dir, base string) (_ rules, err error) {
	if exclude := excludeFile(dir); exclude != "" {
		rs = rs.onlyOwn()
		if global, err := rs.withFile(globalIgnoreFile(dir), base); err == nil { // Git too goes on without an unreadable file
			rs = global
		}
		rs, err = rs.withFile(exclude, base)
	}
	for i := 0; i < len(ignoreFiles) && err == nil; i++ {
		rs, err = rs.withFile(filepath.Join(dir, ignoreFiles[i]), base)
	}
	return rs, err
}

// inheritedRules returns the ignore rules that a directory inherits from the Git checkout around it. It also returns
// the directory's path within that checkout, with a final slash. The user may have asked for a directory that is itself
// ignored. In that case, the rules that would exclude everything in it are dropped.
func inheritedRules(dir string) (rs rules, prefix string, err error) {
	top, below := checkoutOf(dir)
	ignored := false
	for _, name := range below {
		if rs, err = rs.withDir(filepath.Join(top, prefix), prefix); err != nil {
			return nil, "", err
		}
		if r := rs.match(prefix+name, true); r != nil && !r.negated {
			ignored = true
		}
		prefix += name + "/"
	}
	if ignored {
		rs = slices.DeleteFunc(rs, func(r rule) bool { return !r.negated && r.matchesAnyName(prefix, true) })
	}
	return rs, prefix, nil
}

// forInput returns those of a directory's inherited rules that still apply if it is an input. The user wants its data, whatever
// the project around it leaves out, but may not know of its hidden files and keys.
func (rs rules) forInput() rules {
	return slices.DeleteFunc(rs, func(r rule) bool {
		return r.own || !r.negated && !r.dotted && !keyName().MatchString(path.Base(r.text))
	})
}

// parseRule parses one line of an ignore file. It returns false for comments, blank lines, and patterns that match nothing.
func parseRule(line string) (r rule, ok bool) {
	end := len(strings.TrimRight(line, " "))
	escaped := (end - len(strings.TrimRight(line[:end], `\`))) % 2 // an odd number of backslashes keeps one space
	if line = line[:min(end+escaped, len(line))]; line == "" || line[0] == '#' {
		return r, false
	}
	r.text = line
	line, r.negated = strings.CutPrefix(line, "!")
	line, r.dirOnly = strings.CutSuffix(line, "/")
	r.anchored = strings.Contains(line, "/")
	r.dotted = strings.HasPrefix(line[strings.LastIndexByte(line, '/')+1:], ".")
	r.pattern = compilePattern(strings.TrimPrefix(line, "/"))
	return r, r.pattern != nil
}
