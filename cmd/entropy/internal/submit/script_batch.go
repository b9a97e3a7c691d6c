package submit

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/smallfile"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// ScriptName is the input that holds a batch script. Slurm gives its copy the same name.
const ScriptName = "slurm_script"

// BatchScript is a script of sbatch, with its options translated to flags.
type BatchScript struct {
	Options     slurm.Options // the script's options, overridden by the user's
	Translation *translation
	Flags       *Flags

	tmp string // temporary directory with the copy to upload
}

// Close removes the copy of the script.
func (b *BatchScript) Close() { os.RemoveAll(b.tmp) }

// batchOptions lists the options that sbatch accepts without a warning, in addition to translatedOptions.
var batchOptions = strings.Fields(`chdir comment deadline distribution error exclude export export-file gpu-bind ignore-pbs input mail-type mail-user
	nodefile open-mode output parsable propagate quiet shared ship signal test-only wait wait-all-nodes wrap`)

// UnusableForSbatch returns why sbatch ignores an option, or "".
func UnusableForSbatch(option string) string {
	if slices.Contains(slices.Concat(translatedOptions, batchOptions, refusedOptions), option) {
		return ""
	}
	return cmp.Or(map[string]string{"exclusive": "reserve a whole worker by its number of CPUs, with --cpus-per-task",
		"get-user-env": "start the script with #!/bin/bash -l to read the login files",
		"qos":          "use priorities and queue limits instead"}[option], noEquivalent)
}

// unusableInScript is like [UnusableForSbatch], for an #SBATCH line.
func unusableInScript(option string) string {
	if option == "wrap" {
		return "it works only on the command line"
	}
	return UnusableForSbatch(option)
}

// Read merges the script's options with those that were given, and turns them into flags. The path is used to identify
// the script in messages.
func (b *BatchScript) Read(a *cli.App, path string, text []byte, given slurm.Options) error {
	dir, err := os.MkdirTemp("", "entropy-script-")
	if err != nil {
		return err
	}
	s := &script{path: path, shipped: filepath.Join(dir, ScriptName), batch: true}
	b.tmp = dir
	if err := cmp.Or(os.WriteFile(s.shipped, text, 0o700), s.readHeader()); err != nil {
		return err
	}
	own, notes, err := readForeign(path, s.foreign, unusableInScript)
	if given.Has("ignore-pbs") || own.Has("ignore-pbs") {
		own, notes, err = readForeign(path, slices.DeleteFunc(s.foreign, func(l foreignLine) bool { return l.mark == pbsMark }), unusableInScript)
	}
	if err != nil {
		return err
	}
	b.Options = maps.Clone(own)
	b.Options.Override(given)
	if err := b.readNodeFile(); err != nil {
		return err
	}
	if b.Translation, err = translate(b.Options, a.Now()); err != nil {
		return err
	}
	for _, note := range slices.Concat(notes, s.late, b.Translation.notes, b.Options.Caveats()) {
		a.Remarkf("%s", note)
	}
	// The command line overrides the #ENTROPY lines, which override the #SBATCH lines.
	s.translated = directive{1, b.Translation.Words}
	overrides := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(Flags).Register(overrides)
	for option, flag := range map[string]string{"job-name": "name", "time": "run-timeout",
		"partition": "queue", "array": "array", "mem": "mem", "cpus-per-task": "cpus"} {
		if at := slices.Index(b.Translation.Words, "--"+flag); at >= 0 && given.Has(option) {
			_ = overrides.Set(flag, b.Translation.Words[at+1]) // s.flags parses the same value below, and reports it if invalid
		}
	}
	b.Flags, err = s.flags(overrides)
	return err
}

func (b *BatchScript) readNodeFile() error {
	if !b.Options.Has("nodefile") {
		return nil
	}
	text, err := smallfile.Read(b.Options["nodefile"])
	if err != nil {
		return cli.Usagef("--nodefile: %v", err)
	}
	hosts := make(map[string]bool)
	for name := range strings.FieldsSeq(strings.TrimPrefix(string(text), "\ufeff")) {
		if hosts[name] = true; len(hosts) > slurm.MaxHosts {
			return cli.Usagef("--nodefile: the file lists more than %d hosts", slurm.MaxHosts)
		}
	}
	b.Options["nodelist"] = strings.Join(slices.Sorted(maps.Keys(hosts)), ",")
	return nil
}

// SetArrayVariables sets the SLURM_ variables that describe an array, or removes them if array is nil.
func SetArrayVariables(v map[string]string, array *entropy.ArraySpec) {
	maps.DeleteFunc(v, func(name, _ string) bool { return strings.HasPrefix(name, "SLURM_ARRAY_TASK_") })
	if array != nil {
		first, last, step := array.First, array.First+array.Len()-1, 1
		if n := len(array.Indices); n > 0 {
			first, last = array.Indices[0], array.Indices[n-1]
			if n > 1 && (array.Indices[1]-first)*(n-1) == last-first {
				step = array.Indices[1] - first
			}
		}
		for name, n := range map[string]int{"COUNT": array.Len(), "MIN": first, "MAX": last, "STEP": step} {
			v["SLURM_ARRAY_TASK_"+name] = strconv.Itoa(n)
		}
	}
}
