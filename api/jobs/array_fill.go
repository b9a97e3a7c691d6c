package jobs

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
)

// A member's environment records everything that distinguishes it from its array's template. Retries and workers of
// any release preserve it.
const (
	envParams = "ENTROPY_PARAMS" // the names of the parameters, separated by spaces
	// EnvReplace holds ArraySpec.Replace, unless that is the default.
	EnvReplace = "ENTROPY_REPLACE"
)

// EnvLiteral is an optional variable of an array's template. It lists, separated by spaces, the variables in which
// nothing is substituted, such as those exported from the submitter's shell.
const EnvLiteral = "ENTROPY_LITERAL"

// ParamNames returns the names of the parameters of an array member or of its retry. Their values are in Env.
func (s *JobSpec) ParamNames() []string {
	return slices.DeleteFunc(strings.Fields(s.Env[envParams]), func(name string) bool { _, set := s.Env[name]; return !set })
}

// FillFor fills the template s with the index, line and parameters of member, which is the spec of an array member
// or of its retry. For any other job it returns s unchanged. Only Command, Artifacts and Env differ in the result.
//
// In all three, {NAME} becomes the value of a parameter, and {NAME.stem} that value without its directory and
// extension. {} becomes the index or line, and {.stem} the stem of the line, except in the variables of a batch job.
// ${NAME} and other braces stay, and values are not searched for placeholders. Env also gets the member's own variables.
func (s *JobSpec) FillFor(member *JobSpec) JobSpec {
	spec := *s
	text, isMember := member.Env[EnvIndex]
	if !isMember {
		return spec
	}
	names := member.ParamNames()
	f := substitution{values: make(map[string]string, len(names))}
	for _, name := range names {
		f.values[name] = member.Env[name]
	}
	f.replace, f.text = cmp.Or(member.Env[EnvReplace], DefaultReplace), text
	if line, set := member.Env[EnvLine]; set {
		if f.text = line; f.replace == DefaultReplace {
			f.values[""] = line
		}
	}
	spec.Command, spec.Artifacts = f.fillAll(s.Command, verbatim), f.fillAll(s.Artifacts, escapePattern)
	if s.Batch != nil || member.Batch != nil { // Slurm exports variables as they are
		f.replace = ""
	}
	spec.Env = f.fillEnv(s.Env)
	for _, name := range append(names, EnvIndex, EnvLine, envParams, EnvReplace) {
		if value, set := member.Env[name]; set {
			spec.Env[name] = value
		} else {
			delete(spec.Env, name)
		}
	}
	return spec
}

// substitution substitutes the values of one member.
type substitution struct {
	values        map[string]string // by parameter name; the line has the name ""
	replace, text string            // the unnamed placeholder, if any, and its value
}

func verbatim(s string) string { return s }

func (f *substitution) fillEnv(template map[string]string) map[string]string {
	if template == nil {
		return make(map[string]string, 2)
	}
	env := maps.Clone(template)
	literal := strings.Fields(template[EnvLiteral])
	for name, value := range template {
		found := strings.Contains(value, "{") || f.replace != "" && strings.Contains(value, f.replace)
		if found && !strings.HasPrefix(name, "ENTROPY_") && !slices.Contains(literal, name) {
			env[name] = f.fill(value, verbatim)
		}
	}
	return env
}

func (f *substitution) fillAll(templates []string, quote func(string) string) []string {
	filled := slices.Clone(templates)
	for i, s := range templates {
		filled[i] = f.fill(s, quote)
	}
	return filled
}

// fill substitutes in one pass. It stops substituting once the result is too long for a valid spec.
func (f *substitution) fill(s string, quote func(string) string) string {
	var b strings.Builder
	done := 0
	for i := 0; i < len(s) && b.Len() <= MaxCommandSize; i = max(i+1, done) {
		if s[i] != '{' && (f.replace == "" || s[i] != f.replace[0]) {
			continue
		}
		if value, n := f.placeholderAt(s, i); n > 0 {
			b.WriteString(s[done:i])
			b.WriteString(quote(value))
			done = i + n
		}
	}
	return b.String() + s[done:]
}

// placeholderAt returns the value and the length of the placeholder that starts at s[i]. The length is 0 if none does.
func (f *substitution) placeholderAt(s string, i int) (value string, n int) {
	if f.replace != "" && strings.HasPrefix(s[i:], f.replace) {
		return f.text, len(f.replace)
	}
	if s[i] != '{' || i > 0 && s[i-1] == '$' {
		return "", 0
	}
	end := i + 1 + strings.IndexAny(s[i+1:], "{}")
	if s[end] != '}' {
		return "", 0
	}
	name, wantStem := strings.CutSuffix(s[i+1:end], ".stem")
	value, known := f.values[name]
	if !known {
		return "", 0
	}
	if wantStem {
		value = stem(value)
	}
	return value, end + 1 - i
}

// stem returns a file name without its directory and its last extension.
func stem(file string) string {
	_, base := path.Split(strings.TrimRight(file, "/"))
	return cmp.Or(strings.TrimSuffix(base, path.Ext(base)), base)
}
