package main

import (
	"fmt"
	"go/types"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/golden"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// TestExported generates api/exported.txt, so that code review shows every name added to the stable API.
func TestExported(t *testing.T) {
	testenv.Integration(t)
	_, module, err := openTrees(nil, "../../..")
	if err != nil {
		t.Fatal(err)
	}
	paths, err := module.importable()
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, path := range paths {
		pkg, err := module.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		short := strings.TrimPrefix(path, "github.com/entropy-fabric/")
		for _, name := range pkg.Scope().Names() {
			o := pkg.Scope().Lookup(name)
			if !o.Exported() {
				continue
			}
			lines = append(lines, fmt.Sprintf("%s.%s %s\n", short, name, kind(o)))
			if named, ok := types.Unalias(o.Type()).(*types.Named); ok && kind(o) == "type" {
				// The members of an alias are listed where the type is declared, unless that is internal.
				if home := named.Obj().Pkg(); home == pkg || home != nil && strings.Contains(home.Path(), "/internal/") {
					for _, member := range exportedMembers(named) {
						lines = append(lines, fmt.Sprintf("%s.%s.%s\n", short, name, member))
					}
				}
			}
		}
	}
	slices.Sort(lines)
	const head = "# The exported names of all importable packages. \"make generate\" writes this file.\n"
	golden.Check(t, "../../../api/exported.txt", []byte(head+strings.Join(lines, "")))
}

// exportedMembers returns the fields of a type and its methods, promoted methods included.
func exportedMembers(t *types.Named) (members []string) {
	var receiver types.Type = types.NewPointer(t)
	switch u := t.Underlying().(type) {
	case *types.Interface:
		receiver = t
	case *types.Struct:
		for f := range u.Fields() {
			if f.Exported() {
				members = append(members, f.Name()+" field")
			}
		}
	}
	for m := range types.NewMethodSet(receiver).Methods() {
		if m.Obj().Exported() {
			members = append(members, m.Obj().Name()+" method")
		}
	}
	return members
}
