package deploy

import (
	"bytes"
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// TestOtherSystems type-checks the CLI and the public packages for other operating systems, without cgo. It does not
// compile them, which would take minutes with a cold cache; "make cross" does that.
func TestOtherSystems(t *testing.T) {
	testenv.Integration(t)
	for _, target := range []string{"windows/amd64", "darwin/arm64", "linux/arm"} {
		t.Run(target, func(t *testing.T) {
			t.Parallel()
			system, arch, _ := strings.Cut(target, "/")
			list := exec.Command("go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Module", "../cmd/entropy", "../job", "../entropytest")
			list.Env = append(os.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0")
			var complaints bytes.Buffer
			list.Stderr = &complaints
			out, err := list.Output()
			if err != nil {
				t.Fatalf("go list: %v\n%s", err, complaints.Bytes())
			}
			c := &crossCheck{t: t, files: token.NewFileSet(), known: map[string]*types.Package{"unsafe": types.Unsafe}, sizes: types.SizesFor("gc", arch)}
			for d := json.NewDecoder(bytes.NewReader(out)); ; { // each package comes after those that it imports
				var p listedPackage
				if err := d.Decode(&p); errors.Is(err, io.EOF) {
					break
				} else if err != nil {
					t.Fatal(err)
				}
				c.check(&p)
			}
			if c.own < 30 {
				t.Errorf("only %d packages of this module were checked", c.own)
			}
		})
	}
}

// listedPackage holds the output of go list for one package.
type listedPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string // the standard library's copies of other modules
	Module          *struct{ Main bool }
}

// crossCheck checks the packages of a program, one after the other.
type crossCheck struct {
	t     *testing.T
	files *token.FileSet
	known map[string]*types.Package
	sizes types.Sizes
	own   int // packages of this module
}

func (c *crossCheck) check(p *listedPackage) {
	if p.ImportPath == "unsafe" {
		return
	}
	own := p.Module != nil && p.Module.Main
	if own {
		c.own++
	}
	var files []*ast.File
	for _, name := range p.GoFiles {
		f, err := parser.ParseFile(c.files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			c.t.Fatal(err)
		}
		files = append(files, f)
	}
	conf := types.Config{
		Sizes: c.sizes, IgnoreFuncBodies: !own, Importer: importFunc(func(path string) (*types.Package, error) {
			if mapped := p.ImportMap[path]; mapped != "" {
				path = mapped
			}
			return c.known[path], nil
		}),
		Error: func(err error) {
			if own {
				c.t.Errorf("%v (internal/host/system and persistence/sqlite3 have what differs between systems)", err)
			}
		},
	}
	c.known[p.ImportPath], _ = conf.Check(p.ImportPath, c.files, files, nil) // errors go to the callback above
}

type importFunc func(path string) (*types.Package, error)

// Import implements [types.Importer].
func (f importFunc) Import(path string) (*types.Package, error) { return f(path) }
