package recipe

import (
	_ "embed"
	"path"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/shell"
)

const (
	npmFile     = "package.json"
	npmLockFile = "package-lock.json"
)

//go:embed npm.cjs
var npmProgram string

// useNPM completes the recipe for the npm project in dir.
func (r *Recipe) useNPM(dir string) {
	r.Script, r.Required = shell.Words("node", "-e", npmProgram, "./"+dir, Activation), append(r.Required, path.Join(dir, npmFile))
	r.Optional = []string{path.Join(dir, npmLockFile), path.Join(dir, "npm-shrinkwrap.json"), path.Join(dir, ".npmrc")}
}

var localNPMDependency = lazyregexp.New(`"workspaces"|"file:|ependencies"\s*:\s*\{[^}]*:\s*"\.`)

// addNPM records the project's other package.json files and archives, if the npm project in dir has local dependencies.
func (f *finder) addNPM(dir string) {
	if !localNPMDependency().MatchString(f.files.text(path.Join(dir, npmFile))) {
		return
	}
	for _, name := range f.scan() {
		if (path.Base(name) == npmFile || path.Ext(name) == ".tgz") && !strings.Contains("/"+name, "/node_modules/") {
			f.archives = f.files.appendPath(f.archives, "", name)
		}
	}
}
