package allow

import (
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestASetupWithFilesNeedsShipped(t *testing.T) {
	for name, spec := range map[string]entropy.JobSpec{
		"no files":    {},
		"a project":   {Project: &entropy.Tree{}},
		"an input":    {Inputs: []entropy.Input{{Path: "a"}}},
		"a directory": {InputTrees: []entropy.Tree{{Path: "a"}}},
		"results":     {After: []entropy.Dependency{{Job: "a", Into: "a"}}},
	} {
		spec.Command, spec.Setup = []string{"/bin/sh", "-c", "install"}, &entropy.Setup{Command: "install"}
		for _, shipped := range []bool{false, true} {
			p := Policy{Shipped: shipped, Commands: []Command{{Path: "/bin/sh", Interpreter: true, Args: spec.Command[1:]}}}
			if _, err := p.Check(&jobs.Assignment{Spec: spec}, "/bin/sh"); (err == nil) != (shipped || name == "no files") {
				t.Errorf("%s with shipped: %t: %v", name, shipped, err)
			}
		}
	}
}
