package slurm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Table lists the options of a command by their long names.
type Table map[string]Option

// Option describes how an option is written.
type Option struct {
	Short    string // one letter, or ""
	Value    bool   // it takes a value
	Optional bool   // the value can only be attached: --name=VALUE
	Exact    bool   // the name cannot be abbreviated
	Alias    string // the option for which this name is another spelling, or ""
}

// newTable builds a Table from space-separated option descriptions. NAME takes no value, NAME= requires one, and NAME?
// takes an optional one. A suffix /X gives the option the short form -X.
func newTable(lists ...string) Table {
	t := Table{}
	for word := range strings.FieldsSeq(strings.Join(lists, " ")) {
		name, short, _ := strings.Cut(word, "/")
		bare := strings.TrimRight(name, "=?")
		t[bare] = Option{Short: short, Value: bare != name, Optional: strings.HasSuffix(name, "?")}
	}
	return t
}

// commonOptions are those of sbatch and srun. --ship and --shared are Entropy's own.
const commonOptions = `account=/A acctg-freq= bb= bbf= begin=/b chdir=/D cluster-constraint= clusters=/M comment= constraint=/C container=
	contiguous core-spec=/S cores-per-socket= cpu-freq= cpus-per-gpu= cpus-per-task=/c deadline= delay-boot= dependency=/d distribution=/m
	error=/e exclude=/x exclusive? export= extra-node-info=/B gid= gpu-bind= gpu-freq= gpus=/G gpus-per-node= gpus-per-socket= gpus-per-task=
	gres= gres-flags= help/h hint= hold/H input=/i job-name=/J licenses=/L mail-type= mail-user= mcs-label= mem= mem-bind= mem-per-cpu=
	mem-per-gpu= mincpus= network= nice? no-kill?/k nodefile=/F nodelist=/w nodes=/N ntasks=/n ntasks-per-core= ntasks-per-gpu=
	ntasks-per-node= ntasks-per-socket= open-mode= output=/o overcommit/O oversubscribe/s partition=/p power= prefer= priority= profile=
	propagate? qos=/q quiet/Q reboot reservation= signal= sockets-per-node= spread-job switches= tasks-per-node= test-only thread-spec=
	threads-per-core= time=/t time-min= tmp= uid= usage use-min-nodes verbose/v version/V wckey=
	cluster= context= ntasks-per-tres= ship shared`

// Sbatch returns the options of sbatch.
func Sbatch() Table {
	return newTable(commonOptions, `array=/a batch= export-file= get-user-env? ignore-pbs kill-on-invalid-dep= no-requeue parsable requeue
		wait/W wait-all-nodes= workdir= wrap=`)
}

// Srun returns the options of srun.
func Srun() Table {
	return newTable(commonOptions, `accel-bind= bcast? bcast-exclude= compress? cpu-bind= cpu_bind= disable-status/X epilog= exact het-group=
		immediate?/I jobid= kill-on-bad-exit?/K label/l mpi= msg-timeout= multi-prog no-allocate/Z overlap preserve-env/E prolog= pty
		quit-on-interrupt relative=/r resv-ports? send-libs? slurmd-debug= task-epilog= task-prolog= threads=/T unbuffered/u wait=/W whole x11?
		debugger-test interactive pack-group=`)
}

// synonyms maps older spellings to current ones. excludes maps each option to those that it overrides.
var (
	synonyms = map[string]string{"tasks-per-node": "ntasks-per-node", "workdir": "chdir", "cpu_bind": "cpu-bind"}
	excludes = map[string][]string{
		"requeue": {"no-requeue"}, "no-requeue": {"requeue"}, "ship": {"shared"}, "shared": {"ship"},
		"mem": {"mem-per-cpu", "mem-per-gpu"}, "mem-per-cpu": {"mem", "mem-per-gpu"}, "mem-per-gpu": {"mem", "mem-per-cpu"},
	}
)

// Options maps long option names to their values. An option without a value maps to "".
type Options map[string]string

// Has reports whether an option was given.
func (o Options) Has(name string) bool {
	_, ok := o[name]
	return ok
}

// Set sets an option and removes any that conflict with it. Values of --mail-type accumulate.
func (o Options) Set(name, value string) {
	if usual, ok := synonyms[name]; ok {
		name = usual
	}
	for _, other := range excludes[name] {
		delete(o, other)
	}
	if name == "mail-type" && o[name] != "" {
		value = o[name] + "," + value
	}
	o[name] = value
}

// Override sets each of the given options in o, replacing any existing value.
func (o Options) Override(stronger Options) {
	for name, value := range stronger {
		o.Set(name, value)
	}
}

// Names returns the names of the options, sorted.
func (o Options) Names() []string { return slices.Sorted(maps.Keys(o)) }

// Parse parses options like getopt_long, stops at the first non-option, and returns the remaining words. On error, it
// returns the words after the offending one.
func (t Table) Parse(words []string, into Options) (rest []string, err error) {
	return t.Scan(words, into.Set, nil)
}

// Scan is like Parse, but calls set for each option, in order. If arg is not nil, Scan passes each non-option word to
// it and continues.
func (t Table) Scan(words []string, set func(name, value string), arg func(string)) (rest []string, err error) {
	for len(words) > 0 && err == nil {
		switch word := words[0]; {
		case word == "--":
			return words[1:], nil
		case strings.HasPrefix(word, "--"):
			words, err = t.parseLong(word[2:], words[1:], set)
		case len(word) > 1 && word[0] == '-':
			words, err = t.parseShort(word[1:], words[1:], set)
		case arg != nil:
			arg(word)
			words = words[1:]
		default:
			return words, nil
		}
	}
	return words, err
}

func (t Table) parseLong(word string, rest []string, set func(name, value string)) ([]string, error) {
	given, value, attached := strings.Cut(word, "=")
	name, err := t.complete(given)
	switch o := t[name]; {
	case err != nil:
		return rest, err
	case attached && !o.Value:
		return rest, fmt.Errorf("option --%s takes no value", name)
	case o.Value && !o.Optional && !attached:
		if len(rest) == 0 {
			return rest, fmt.Errorf("option --%s requires a value", name)
		}
		value, rest = rest[0], rest[1:]
	}
	set(name, value)
	return rest, nil
}

// complete returns the option that a name, or a unique prefix of one, stands for.
func (t Table) complete(given string) (string, error) {
	if o, ok := t[given]; ok {
		return cmp.Or(o.Alias, given), nil
	}
	var names []string
	for name, o := range t {
		if given != "" && !o.Exact && strings.HasPrefix(name, given) {
			names = append(names, cmp.Or(o.Alias, name))
		}
	}
	slices.Sort(names)
	switch names = slices.Compact(names); len(names) {
	case 0:
		return "", fmt.Errorf("unknown option --%.80s", given)
	case 1:
		return names[0], nil
	}
	return "", fmt.Errorf("option --%s is ambiguous: it could be --%s", given, strings.Join(names, ", --"))
}

func (t Table) parseShort(letters string, rest []string, set func(name, value string)) ([]string, error) {
	for i, letter := range letters {
		name := t.long(string(letter))
		if name == "" {
			return rest, fmt.Errorf("unknown option -%c", letter)
		}
		o, value := t[name], letters[i+1:]
		if !o.Value {
			set(name, "")
			continue
		}
		if value == "" && !o.Optional {
			if len(rest) == 0 {
				return rest, fmt.Errorf("option -%c requires a value", letter)
			}
			value, rest = rest[0], rest[1:]
		} else {
			value = strings.TrimPrefix(value, "=")
		}
		set(name, value)
		break
	}
	return rest, nil
}

func (t Table) long(short string) string {
	for name, o := range t {
		if o.Short == short {
			return name
		}
	}
	return ""
}

// ParseLine reads the words of an #SBATCH line, which must all be options.
func (t Table) ParseLine(words []string, into Options) error {
	rest, err := t.Parse(words, into)
	if err == nil && len(rest) > 0 {
		return fmt.Errorf("%.80q is not an option", rest[0])
	}
	return err
}

// FromEnvironment returns the options of sbatch that SBATCH_ environment variables set.
func FromEnvironment(getenv func(string) string) Options {
	o, t := Options{}, Sbatch()
	odd := map[string]string{"array": "ARRAY_INX", "mem": "MEM_PER_NODE", "switches": "REQ_SWITCH", "time": "TIMELIMIT", "verbose": "DEBUG"}
	for name := range strings.FieldsSeq(`account array constraint cpus-per-gpu error exclusive export gpus gpus-per-node gpus-per-task gres input
		job-name mem mem-per-cpu mem-per-gpu requeue no-requeue open-mode output overcommit partition qos signal time wait ship shared
		acctg-freq batch clusters container core-spec delay-boot distribution get-user-env gpu-bind gpu-freq gres-flags hint ignore-pbs mem-bind
		network no-kill power profile reservation spread-job switches thread-spec threads-per-core use-min-nodes verbose wait-all-nodes wckey`) {
		variable, ok := odd[name]
		if !ok {
			variable = strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		}
		switch value := getenv("SBATCH_" + variable); {
		case value == "":
		case t[name].Value:
			o.Set(name, value)
		case strings.EqualFold(value, "yes") || strings.Trim(value, "0123456789") == "" && strings.Trim(value, "0") != "":
			o.Set(name, "")
		}
	}
	return o
}
