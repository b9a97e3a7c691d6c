package activeenv

import (
	"encoding/json"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

const sitePackages = "lib/python*/site-packages/"

var (
	// optional matches a dependency of an extra in a package's metadata, unless it has further conditions.
	optional   = lazyregexp.New(`(?m)^Requires-Dist: ([\w.-]+)[^;\n]*; *extra *== *["']([\w.-]+)["']\s*$`)
	separators = lazyregexp.New(`[-_.]+`)
)

// Package reports whether the Python package in dir is installed in e. Installers do not record extras, so it returns
// those whose dependencies are all installed.
func (e *Environment) Package(dir string) (extras []string, installed bool) {
	files, own, have := os.DirFS(e.Path), "", map[string]bool{}
	packages, _ := fs.Glob(files, sitePackages+"*.dist-info") // the pattern is valid
	for _, info := range packages {
		name, _, _ := strings.Cut(path.Base(info), "-")
		if have[normalize(name)] = true; origin(files, info) == dir {
			own = info
		}
	}
	if own == "" {
		return nil, hasEggLink(files, dir)
	}
	delete(have, normalize(strings.Split(path.Base(own), "-")[0])) // an extra such as "all" only names other extras
	metadata, _ := fs.ReadFile(files, own+"/METADATA")             // without it there are no extras
	complete := map[string]bool{}
	for _, m := range optional().FindAllStringSubmatch(string(metadata), -1) {
		soFar, seen := complete[m[2]]
		complete[m[2]] = (soFar || !seen) && have[normalize(m[1])]
	}
	maps.DeleteFunc(complete, func(_ string, ok bool) bool { return !ok })
	return slices.Sorted(maps.Keys(complete)), true
}

func normalize(name string) string { return separators().ReplaceAllString(strings.ToLower(name), "-") }

// origin returns the directory that a package was installed from, or ""; see PEP 610.
func origin(files fs.FS, info string) string {
	var source struct{ URL string }
	if text, err := fs.ReadFile(files, info+"/direct_url.json"); err != nil || json.Unmarshal(text, &source) != nil {
		return ""
	}
	if u, err := url.Parse(source.URL); err == nil && u.Scheme == "file" {
		return filepath.Clean(u.Path)
	}
	return ""
}

// hasEggLink reports whether "setup.py develop", which older versions of pip run, has installed dir.
func hasEggLink(files fs.FS, dir string) bool {
	links, _ := fs.Glob(files, sitePackages+"*.egg-link") // the pattern is valid
	return slices.ContainsFunc(links, func(link string) bool {
		text, _ := fs.ReadFile(files, link) // the code's directory, and the way from there to setup.py
		return filepath.Join(strings.Split(string(text), "\n")...) == dir
	})
}
