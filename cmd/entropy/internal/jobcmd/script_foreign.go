package jobcmd

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// The marks of the lines by which a script tells other schedulers what it needs.
const (
	slurmMark = "#SBATCH"
	pbsMark   = "#PBS"
)

// foreignLine is such a line.
type foreignLine struct {
	line  int
	mark  string
	words []string
}

// readForeign returns what such lines ask for, and, of each part that has no counterpart
// here, a note with its line.
func readForeign(path string, lines []foreignLine) (o *sbatch, notes []string) {
	o = new(sbatch)
	o.register(pflag.NewFlagSet("", pflag.ContinueOnError))
	for _, l := range lines {
		left := func(what, instead string) {
			if instead != "" {
				instead = "; " + instead
			}
			notes = append(notes, fmt.Sprintf("%s:%d: %s %s is ignored%s", path, l.line, l.mark, what, instead))
		}
		if l.mark == pbsMark {
			o.pbs(l.words, left)
			continue
		}
		one := new(sbatch)
		s := pflag.NewFlagSet("", pflag.ContinueOnError)
		s.SetOutput(io.Discard)
		one.register(s)
		if s.Parse(l.words) != nil || s.NArg() > 0 {
			left(strings.Join(l.words, " "), "Entropy has no equivalent")
			continue
		}
		for name, v := range one.ignored {
			if *v != "" {
				left("--"+name, without[name])
				*v = ""
			}
		}
		one.complete(o)
		o = one
	}
	return o, notes
}

// pbsResources are the resources of PBS and the fields that they mean.
func (o *sbatch) pbsResources(text string, left func(what, instead string)) {
	if rest, ok := strings.CutPrefix(text, "select="); ok { // select=1:ncpus=8:mem=32gb
		text = "nodes=" + rest
	}
	for _, part := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ':' && !strings.Contains(text, "walltime") }) {
		name, value, _ := strings.Cut(part, "=")
		n, _ := strconv.Atoi(value) // 0 when it is no number
		switch name {
		case "walltime":
			o.limit = value
		case "mem", "pmem", "vmem":
			o.mem = strings.TrimSuffix(strings.ToUpper(value), "B")
		case "ppn", "ncpus":
			o.cpus = n
		case "gpus", "ngpus":
			o.gpus = value
		case "nodes":
			o.nodes = n
		default:
			left("-l "+part, "Entropy has no equivalent")
		}
	}
}

// pbs takes the words of a line of PBS.
func (o *sbatch) pbs(words []string, left func(what, instead string)) {
	text := map[string]*string{"-N": &o.name, "-q": &o.partition, "-A": &o.account, "-t": &o.array, "-J": &o.array}
	for i := 0; i < len(words); i++ {
		flag, value := words[i], ""
		if len(flag) > 2 { // -lwalltime=1:00:00
			flag, value = flag[:2], flag[2:]
		} else if i+1 < len(words) && !strings.HasPrefix(words[i+1], "-") {
			i++
			value = words[i]
		}
		switch {
		case text[flag] != nil:
			*text[flag] = value
		case flag == "-l":
			for part := range strings.SplitSeq(value, ",") {
				o.pbsResources(part, left)
			}
		case flag == "-W" && strings.HasPrefix(value, "depend="):
			o.dependency = strings.TrimPrefix(value, "depend=")
		case flag == "-h":
			o.hold = true
		case flag == "-p":
			n, _ := strconv.Atoi(value)
			o.nice = -n / 10
		default:
			left(strings.TrimSpace(flag+" "+value), without[map[string]string{"-o": "output", "-e": "error", "-m": "mail-type", "-M": "mail-user", "-d": "chdir", "-V": "export", "-v": "export"}[flag]])
		}
	}
}

// slurmVariables and pbsVariables are what scripts for these schedulers look for.
const (
	slurmVariables = `export SLURM_JOB_ID="$ENTROPY_JOB_ID" SLURM_JOBID="$ENTROPY_JOB_ID" SLURM_ARRAY_TASK_ID="$ENTROPY_INDEX" SLURM_ARRAY_JOB_ID="${ENTROPY_JOB_ID%.*}" SLURM_SUBMIT_DIR="$PWD"; `
	pbsVariables   = `export PBS_JOBID="$ENTROPY_JOB_ID" PBS_ARRAY_INDEX="$ENTROPY_INDEX" PBS_ARRAYID="$ENTROPY_INDEX" PBS_O_WORKDIR="$PWD"; `
)

// adopt makes directives of the lines for other schedulers: those of the script's own
// and the command line are stronger. What it says is for people.
func (s *script) adopt() (said []string, err error) {
	if len(s.foreign) == 0 {
		return nil, nil
	}
	o, notes := readForeign(s.path, s.foreign)
	if note := o.dropNodelist(); note != "" {
		notes = append(notes, s.path+": "+slurmMark+" "+note)
	}
	words, err := o.flags()
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(s.foreign, func(l foreignLine) bool { return l.mark == pbsMark }) {
		s.variables = pbsVariables
	} else {
		s.variables = slurmVariables
	}
	if len(words) > 0 {
		s.directives = append([]directive{{s.foreign[0].line, words}}, s.directives...)
		said = append(said, fmt.Sprintf("%s: using %s lines as: %s", s.path, s.foreign[0].mark, strings.Join(words, " ")))
	}
	return append(said, notes...), nil
}
