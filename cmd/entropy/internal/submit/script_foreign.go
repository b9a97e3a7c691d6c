package submit

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// Prefixes of other schedulers' directives.
const (
	slurmMark = "#SBATCH"
	pbsMark   = "#PBS"
)

// foreignLine is an #SBATCH or #PBS directive.
type foreignLine struct {
	line  int
	mark  string
	words []string
}

// readForeign converts directives to Slurm options, and returns a note for each part that it ignores. The "unusable"
// callback returns why an option is ignored, or "" if it is supported.
func readForeign(path string, lines []foreignLine, unusable func(option string) string) (all slurm.Options, notes []string, _ error) {
	all, table := slurm.Options{}, slurm.Sbatch()
	for _, l := range lines {
		note := func(format string, args ...any) {
			notes = append(notes, fmt.Sprintf("%s:%d: %s ", path, l.line, l.mark)+fmt.Sprintf(format, args...))
		}
		o := slurm.Options{}
		if l.mark == pbsMark {
			readPBS(l.words, o, func(what string) { note("%s is ignored (%s)", what, noEquivalent) })
		} else if err := table.ParseLine(l.words, o); err != nil {
			return nil, nil, cli.Usagef("%s:%d: %s %v", path, l.line, l.mark, err).WithHint("correct the line, or disable it with a second #")
		}
		for _, name := range o.Names() {
			if why := unusable(name); why != "" {
				note("--%s is ignored (%s)", name, why)
				delete(o, name)
			}
		}
		all.Override(o)
	}
	return all, notes, nil
}

const noEquivalent = "Entropy has no equivalent"

// onlyForSbatch lists the options that give a script its input or variables. entropy submit refuses them.
var onlyForSbatch = []string{"input", "export-file", "export"}

// unusableForSubmit returns why entropy submit ignores an option of Slurm, or "".
func unusableForSubmit(option string) string {
	if slices.Contains(slices.Concat(translatedOptions, refusedOptions, onlyForSbatch), option) {
		return ""
	}
	return cmp.Or(UnusableForSbatch(option), map[string]string{
		"output": "read the output with entropy logs JOB", "error": "read standard error with entropy logs --stderr JOB",
		"mail-type": "use --notify", "mail-user": "use --notify",
	}[option], "it works with entropy sbatch")
}

// readPBSResources translates the value of PBS's -l option.
func readPBSResources(text string, o slurm.Options, ignored func(what string)) {
	if rest, ok := strings.CutPrefix(text, "select="); ok { // select=1:ncpus=8:mem=32gb
		text = "nodes=" + rest
	}
	options := map[string]string{"walltime": "time", "mem": "mem", "pmem": "mem", "vmem": "mem", "ppn": "cpus-per-task", "ncpus": "cpus-per-task",
		"gpus": "gpus-per-node", "ngpus": "gpus-per-node", "nodes": "nodes"}
	for _, part := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ':' && !strings.Contains(text, "walltime") }) {
		name, value, _ := strings.Cut(part, "=")
		if _, err := strconv.Atoi(value); options[name] == "" || name == "nodes" && err != nil { // nodes= may list hosts
			ignored("-l " + part)
		} else {
			o.Set(options[name], value)
		}
	}
}

// readPBS translates a #PBS line to Slurm options.
func readPBS(words []string, o slurm.Options, ignored func(what string)) {
	options := map[string]string{"-N": "job-name", "-q": "partition", "-A": "account", "-t": "array", "-J": "array", "-h": "hold",
		"-o": "output", "-e": "error", "-d": "chdir", "-M": "mail-user"}
	for i := 0; i < len(words); i++ {
		flag, value := words[i], ""
		if len(flag) > 2 { // -lwalltime=1:00:00
			flag, value = flag[:2], flag[2:]
		} else if i+1 < len(words) && !strings.HasPrefix(words[i+1], "-") {
			i++
			value = words[i]
		}
		switch {
		case options[flag] != "":
			o.Set(options[flag], value)
		case flag == "-l":
			for part := range strings.SplitSeq(value, ",") {
				readPBSResources(part, o, ignored)
			}
		case flag == "-W" && strings.HasPrefix(value, "depend="):
			o.Set("dependency", strings.TrimPrefix(value, "depend="))
		case flag == "-v":
			o.Set("export", cmp.Or(o["export"], "ALL")+","+value)
		case flag == "-p":
			n, _ := strconv.Atoi(value)
			o.Set("nice", strconv.Itoa(-n/10))
		default:
			ignored(strings.TrimSpace(flag + " " + value))
		}
	}
}

// Shell code that exports the variables that Slurm and PBS scripts expect.
const (
	slurmVariables = `export SLURM_JOB_ID="$ENTROPY_JOB_ID" SLURM_JOBID="$ENTROPY_JOB_ID" ` +
		`SLURM_ARRAY_TASK_ID="$ENTROPY_INDEX" SLURM_ARRAY_JOB_ID="${ENTROPY_JOB_ID%.*}" SLURM_SUBMIT_DIR="$PWD"; `
	pbsVariables = `export PBS_JOBID="$ENTROPY_JOB_ID" PBS_ARRAY_INDEX="$ENTROPY_INDEX" PBS_ARRAYID="$ENTROPY_INDEX" PBS_O_WORKDIR="$PWD"; `
)

// translateForeign translates #SBATCH and #PBS lines to Entropy's flags, which #ENTROPY lines and the command line override. It
// returns notes for the user.
func (s *script) translateForeign(now time.Time) (said []string, err error) {
	if len(s.foreign) == 0 {
		return nil, nil
	}
	o, notes, err := readForeign(s.path, s.foreign, unusableForSubmit)
	if err != nil {
		return nil, err
	}
	t, err := translate(o, now)
	if err != nil {
		return nil, err
	}
	if o.Has("export") && !strings.Contains(o["export"], "=") {
		t.notes = append(t.notes, "--export is ignored; --here exports your variables")
		delete(o, "export")
	}
	const useSbatch = "submit the script with entropy sbatch"
	if i := slices.IndexFunc(onlyForSbatch, o.Has); i >= 0 {
		return nil, cli.Usagef("%s: submit does not support --%s", s.path, onlyForSbatch[i]).WithHint(useSbatch)
	} else if t.IsSingleton() {
		return nil, cli.Usagef("%s: submit does not support --dependency=singleton", s.path).WithHint(useSbatch)
	}
	if t.Shape.Nodes > 1 {
		t.add("env", "SLURM_JOB_NUM_NODES="+strconv.Itoa(t.Shape.Nodes))
	}
	if t.Shape.CPUs > 0 {
		t.add("env", "SLURM_CPUS_PER_TASK="+cmp.Or(o["cpus-per-task"], "1"))
	}
	if len(t.AnyOf) > 0 {
		t.notes = append(t.notes, "a choice of nodes or features is ignored; it works with entropy sbatch")
	}
	if slices.ContainsFunc(s.foreign, func(l foreignLine) bool { return l.mark == pbsMark }) {
		s.variables = pbsVariables
	} else {
		s.variables = slurmVariables
	}
	if len(t.Words) > 0 {
		s.translated = directive{s.foreign[0].line, t.Words}
		said = append(said, fmt.Sprintf("%s: using %s lines as: %s", s.path, s.foreign[0].mark, strings.Join(t.Words, " ")))
	}
	for _, note := range t.notes {
		notes = append(notes, s.path+": "+note)
	}
	return append(said, notes...), nil
}
