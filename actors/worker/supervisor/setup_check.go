package supervisor

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/installed"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
)

// checkEnvironment notes the software of a job in a copy, if that differs from the submitter's. It costs a few directory listings.
func (d *directory) checkEnvironment(c *jobs.Completion) {
	spec := &d.item.Assignment.Spec
	if !hereInCopy(spec) || spec.Env[installed.PythonVariable]+spec.Env[installed.PackagesVariable] == "" {
		return
	}
	_ = d.item.As.Do(func() error { // starting the job reports an unusable account
		c.Notes = append(c.Notes, d.software().Report(spec.Env)...)
		return nil
	})
}

// software lists the built environment or, if that has no Python, the worker's own.
func (d *directory) software() installed.List {
	read := func(dir string) installed.List {
		return installed.Read(func(pattern string) ([]string, error) { return jobfs.Glob(dir, pattern) }, func(string) bool { return true })
	}
	if p := d.place.plan.Setup; p != nil {
		if built := read(p.Environment.Dir()); !built.IsZero() {
			return built
		}
	}
	spec := &d.item.Assignment.Spec
	inCopy := func(dir string) bool { return strings.HasPrefix(dir, spec.Here.Dir.Path+"/") }
	python := installed.Interpreter(spec.Command[0], slices.DeleteFunc(filepath.SplitList(searchPath(spec)+":"+workerPath()), inCopy))
	if python == "" {
		return installed.List{}
	}
	if prefix := filepath.Dir(filepath.Dir(python)); len(filesIn(prefix, "pyvenv.cfg", "conda-meta")) > 0 {
		return read(prefix)
	}
	return installed.List{Python: installed.VersionOf(python)} // a system's packages have no single place
}
