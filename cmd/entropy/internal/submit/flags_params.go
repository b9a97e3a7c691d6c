package submit

import (
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/params"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

var (
	namedPlaceholder = lazyregexp.New(`(?:^|[^$])\{([\pL_][\pL\pN_]*(?:\.\w*)?)\}`) // {NAME} or {NAME.suffix}, but not the shell's ${NAME}
	shellVariable    = lazyregexp.New(`\$\{?([\pL\pN_]+)`)
	shellCommand     = lazyregexp.New(`^(\S*/)?(ba|da|k|z)?sh -\w*c$`)
	unexpandedList   = lazyregexp.New(`^\d+-\d+$|\*`) // a range as for --array, or a file pattern
)

// membersFlag is a flag that lists the members of an array. A second one replaces the first, with a warning.
type membersFlag struct {
	name     string
	value    *string
	repeated *string // gets name if the flag is repeated
}

func (m membersFlag) String() string { return *m.value }
func (m membersFlag) Type() string   { return "string" }

func (m membersFlag) Set(value string) error {
	if *m.value != "" && *m.value != value {
		*m.repeated = m.name
	}
	*m.value = value
	return nil
}

// ListsMembers reports whether the flags describe an array.
func (f *Flags) ListsMembers() bool { return f.Array != "" || f.EachLine != "" || f.hasParams() }

func (f *Flags) hasParams() bool { return len(f.param) > 0 || f.paramsFile != "" }

// paramArray returns the array of --param and --params.
func (f *Flags) paramArray(a *cli.App, job *entropy.JobSpec) (*entropy.ArraySpec, error) {
	if f.Array != "" || f.EachLine != "" {
		return nil, cli.Usagef("--param and --params cannot be combined with --array or --each-line").
			WithHint("give the indexes as another parameter, as in --param i=0..9, and a limit with --max-running")
	}
	grid := make([]entropy.Param, len(f.param))
	for i, text := range f.param {
		name, list, ok := strings.Cut(text, "=")
		if !ok {
			return nil, cli.Usagef("invalid --param %.80q", text).WithHint("write NAME=VALUES, as in lr=0.1,0.01 or seed=1..5; for a CSV file, use --params")
		}
		values, err := params.Values(list)
		if err != nil {
			return nil, prefixed("--param "+name, err)
		}
		if len(values) == 1 && unexpandedList().MatchString(list) {
			a.Notef(`warning: --param %s is a single value; write a range as 1..5, and files as "$(ls *.txt)"`, cli.Printable(text))
		}
		grid[i] = entropy.Param{Name: name, Values: values}
	}
	return readParams(a, job, f.paramsFile, grid)
}

// readParams returns the array of a grid and of the rows of a CSV file. The name is "" for no file, or "-" for stdin.
func readParams(a *cli.App, job *entropy.JobSpec, name string, grid []entropy.Param) (*entropy.ArraySpec, error) {
	if name == "" {
		return params.Array(nil, grid)
	}
	in := a.Stdin
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return nil, cli.Usagef("cannot read the parameters: %v", err).WithHint("--params takes a CSV file, and --param takes NAME=VALUES")
		}
		defer file.Close()
		in = file
	}
	table, err := params.ReadCSV(in, a.Notef)
	if err != nil {
		return nil, prefixed(name, err)
	}
	// A file cannot show whether its first row has names or values. A job that uses one of the names does.
	text := strings.Join(slices.AppendSeq(slices.Concat(job.Command, job.Artifacts), maps.Values(job.Env)), " ")
	if !slices.ContainsFunc(table, func(p entropy.Param) bool { return usesParam(text, p.Name) }) {
		a.Notef("%s: the first row is read as names, such as {%s}, and runs no job; if it has values, %s", cli.Printable(name), table[0].Name, params.ListHint)
	}
	return params.Array(table, grid)
}

// prefixed returns a usage error that names the source of err.
func prefixed(source string, err error) error {
	e := entropy.AsError(err)
	return cli.Usagef("%s: %s", source, e.Message).WithHint("%s", e.Hint)
}

// warnOfPlaceholders warns of variables and placeholders of an array that are unlikely to do what the user expects.
// The spec must not have the exported environment yet.
func warnOfPlaceholders(a *cli.App, sub *entropy.Submission) {
	if sub.Array == nil {
		return
	}
	spec, unnamed := &sub.Spec, placeholder(sub.Array)
	words := slices.Concat(spec.Command, spec.Artifacts)
	for _, name := range slices.Sorted(maps.Keys(spec.Env)) {
		value := spec.Env[name]
		if words = append(words, value); hasParam(sub.Array, name) && value != "{"+name+"}" {
			a.Notef("warning: the parameter %s replaces the variable of that name", name)
		} else if strings.Contains(value, unnamed) {
			a.Notef("warning: %s is not replaced in the variable %s; to give each member its own value, use --param %[2]s=VALUES",
				cli.Printable(unnamed), cli.Printable(name))
		}
	}
	if len(sub.Array.Params) == 0 {
		return
	}
	if sub.Array.Replace == "" && strings.Contains(strings.Join(spec.Command, " "), unnamed) {
		a.Notef("warning: {} in the command becomes the member's index; write {%s} for a value, or add --replace @@ to keep the braces", sub.Array.Params[0].Name)
	}
	warnOfUnknownName(a, sub.Array, words)
	warnOfShellValue(a, sub.Array, spec.Command)
}

func hasParam(array *entropy.ArraySpec, name string) bool {
	return slices.ContainsFunc(array.Params, func(p entropy.Param) bool { return p.Name == name })
}

func namesParam(text, name string) bool {
	text = strings.ReplaceAll(text, "${", "")
	return strings.Contains(text, "{"+name+"}") || strings.Contains(text, "{"+name+".stem}")
}

// usesParam reports whether text has a parameter's placeholder or its shell variable.
func usesParam(text, name string) bool {
	return namesParam(text, name) || slices.ContainsFunc(shellVariable().FindAllStringSubmatch(text, -1), func(m []string) bool { return m[1] == name })
}

// warnOfUnknownName warns of a placeholder that names no parameter. Programs have braces of their own, so a word with
// spaces or quotes counts only if some parameter is unused.
func warnOfUnknownName(a *cli.App, array *entropy.ArraySpec, words []string) {
	text := strings.Join(words, " ")
	unused := slices.ContainsFunc(array.Params, func(p entropy.Param) bool { return !usesParam(text, p.Name) })
	for _, word := range words {
		for _, m := range namedPlaceholder().FindAllStringSubmatch(word, -1) {
			known := hasParam(array, strings.TrimSuffix(m[1], ".stem")) || "{"+m[1]+"}" == array.Replace
			if !known && (unused || !strings.ContainsAny(word, ` "'`)) {
				a.Notef("warning: {%s} is not a parameter and stays as it is", m[1])
				return
			}
		}
	}
}

// warnOfShellValue warns if a value with special characters is substituted in the script of sh -c.
func warnOfShellValue(a *cli.App, array *entropy.ArraySpec, argv []string) {
	if len(argv) < 3 || !shellCommand().MatchString(argv[0]+" "+argv[1]) {
		return
	}
	for _, p := range array.Params {
		i := slices.IndexFunc(p.Values, func(v string) bool { return strings.ContainsAny(v, " \t\n\"'`$\\;&|<>()*?[") })
		if i >= 0 && namesParam(argv[2], p.Name) {
			a.Notef(`warning: the shell may split or expand %.80q in place of {%s}; "$%[2]s" passes it unchanged`, p.Values[i], p.Name)
			return
		}
	}
}

// keepLiteral prevents the substitution of parameters in the variables of spec that were exported from the shell.
func keepLiteral(spec *entropy.JobSpec, exported map[string]string) {
	names := strings.Fields(spec.Env[jobs.EnvLiteral])
	for name, value := range exported {
		if spec.Env[name] == value && strings.Contains(value, "{") && namedPlaceholder().MatchString(value) {
			names = append(names, name)
		}
	}
	if slices.Sort(names); len(names) > 0 {
		spec.Env[jobs.EnvLiteral] = strings.Join(slices.Compact(names), " ")
	}
}
