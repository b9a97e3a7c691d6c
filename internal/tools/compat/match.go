package main

import (
	"go/types"
	"iter"
	"slices"
)

// match is like [types.Identical], but compares type a of the old version with type b of the new one. A type that the
// module defines matches its replacement in d.successors.
func (d *differ) match(a, b types.Type) bool {
	b = types.Unalias(b)
	switch a := types.Unalias(a).(type) {
	case *types.Basic:
		b, ok := b.(*types.Basic)
		return ok && a.Kind() == b.Kind()
	case *types.Pointer:
		b, ok := b.(*types.Pointer)
		return ok && d.match(a.Elem(), b.Elem())
	case *types.Slice:
		b, ok := b.(*types.Slice)
		return ok && d.match(a.Elem(), b.Elem())
	case *types.Array:
		b, ok := b.(*types.Array)
		return ok && a.Len() == b.Len() && d.match(a.Elem(), b.Elem())
	case *types.Map:
		b, ok := b.(*types.Map)
		return ok && d.match(a.Key(), b.Key()) && d.match(a.Elem(), b.Elem())
	case *types.Chan:
		b, ok := b.(*types.Chan)
		return ok && a.Dir() == b.Dir() && d.match(a.Elem(), b.Elem())
	case *types.Struct:
		b, ok := b.(*types.Struct)
		return ok && pairwise(a.Fields(), b.Fields(), d.matchFields)
	case *types.Signature:
		b, ok := b.(*types.Signature)
		return ok && d.matchSignatures(a, b)
	case *types.Interface:
		b, ok := b.(*types.Interface)
		return ok && pairwise(a.Methods(), b.Methods(), d.matchMethods) && d.matchTypeSets(a, b)
	case *types.Union:
		b, ok := b.(*types.Union)
		return ok && pairwise(a.Terms(), b.Terms(), d.matchTerms)
	case *types.TypeParam:
		b, ok := b.(*types.TypeParam)
		return ok && a.Index() == b.Index()
	case *types.Named:
		b, ok := b.(*types.Named)
		return ok && d.matchNamed(a, b)
	}
	return false
}

func (d *differ) matchNamed(a, b *types.Named) bool {
	if a.TypeParams().Len() > 0 {
		if !pairwise(a.TypeArgs().Types(), b.TypeArgs().Types(), d.match) {
			return false
		}
		a, b = a.Origin(), b.Origin()
	}
	if pkg := a.Obj().Pkg(); pkg == nil || !d.before.owns(pkg.Path()) {
		return a.Obj() == b.Obj() // both versions share their dependencies
	}
	// Unexported and internal types may be renamed freely, so they are not paired by name. Pair such a type with the first
	// type that the new version uses in its place.
	d.pair(a, b)
	return types.Identical(d.successors[a], b)
}

// pair records b as the successor of type a, unless a successor is already recorded.
func (d *differ) pair(a, b *types.Named) {
	if a.TypeParams().Len() > 0 {
		b = b.Origin()
	}
	if d.successors[a] == nil {
		d.successors[a] = b
		d.paired = append(d.paired, a)
	}
}

func (d *differ) matchSignatures(a, b *types.Signature) bool {
	matchVars := func(x, y *types.Var) bool { return d.match(x.Type(), y.Type()) }
	return a.Variadic() == b.Variadic() &&
		d.matchTypeParams(a.TypeParams(), b.TypeParams()) &&
		pairwise(a.Params().Variables(), b.Params().Variables(), matchVars) &&
		pairwise(a.Results().Variables(), b.Results().Variables(), matchVars)
}

func (d *differ) matchTypeParams(a, b *types.TypeParamList) bool {
	return pairwise(a.TypeParams(), b.TypeParams(), func(x, y *types.TypeParam) bool {
		return d.match(x.Constraint(), y.Constraint())
	})
}

// matchTypeSets compares what two constraints require besides methods.
func (d *differ) matchTypeSets(a, b *types.Interface) bool {
	return a.IsMethodSet() && b.IsMethodSet() || pairwise(a.EmbeddedTypes(), b.EmbeddedTypes(), d.match)
}

func (d *differ) matchFields(a, b *types.Var) bool {
	return a.Name() == b.Name() && a.Embedded() == b.Embedded() && d.match(a.Type(), b.Type())
}

func (d *differ) matchMethods(a, b *types.Func) bool {
	return a.Name() == b.Name() && d.match(a.Type(), b.Type())
}

func (d *differ) matchTerms(a, b *types.Term) bool {
	return a.Tilde() == b.Tilde() && d.match(a.Type(), b.Type())
}

// pairwise reports whether two sequences have the same length and match at each position.
func pairwise[T any](a, b iter.Seq[T], match func(T, T) bool) bool {
	return slices.EqualFunc(slices.Collect(a), slices.Collect(b), match)
}

// typeParams returns the type parameters of a defined type or an alias.
func typeParams(t types.Type) *types.TypeParamList {
	if generic, ok := t.(interface{ TypeParams() *types.TypeParamList }); ok {
		return generic.TypeParams()
	}
	return nil
}

// origin returns the generic type that t instantiates, or else t.
func origin(t types.Type) types.Type {
	if named, ok := types.Unalias(t).(*types.Named); ok {
		return named.Origin()
	}
	return t
}
