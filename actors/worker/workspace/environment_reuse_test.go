package workspace

import (
	"errors"
	"os"
	"testing"
	"time"
)

func TestReuse(t *testing.T) {
	root, err := OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	plan := func(tenant, dependencies, code string) *SetupPlan {
		p := &SetupPlan{Environment: root.Environment(tenant, []byte(dependencies+code)), Dependencies: dependencies}
		root.Reuse(tenant, p)
		return p
	}
	now := time.Now()
	build := func(p *SetupPlan, complete bool) Environment {
		e := p.Environment
		_, err := e.Admit(false)
		now = now.Add(time.Minute)
		err = errors.Join(err, e.Begin(t.Context(), &Plan{Setup: p}, 0, 0), os.Chtimes(e.dependenciesFile(p.Dependencies), now, now))
		if complete {
			err = errors.Join(err, os.WriteFile(e.build()+"/packages.json", nil, 0o600))
		}
		if err := errors.Join(err, os.WriteFile(e.ready(), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		return e
	}
	check := func(what string, p *SetupPlan, base Environment, built bool) {
		t.Helper()
		if p.Base != base || p.Environment.Use() != built {
			t.Errorf("%s: got %+v, want the base %q and built = %t", what, p, base, built)
		}
	}
	first := build(plan("lab", "a", "1"), true)
	build(plan("lab", "a", "2"), false)
	check("the first code", plan("lab", "a", "1"), "", true)
	check("an edit", plan("lab", "a", "3"), first, false)
	check("other dependencies", plan("lab", "b", "2"), "", false)
	check("another tenant", plan("other", "a", "2"), "", false)

	second := build(plan("lab", "a", "3"), true)
	check("code that computed other dependencies", plan("lab", "a", "3"), "", true)
	check("an edit of that code", plan("lab", "a", "4"), second, false)
	check("an earlier edit", plan("lab", "a", "2"), first, true)

	if err := errors.Join(first.Remove(), second.Remove()); err != nil {
		t.Fatal(err)
	}
	check("after an eviction", plan("lab", "a", "2"), "", false)
	build(plan("lab", "a", "1"), true)
	check("after the base was built again", plan("lab", "a", "2"), first, false)
}
