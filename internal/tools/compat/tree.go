package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A tree is one version of the module. It type-checks the module's own declarations from
// source, so nothing in it is compiled.
type tree struct {
	dir, module  string
	fset         *token.FileSet
	dependencies types.Importer
	packages     map[string]*types.Package
}

// openTrees opens the old versions and the new one. They share the new version's dependencies, whose
// export data is usually in the build cache. A dependency that was dropped since is built for the
// first old version that has it.
func openTrees(oldDirs []string, newDir string) (before []*tree, after *tree, err error) {
	module, err := goList(newDir, "-m")
	if err != nil {
		return nil, nil, err
	}
	external, err := goList(newDir, "-deps", "-f", "{{if not (and .Module .Module.Main)}}{{.ImportPath}}{{end}}", "./...")
	if err != nil {
		return nil, nil, err
	}
	exports := exportFiles{}
	if err := exports.add(newDir, strings.Fields(external)...); err != nil {
		return nil, nil, err
	}
	fset := token.NewFileSet()
	dependencies := importer.ForCompiler(fset, "gc", func(pkg string) (io.ReadCloser, error) {
		var err error
		for _, dir := range oldDirs {
			if exports[pkg] == "" {
				err = exports.add(dir, pkg)
			}
		}
		if err != nil {
			return nil, err
		}
		return os.Open(exports[pkg])
	})
	open := func(dir string) *tree {
		return &tree{dir: dir, module: module, fset: fset, dependencies: dependencies, packages: map[string]*types.Package{}}
	}
	for _, dir := range oldDirs {
		before = append(before, open(dir))
	}
	return before, open(newDir), nil
}

// exportFiles maps import paths to export data in the build cache.
type exportFiles map[string]string

func (e exportFiles) add(dir string, packages ...string) error {
	if len(packages) == 0 {
		return nil
	}
	out, err := goList(dir, append([]string{"-export", "-f", "{{.ImportPath}} {{.Export}}"}, packages...)...)
	for line := range strings.SplitSeq(out, "\n") {
		pkg, file, _ := strings.Cut(line, " ")
		e[pkg] = file
	}
	return err
}

func goList(dir string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command("go", append([]string{"list"}, args...)...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go list in %s: %w\n%s", dir, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// importable returns the import paths of the packages that other modules can import.
func (t *tree) importable() (paths []string, err error) {
	root := os.DirFS(t.dir)
	err = fs.WalkDir(root, ".", func(dir string, d fs.DirEntry, err error) error {
		if err != nil || !d.IsDir() {
			return err
		}
		if dir != "." {
			_, err := fs.Stat(root, path.Join(dir, "go.mod"))
			otherModule := err == nil
			if otherModule || slices.Contains([]string{"internal", "testdata", "vendor"}, d.Name()) || strings.ContainsAny(d.Name()[:1], "._") {
				return fs.SkipDir
			}
		}
		pkg := path.Join(t.module, dir)
		ok, err := t.offers(pkg)
		if ok {
			paths = append(paths, pkg)
		}
		return err
	})
	if err == nil && len(paths) == 0 {
		err = fmt.Errorf("%s has no importable packages", t.dir)
	}
	return paths, err
}

// offers reports whether the tree has a package at an import path, other than a command.
func (t *tree) offers(pkg string) (bool, error) {
	if _, err := os.Stat(t.dirOf(pkg)); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	p, err := build.ImportDir(t.dirOf(pkg), 0)
	if _, empty := errors.AsType[*build.NoGoError](err); empty {
		return false, nil
	}
	return err == nil && !p.IsCommand() && len(p.GoFiles)+len(p.CgoFiles) > 0, err
}

func (t *tree) owns(pkg string) bool { return pkg == t.module || strings.HasPrefix(pkg, t.module+"/") }

func (t *tree) dirOf(pkg string) string {
	return filepath.Join(t.dir, filepath.FromSlash(strings.TrimPrefix(pkg, t.module)))
}

// Import implements [types.Importer].
func (t *tree) Import(pkg string) (*types.Package, error) {
	if !t.owns(pkg) {
		return t.dependencies.Import(pkg)
	}
	if p := t.packages[pkg]; p != nil {
		return p, nil
	}
	source, err := build.ImportDir(t.dirOf(pkg), 0)
	if err != nil {
		return nil, err
	}
	var files []*ast.File
	for _, name := range slices.Concat(source.GoFiles, source.CgoFiles) {
		f, err := parser.ParseFile(t.fset, filepath.Join(source.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	conf := types.Config{Importer: t, IgnoreFuncBodies: true, FakeImportC: true}
	p, err := conf.Check(pkg, t.fset, files, nil)
	if err != nil {
		return nil, err
	}
	t.packages[pkg] = p
	return p, nil
}
