package snapshot

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

var (
	// litter matches the paths that tools create for themselves, and that no job's result depends on. The Python client has the same pattern.
	litter = lazyregexp.New(`(^|/)((__pycache__|\.[^/]*cache|[^/]*\.(egg|dist)-info|(job|slurm)-[^/]*\.files|\.ipynb_checkpoints|\.idea|\.vscode|` +
		`\.[nt]ox|\.pixi|\.hypothesis|\.Rproj\.user|\.dvc/tmp)(/|$)|` +
		`(node_modules|\.venv|\.Rhistory|\.DS_Store|Thumbs\.db|\.coverage|\.(git|entropy)ignore|slurm-[^/]*\.out|[^/]*(\.py[co]|\.sw[op]|~))$)`)
	// keyName matches the names of files that often hold credentials.
	keyName = lazyregexp.New(`(?i)^(\.env(\..*)?|\.envrc|\.Renviron|\.netrc|\.npmrc|\.pypirc|id_(rsa|ecdsa|ed25519)|config\.local|kaggle\.json|` +
		`.*service[_-]?account.*\.json|` +
		`.*\.(env|pem|key|p12|pfx)|(.*[._-])?(secrets?|credentials?|token|passwords?)(\.(json|ya?ml|toml|txt|csv|ini|cfg|py))?)$`)
)

// exclusion is a file or directory that a rule excludes.
type exclusion struct {
	path   string
	dir    bool
	kind   OmissionKind // 0 if the user has already decided, or has no reason to care
	by     string       // the id of Git's rule
	broad  bool         // the rule ignores every name
	rules  rules        // those in effect
	parent *exclusion   // the nearest excluded directory above, or nil

	content // of the files that no other rule excludes
}

// content describes some files.
type content struct {
	Files int
	Size  int64
	More  bool     // the survey did not count them all
	Keys  []string // the first few whose names suggest credentials
}

func (c *content) count(name string, size int64) {
	if c.Files, c.Size = c.Files+1, c.Size+size; len(c.Keys) < maxLiterals && keyName().MatchString(path.Base(name)) {
		c.Keys = append(c.Keys, name)
	}
}

// survey looks into the paths that a project omits.
type survey struct {
	*Snapshot
	shipped map[string]bool
	left    int // files that may still be counted below the current path
	found   []*exclusion
}

// exclusions returns what the project omits, with at most limit files counted for each omitted directory.
func (s *Snapshot) exclusions(limit int) []*exclusion {
	v := &survey{Snapshot: s, found: slices.Clone(s.decided), shipped: map[string]bool{}}
	for i := 0; len(s.gitIgnored) > 0 && i < len(s.manifest.Entries); i++ {
		v.shipped[s.manifest.Entries[i].Path] = true
	}
	for _, name := range slices.Sorted(maps.Keys(s.undecided)) {
		if info, err := os.Lstat(filepath.Join(s.Dir, name)); err == nil {
			v.left = limit
			v.visit(name, fs.FileInfoToDirEntry(info), s.undecided[name], nil)
		}
	}
	return v.found
}

// visit surveys a path, given the rules of its directory.
func (v *survey) visit(name string, d fs.DirEntry, rs rules, parent *exclusion) {
	local := filepath.Join(v.Dir, name)
	x := &exclusion{path: name, dir: d.IsDir() || d.Type()&fs.ModeSymlink != 0 && isDir(local), rules: rs, parent: parent}
	switch r := rs.match(v.prefix+name, x.dir); {
	case !x.dir && (v.known[name] || v.shipped[tree.DatabaseOf(name)]), tree.IsPartName(d.Name()): // it is shipped anyway, or never
		return
	case r != nil && r.own && !r.negated, rs.stays(v.prefix+name, x.dir || d.Name() == ".git"), !jobs.LocalPath(name), strings.Contains(name, "\r"),
		litter().MatchString(name) && (r != nil && !r.negated || !x.dir), x.dir && IsEnvironment(local), v.isOwnOutput(d):
		v.found = append(v.found, x)
		return
	case d.Name() == ".git":
		x.kind, x.content = surveyRepository(local, v.left)
		v.found = append(v.found, x)
		return
	case r != nil && !r.negated:
		x.kind, x.by, x.broad = IgnoredFiles, r.id(), true
		if byName := rs.matchByName(v.prefix+name, x.dir); byName != nil && !byName.negated {
			x.by, x.broad = byName.id(), false
		}
		v.found, parent = append(v.found, x), x
	case parent == nil: // it was replaced after the listing
		return
	}
	if d.IsDir() {
		v.walk(name, rs, parent)
	} else if info, err := d.Info(); err == nil && (info.Mode().IsRegular() || info.Mode()&fs.ModeSymlink != 0) {
		parent.count(name, info.Size())
		v.left--
	}
}

// walk surveys the content of a directory, given the rules of its parent.
func (v *survey) walk(dir string, rs rules, parent *exclusion) {
	local := filepath.Join(v.Dir, dir)
	list, err := os.ReadDir(local)
	if err == nil && slices.ContainsFunc(list, hasRules) {
		rs, err = rs.withDir(local, v.prefix+dir+"/")
	}
	for i := 0; i < len(list) && err == nil; i++ { // an unreadable directory is no use to a local run either
		if v.left <= 0 {
			parent.More = true
			return
		}
		v.visit(dir+"/"+list[i].Name(), list[i], rs, parent)
	}
}

// isOwnOutput reports whether this command's output is redirected to an entry.
func (v *survey) isOwnOutput(d fs.DirEntry) bool {
	return slices.ContainsFunc(ownOutput(), func(own fs.FileInfo) bool {
		info, err := d.Info()
		return err == nil && os.SameFile(own, info)
	})
}
