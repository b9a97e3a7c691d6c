package slurmcmd

import (
	"strings"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/files/smallfile"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// setEnvironment adds the variables selected by --export to the job's environment. Variables set by the script's
// #ENTROPY lines take precedence.
func (b *batchJob) setEnvironment() error {
	environ := submit.Environ(b.a)
	if b.script.Options.Has("export-file") {
		text, err := smallfile.Read(b.script.Options["export-file"])
		if err != nil {
			return cli.Usagef("--export-file: %v", err)
		}
		environ = strings.FieldsFunc(string(text), func(r rune) bool { return r == 0 })
	}
	env, err := slurm.Export(b.script.Options["export"], environ)
	if err != nil {
		return cli.Usagef("%v", err)
	}
	return submit.Exporter{App: b.a, Outer: b.outer, Inform: b.inform}.Add(&b.sub.Spec, env)
}
