package submit

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/params"
	"github.com/entropy-fabric/entropy/internal/files/smallfile"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

var (
	namedPlaceholder = lazyregexp.New(`(?:^|[^$])\{([\pL_][\pL\pN_]*(?:\.\w*)?)\}`) // {NAME} or {NAME.suffix}, but not the shell's ${NAME}

	// In an array without parameters, the first is a misspelling or GNU parallel's, unless the job also has the second.
	foreignPlaceholder = lazyregexp.New(`(?:^|[^$])(\{(?:[\pL_][\pL\pN_]*|[./#%]{1,2})\})`)
	ownPlaceholder     = lazyregexp.New(`\{(\.stem)?\}|ENTROPY_(INDEX|LINE)|^\./` + ScriptName)
	shellVariable      = lazyregexp.New(`\$\{?([\pL\pN_]+)`)
	unexpandedList     = lazyregexp.New(`^\d+-\d+$|\*`) // a range as for --array, or a file pattern
)

// ListsMembers reports whether the flags describe an array.
func (f *Flags) ListsMembers() bool { return f.Array != "" || f.EachLine != "" || f.hasParams() }

func (f *Flags) hasParams() bool { return len(f.param) > 0 || f.paramsFile != "" }

// paramArray returns the array of --param and --params.
func (f *Flags) paramArray(a *cli.App) (*entropy.ArraySpec, error) {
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
			return nil, cli.Usagef("--param %.80s is a single value", cli.Printable(text)).
				WithHint(`write a range as 1..5, and files as "$(ls *.txt)"; write a constant in the command itself`)
		}
		grid[i] = entropy.Param{Name: name, Values: values}
	}
	return readParams(a, f.paramsFile, grid)
}

// readParams returns the array of a grid and of the rows of a CSV file. The name is "" for no file, or "-" for stdin.
func readParams(a *cli.App, name string, grid []entropy.Param) (*entropy.ArraySpec, error) {
	if name == "" {
		return params.Array(nil, grid)
	}
	in, err := openList(a, name)
	if err != nil {
		return nil, cli.Usagef("cannot read the parameters: %v", err).WithHint("--params takes a CSV file, and --param takes NAME=VALUES")
	}
	defer in.Close()
	table, err := params.ReadCSV(in, a.Remarkf)
	if err != nil {
		return nil, prefixed(name, err)
	}
	return params.Array(table, grid)
}

// prefixed returns a usage error that names the source of err.
func prefixed(source string, err error) error {
	e := entropy.AsError(err)
	return cli.Usagef("%s: %s", source, e.Message).WithHint("%s", e.Hint)
}

// checkPlaceholders refuses variables and braces that an array would not fill as the user expects. With
// --replace, the user has declared that the program has braces of its own. The spec must not have the exported environment yet.
func checkPlaceholders(sub *entropy.Submission) error {
	if sub.Array == nil {
		return nil
	}
	for _, p := range sub.Array.Params {
		if value, set := sub.Spec.Env[p.Name]; set && value != "{"+p.Name+"}" {
			return cli.Usagef("%s is both a parameter and a variable of --env", p.Name).WithHint("each parameter is also a variable, so rename one of them")
		}
	}
	if sub.Array.Replace != "" {
		return nil
	}
	words := slices.Concat(sub.Spec.Command, sub.Spec.Artifacts, slices.Sorted(maps.Values(sub.Spec.Env)))
	text := strings.Join(words, " ")
	const keep = "to keep the program's own braces, add --replace @@"
	if len(sub.Array.Params) == 0 {
		for _, word := range words {
			m := foreignPlaceholder().FindStringSubmatch(word)
			if m != nil && !strings.ContainsAny(word, ` "'`) && !ownPlaceholder().MatchString(text) {
				return cli.Usagef("%s is not replaced, and the job has no {}", m[1]).WithHint("write {} for the member's index or line; " + keep)
			}
		}
		return nil
	}
	var names, unused []string
	for _, p := range sub.Array.Params {
		if names = append(names, p.Name); !usesParam(text, p.Name) {
			unused = append(unused, p.Name)
		}
	}
	if len(unused) == len(names) && strings.Contains(text, jobs.DefaultReplace) {
		return cli.Usagef("{} is the member's index, and the job uses no parameter, such as {%s}", names[0]).
			WithHint("write {NAME} for a value, or read a plain list with --each-line; " + keep)
	}
	for _, word := range words {
		if len(unused) == 0 && strings.ContainsAny(word, ` "'`) { // probably code
			continue
		}
		for _, m := range namedPlaceholder().FindAllStringSubmatch(word, -1) {
			if !slices.Contains(names, strings.TrimSuffix(m[1], ".stem")) {
				return cli.Usagef("{%s} is not a parameter", m[1]).WithHint("the array has %s; "+keep, human.Some(names, 5))
			}
		}
	}
	return nil
}

// checkHeader refuses a --params file of one column whose name occurs neither in the job nor in a file that its command
// names. That name is probably the first value of a plain list.
func (f *Flags) checkHeader(sub *entropy.Submission) error {
	if f.paramsFile == "" || len(sub.Array.Params) != len(f.param)+1 || len(sub.Spec.Command) == 0 {
		return nil
	}
	name := sub.Array.Params[0].Name
	if usesParam(strings.Join(slices.Concat(sub.Spec.Command, sub.Spec.Artifacts, slices.Collect(maps.Values(sub.Spec.Env))), " "), name) {
		return nil
	}
	quoted := regexp.MustCompile(`[$"'{(.\x00]` + name + `([^\pL\pN_]|$)`)
	for _, word := range append(strings.Fields(strings.Join(sub.Spec.Command, " ")), f.script) {
		text := []byte(word)
		for _, file := range []string{word, filepath.Join(cmp.Or(f.ProjectDir, sub.Spec.Cwd), word)} {
			if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() {
				text, _ = smallfile.Read(file) // an unreadable or large file counts as not using the name
			}
		}
		if quoted.Match(text) {
			return nil
		}
	}
	return cli.Usagef("the first row of %s names the parameter %s, which the job does not use", f.paramsFile, name).
		WithHint("read a plain list with --each-line; if the program reads that variable, add -e %[1]s={%[1]s}", name)
}

// usesParam reports whether text has a parameter's placeholder or its shell variable.
func usesParam(text, name string) bool {
	return strings.Contains(text, "{"+name+"}") || strings.Contains(text, "{"+name+".stem}") ||
		slices.ContainsFunc(shellVariable().FindAllStringSubmatch(text, -1), func(m []string) bool { return m[1] == name })
}

// keepLiteral prevents substitution in the variables of spec that were exported from the shell. replace is the value of --replace.
func keepLiteral(spec *entropy.JobSpec, exported map[string]string, replace string) {
	names := strings.Fields(spec.Env[jobs.EnvLiteral])
	for name, value := range exported {
		if spec.Env[name] == value && (strings.Contains(value, "{") || replace != "" && strings.Contains(value, replace)) {
			names = append(names, name)
		}
	}
	if slices.Sort(names); len(names) > 0 {
		spec.Env[jobs.EnvLiteral] = strings.Join(slices.Compact(names), " ")
	}
}
