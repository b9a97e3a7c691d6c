package workspace

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// dependenciesFile returns the file that marks e as built with the given [SetupPlan.Dependencies]. A build cannot write it.
func (e Environment) dependenciesFile(hash string) string { return string(e) + "/dependencies-" + hash }

// Reuse changes a plan whose environment is not built, so that it derives one from the newest complete environment with
// the same Dependencies, if there is any. It prefers an environment that has already been derived.
func (r *Root) Reuse(tenant string, p *SetupPlan) {
	if p.Environment.Use() {
		return
	}
	whole, bases := p.Environment, completeEnvironments(filepath.Dir(string(p.Environment)), p.Dependencies)
	if whole.Use() { // its build has just ended
		return
	}
	for _, base := range bases {
		// The time is part of the key, because links into an evicted base may not fit one that was built again.
		p.Base, p.Environment = base.Environment, r.Environment(tenant, fmt.Appendf(nil, "%s %s %d", whole, base.Environment, base.begun.UnixNano()))
		if p.Environment.Use() {
			break
		}
	}
	if slices.ContainsFunc(bases, func(b completeEnvironment) bool { return b.Environment == p.Environment }) {
		p.Base = "" // its build found other dependencies, and installed them all
	}
	if p.Base != "" {
		p.Base.Use()
	}
}

// completeEnvironment is a built environment that links to no other, and from which others can be derived.
type completeEnvironment struct {
	Environment
	begun time.Time
}

// completeEnvironments returns those in a tenant's directory that have the given dependencies, the oldest first.
func completeEnvironments(dir, dependencies string) (found []completeEnvironment) {
	exists := func(name string) bool { _, err := os.Lstat(name); return err == nil }
	entries, _ := os.ReadDir(dir) // it does not exist before the tenant's first build
	for _, entry := range entries {
		e := Environment(filepath.Join(dir, entry.Name()))
		info, err := os.Lstat(e.dependenciesFile(dependencies))
		if err == nil && len(entry.Name()) == nameLength && exists(e.ready()) && exists(e.build()+"/packages.json") {
			found = append(found, completeEnvironment{e, info.ModTime()})
		}
	}
	slices.SortStableFunc(found, func(a, b completeEnvironment) int { return a.begun.Compare(b.begun) })
	return found
}
