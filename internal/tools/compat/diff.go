package main

import (
	"cmp"
	"fmt"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
)

// A differ compares two versions of the module. Throughout, a is from the old version and
// b from the new one.
type differ struct {
	before *tree
	// successors maps each defined type of the old version to the type that replaces it,
	// wherever that is declared.
	successors map[*types.Named]*types.Named
	paired     []*types.Named // the keys of successors, in order of discovery
	breaks     []string
}

// diff returns the breaking changes between two versions, sorted.
func diff(before, after *tree) ([]string, error) {
	d := &differ{before: before, successors: map[*types.Named]*types.Named{}}
	names, err := d.pairNames(after)
	if err != nil {
		return nil, err
	}
	for _, n := range names {
		d.compareObjects(n.a, n.b)
	}
	// d.paired grows during the loop, because members can expose further unexported or internal types.
	for i := 0; i < len(d.paired); i++ {
		d.compareDefined(d.paired[i], d.successors[d.paired[i]])
	}
	d.compareImplementations()
	slices.Sort(d.breaks)
	return slices.Compact(d.breaks), nil
}

type namePair struct{ a, b types.Object }

// pairNames pairs each exported name of the old version with the same name in the new version. For a type, it also
// records the new type in d.successors, following aliases.
func (d *differ) pairNames(after *tree) (names []namePair, err error) {
	paths, err := d.before.importable()
	if err != nil {
		return nil, err
	}
	for _, pkg := range paths {
		if ok, err := after.offers(pkg); err != nil {
			return nil, err
		} else if !ok {
			d.report(d.shorten(pkg), "package removed")
			continue
		}
		oldPkg, oldErr := d.before.Import(pkg)
		newPkg, newErr := after.Import(pkg)
		if err := cmp.Or(oldErr, newErr); err != nil {
			return nil, err
		}
		if oldPkg.Name() != newPkg.Name() {
			d.report(d.shorten(pkg), "package renamed to %s", newPkg.Name())
		}
		for _, name := range oldPkg.Scope().Names() {
			if !token.IsExported(name) {
				continue
			}
			a, b := oldPkg.Scope().Lookup(name), newPkg.Scope().Lookup(name)
			names = append(names, namePair{a, b})
			if kind(a) == "type" && kind(b) == "type" {
				oldType, defined := a.Type().(*types.Named)
				if newType, ok := types.Unalias(b.Type()).(*types.Named); defined && ok {
					d.pair(oldType, newType)
				}
			}
		}
	}
	return names, nil
}

// compareObjects compares two package-level declarations of one name.
func (d *differ) compareObjects(a, b types.Object) {
	name := d.nameOf(a)
	switch {
	case b == nil:
		d.report(name, "removed")
	case kind(a) != kind(b) && (kind(a) != "func" || kind(b) != "var"):
		d.report(name, "changed from %s to %s", kind(a), kind(b))
	case kind(a) == "type" && !d.matchTypeParams(typeParams(a.Type()), typeParams(b.Type())):
		d.report(name, "type parameters changed")
	case kind(a) == "type" && typeParams(a.Type()).Len() > 0:
		// A generic alias resolves to an instantiation of its target, so compare the types without their type arguments.
		if !d.match(origin(a.Type()), origin(b.Type())) {
			d.reportChange(name, a.Type(), b.Type())
		}
	case !d.match(a.Type(), b.Type()):
		d.reportChange(name, types.Unalias(a.Type()), types.Unalias(b.Type()))
	case kind(a) == "const":
		x, y := a.(*types.Const).Val(), b.(*types.Const).Val()
		if x.ExactString() != y.ExactString() {
			d.report(name, "value changed from %s to %s", x.ExactString(), y.ExactString())
		}
	}
}

// compareDefined compares the contents of a defined type and its successor.
func (d *differ) compareDefined(a, b *types.Named) {
	name := d.nameOf(a.Obj())
	_, wasStruct := a.Underlying().(*types.Struct)
	_, isStruct := b.Underlying().(*types.Struct)
	switch {
	case wasStruct && isStruct:
		d.compareFields(name, a, b)
	case types.IsInterface(a) && types.IsInterface(b):
		d.compareInterfaces(name, a.Underlying().(*types.Interface), b.Underlying().(*types.Interface))
	case !d.match(a.Underlying(), b.Underlying()):
		d.reportChange(name, a.Underlying(), b.Underlying())
	}
	d.compareMethods(name, a, b)
}

func (d *differ) compareFields(name string, a, b *types.Named) {
	for _, field := range fieldNames(a, map[types.Type]bool{}) {
		x, oldPath, _ := types.LookupFieldOrMethod(a, true, nil, field)
		y, newPath, _ := types.LookupFieldOrMethod(b, true, nil, field)
		switch {
		case kind(x) != "var": // ambiguous, or hidden by a method
		case kind(y) != "var":
			d.report(name+"."+field, "removed")
		case !d.match(x.Type(), y.Type()):
			d.reportChange(name+"."+field, x.Type(), y.Type())
		case len(oldPath) == 1 && len(newPath) > 1:
			d.report(name+"."+field, "moved to an embedded struct, so a literal cannot set it")
		}
	}
	if types.Comparable(a) && !types.Comparable(b) {
		d.report(name, "no longer comparable")
	}
}

// fieldNames returns the exported fields of a struct and of the structs it embeds.
func fieldNames(t types.Type, seen map[types.Type]bool) (names []string) {
	if p, ok := t.Underlying().(*types.Pointer); ok {
		t = p.Elem()
	}
	s, ok := t.Underlying().(*types.Struct)
	if !ok || seen[s] {
		return nil
	}
	seen[s] = true
	for f := range s.Fields() {
		if f.Exported() {
			names = append(names, f.Name())
		}
		if f.Embedded() {
			names = append(names, fieldNames(f.Type(), seen)...)
		}
	}
	return names
}

func (d *differ) compareMethods(name string, a, b *types.Named) {
	oldValue, newValue := types.NewMethodSet(a), types.NewMethodSet(b)
	oldAll, newAll := oldValue, newValue
	if !types.IsInterface(a) {
		oldAll = types.NewMethodSet(types.NewPointer(a))
	}
	if !types.IsInterface(b) {
		newAll = types.NewMethodSet(types.NewPointer(b))
	}
	for x := range oldAll.Methods() {
		method := x.Obj().Name()
		if !x.Obj().Exported() {
			continue
		}
		switch y := newAll.Lookup(nil, method); {
		case y == nil:
			d.report(name+"."+method, "removed")
		case !d.match(x.Type(), y.Type()):
			d.reportChange(name+"."+method, x.Type(), y.Type())
		case oldValue.Lookup(nil, method) != nil && newValue.Lookup(nil, method) == nil:
			d.report(name+"."+method, "now needs a pointer receiver")
		}
	}
}

// compareInterfaces reports the changes that break existing implementations of an interface.
func (d *differ) compareInterfaces(name string, a, b *types.Interface) {
	old := types.NewMethodSet(a)
	for m := range b.Methods() {
		if m.Exported() && old.Lookup(nil, m.Name()) == nil || !m.Exported() && !sealed(a) {
			d.report(name+"."+m.Name(), "added to the interface")
		}
	}
	if !d.matchTypeSets(a, b) {
		d.report(name, "type set changed")
	}
}

// compareImplementations reports types that no longer implement an interface with unexported methods. That happens when
// the type and the interface move to different packages.
func (d *differ) compareImplementations() {
	for _, iface := range d.paired {
		oldIface, _ := iface.Underlying().(*types.Interface)
		newIface, _ := d.successors[iface].Underlying().(*types.Interface)
		if oldIface == nil || newIface == nil || !sealed(oldIface) {
			continue
		}
		for _, a := range d.paired {
			b := d.successors[a]
			if types.Implements(a, oldIface) && !types.Implements(b, newIface) ||
				types.Implements(types.NewPointer(a), oldIface) && !types.Implements(types.NewPointer(b), newIface) {
				d.report(d.nameOf(a.Obj()), "no longer implements %s", d.nameOf(iface.Obj()))
			}
		}
	}
}

// sealed reports whether an interface has an unexported method.
func sealed(t *types.Interface) bool {
	return slices.ContainsFunc(slices.Collect(t.Methods()), func(m *types.Func) bool { return !m.Exported() })
}

func kind(obj types.Object) string {
	switch obj.(type) {
	case *types.Const:
		return "const"
	case *types.Var:
		return "var"
	case *types.Func:
		return "func"
	case *types.TypeName:
		return "type"
	}
	return ""
}

func (d *differ) report(name, format string, args ...any) {
	d.breaks = append(d.breaks, name+": "+fmt.Sprintf(format, args...))
}

func (d *differ) reportChange(name string, a, b types.Type) {
	d.report(name, "changed from %s to %s", types.TypeString(a, (*types.Package).Name), types.TypeString(b, (*types.Package).Name))
}

func (d *differ) nameOf(obj types.Object) string {
	return d.shorten(obj.Pkg().Path()) + "." + obj.Name()
}

// shorten returns an import path relative to the module, or the last element for its root.
func (d *differ) shorten(pkg string) string {
	if rest, ok := strings.CutPrefix(pkg, d.before.module+"/"); ok {
		return rest
	}
	return path.Base(pkg)
}
